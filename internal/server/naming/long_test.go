//go:build long

package naming_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/core/directory"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A cluster with all the names it can have refuses one more, allocates nothing for it, and accepts it after a free.
func TestLongAllNamesInUse(t *testing.T) {
	c := newNameTest(t, directory.Latest)
	all := make([]message.Addr, message.MaxNames)
	var wg sync.WaitGroup
	const clients = 8
	for first := range clients {
		wg.Go(func() {
			for i := first; i < len(all); i += clients {
				x, err := c.Nodes[message.NodeID(i%3)].Heap().MallocNamed(c.ctx, 64, fmt.Sprint("n", i))
				if all[i] = x.Address; err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	_, err := c.heap.MallocNamed(c.ctx, 64, "more")
	if c.expect(message.OutOfMemory, err); !strings.Contains(err.Error(), "names") {
		t.Errorf("the refusal does not mention names: %v", err)
	}
	c.allocated(all...)
	p := testcluster.Must[*client.Past](t)(c.heap.Past(c.ctx, testcluster.Must[client.Snapped](t)(c.heap.Snap(c.ctx, "")).ID))
	if len(p.Record.Names) != len(all) {
		t.Errorf("the snapshot has %d names, want %d", len(p.Record.Names), len(all))
	}
	c.expect(message.Done, c.heap.Free(c.ctx, all[0]))
	c.resolves("more", c.malloc(1, "more"))
}
