//go:build long

package e2e

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/message"
)

// expectFormat7Cluster reads everything that the released cluster stored.
func expectFormat7Cluster(t *testing.T, l *live) {
	t.Helper()
	ctx, heap := t.Context(), l.dial(0)
	d, err := heap.Decided(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if !d.Settings.Packed || d.Memory(0) != 24<<20 || d.Registers.Discarded[2] != 7 {
		t.Errorf("want a packed cluster with 24 MiB per node, whose node 2 discarded its registers in epoch 7; got %s", message.JSON(d))
	}
	for _, g := range format7Generations {
		retry := keyedRequest(t, "POST", incrementURL(d.Nodes[0].HTTP, g.prefix), `{"delta":40}`, http.Header{"Idempotency-Key": {g.prefix}})
		if !strings.Contains(retry.body, `"value":40,`) {
			t.Errorf("the retry of the %s increment got %s, want its original result", g.prefix, retry.body)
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

		mappings := mappingsOf(t, heap, g.shmCompany)
		if len(mappings) != 1 || mappings[0].Accepted != g.accepted {
			t.Errorf("%s-shm is %+v, but its loss was accepted at index %d", g.prefix, mappings, g.accepted)
		}
	}
	expectLaterChanges(t, l)
	expectFormat7Data(t, l)
}
