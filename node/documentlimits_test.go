package node

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/directory"
	"dmalloc/message"
)

// An edit that does not fit into a message is refused in the same way by every node, whether it leads or not, and also when it is
// repeated with a key. The document stays usable.
func TestOversizedEditIsRefused(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 3, -1, func(s *message.Settings) { s.Version, s.Companies = directory.Latest, 1 })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	must[message.Table](t)(h.nodes[0].heap.MakeNamespace(ctx, "todo", message.Pager{}))
	for _, size := range []int{message.MaxData, 10 * message.MaxData} {
		large := insertion("", strings.Repeat("x", size))
		for id, n := range h.nodes {
			for _, heap := range []*client.Heap{n.heap, n.heap.Idempotent(message.ClientID{7})} {
				_, err := heap.EditDocument(ctx, "todo/a", large, client.AnyVersion)
				if message.CodeOf(err) != message.InvalidArgument || !strings.Contains(err.Error(), "too large") {
					t.Errorf("%d bytes at node %d: %v", size, id, err)
				}
			}
		}
	}
	must[client.Edited](t)(h.nodes[0].heap.EditDocument(ctx, "todo/a", insertion("", "small"), client.NoVersion))

	_, err := h.nodes[0].heap.MakeNamespace(ctx, "other", message.Pager{Options: json.RawMessage("{")})
	if message.CodeOf(err) != message.InvalidArgument {
		t.Errorf("options that are not JSON: %v", err)
	}
}
