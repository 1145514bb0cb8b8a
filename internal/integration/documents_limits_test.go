package integration_test

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// An edit that does not fit into a message is refused in the same way by every node, whether it leads or not, and also when it is
// repeated with a key. The document stays usable.
func TestOversizedEditIsRefused(t *testing.T) {
	slow.Thorough(t)
	slow.Sequential(t)
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3, testcluster.Companies(1))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		testcluster.Must[message.Table](t)(h.Nodes[0].Heap().MakeNamespace(ctx, "todo", message.Pager{}))
		for _, size := range []int{message.MaxData, 10 * message.MaxData} {
			large := fixture.Insertion("", strings.Repeat("x", size))
			for id, n := range h.Nodes {
				for _, heap := range []*client.Heap{n.Heap(), n.Heap().Idempotent(message.ClientID{7})} {
					_, err := heap.EditDocument(ctx, "todo/a", large, client.AnyVersion)
					if message.CodeOf(err) != message.InvalidArgument || !strings.Contains(err.Error(), "too large") {
						t.Errorf("%d bytes at node %d: %v", size, id, err)
					}
				}
			}
		}
		testcluster.Must[client.Edited](t)(h.Nodes[0].Heap().EditDocument(ctx, "todo/a", fixture.Insertion("", "small"), client.NoVersion))

		_, err := h.Nodes[0].Heap().MakeNamespace(ctx, "other", message.Pager{Options: json.RawMessage("{")})
		if message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("options that are not JSON: %v", err)
		}
	})
}
