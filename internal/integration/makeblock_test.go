package integration_test

import (
	"sync"
	"sync/atomic"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

func TestMakeBlock(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newNameTest(t)
		o := client.MallocOptions{Name: "visits"}
		var creators sync.WaitGroup
		var creations atomic.Int32
		for i := range 6 {
			h := c.Nodes[message.NodeID(i%3)].Heap()
			if i%2 == 1 {
				h = h.Idempotent(message.ClientID{byte(i)})
			}
			creators.Go(func() {
				x, created, err := h.MakeBlock(c.ctx, 8, o)
				if created {
					creations.Add(1)
				}
				if err == nil {
					_, err = c.heap.FetchAdd(c.ctx, x.Address, 1)
				}
				if err != nil {
					t.Error(err)
				}
			})
		}
		creators.Wait()
		all := c.Allocated(c.ctx, c.Any())
		if len(all) != 1 || creations.Load() != 1 {
			t.Fatalf("%d creations left %v", creations.Load(), all)
		}
		if n, err := c.heap.FetchAdd(c.ctx, all[0], 0); n != 6 {
			t.Errorf("the block counts %d of 6 creators: %v", n, err)
		}
		for size, acks := range map[uint64]message.Acks{16: message.AcksDefault, 8: message.AcksAll} {
			o.Acks = acks
			if _, _, err := c.heap.MakeBlock(c.ctx, size, o); message.CodeOf(err) != message.Taken {
				t.Errorf("%d bytes with %+v: %v", size, o, err)
			}
		}
	})
}
