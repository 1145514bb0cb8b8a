//go:build long

package e2e

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/message"
)

func TestFormat7DataDirectory(t *testing.T) {
	t.Parallel()
	l := startFixture(t, format7)
	ctx, heap := t.Context(), l.dial(0)
	d, err := heap.Decided(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if !d.Settings.Packed || d.Memory(0) != 24<<20 || d.Registers.Discarded[2] != 7 {
		t.Errorf("want a packed cluster with 24 MiB per node, whose node 2 discarded its registers in epoch 7; got %s", message.JSON(d))
	}
	for _, g := range format7Generations {
		if body := retryIncrement(t, d.Nodes[0].HTTP, g.prefix); !strings.Contains(body, `"value":40,`) {
			t.Errorf("the retry of the %s increment got %s, want its original result", g.prefix, body)
		}

		var first string
		lost, stop := client.Seen{Name: g.prefix + "-cursors/a", Rev: g.lostRev, Hash: g.lostHash}, errors.New("stop")
		err := heap.WatchDocuments(within(t, requestLimit), []client.Seen{lost}, func(e client.DocumentEvent) error {
			if first = e.Kind; first == client.DocumentState {
				return nil
			}
			return stop
		})
		if first != client.DocumentRolledBack {
			t.Errorf("a watcher with the lost edit of %s got %q (error %v), want fell_back", lost.Name, first, err)
		}

		var mappings []message.Mapping
		reply, err := heap.Forward(ctx, g.shmCompany, message.New(message.MAPS))
		if err == nil {
			err = json.Unmarshal(reply.Data, &mappings)
		}
		if err != nil || len(mappings) != 1 || mappings[0].Accepted != g.accepted {
			t.Errorf("%s-shm is %+v (error %v), but its loss was accepted at index %d", g.prefix, mappings, err, g.accepted)
		}
	}
	expectLaterChanges(t, l)
	expectFormat7Data(t, l)
	expectSameKeys(t, l, format7)
	changeAndRestore(t, l, "old-config", format7Snapshot)
	expectFormat7Data(t, l)
}

// retryIncrement repeats the keyed request of one generation, and returns the response.
func retryIncrement(t *testing.T, address, prefix string) string {
	t.Helper()
	url := "http://" + address + "/v1/tables/" + prefix + "-stock/counter/increment"
	return retryKeyed(t, "POST", url, `{"delta":40}`, http.Header{"Idempotency-Key": {prefix}})
}

func TestFormat7OfflineCopy(t *testing.T) {
	t.Parallel()
	expectOfflineEdit(t, format7, "new-todo/groceries", 2)
}
