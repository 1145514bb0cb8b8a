package integration_test

import (
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// fillWithMiB allocates blocks of 1 MiB until the heap is full, and returns their number.
func fillWithMiB(t *testing.T, h *client.Conn) (n int) {
	time.Sleep(2 * time.Second) // the leaders set the capacities
	for ; ; n++ {
		if _, err := h.Malloc(t.Context(), 1<<20); err != nil {
			expectRefusal(t, err, message.OutOfMemory, "cannot allocate")
			return n
		}
	}
}

func TestUnevenDataFitsIntoLessMemory(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, restart := withMemory(t, testcluster.Packed)
		for range 11 {
			testcluster.Must[message.Allocation](t)(c.Nodes[0].Heap().Malloc(t.Context(), 1<<20))
		}
		snapshot, err := c.Heap().Snap(t.Context(), "")
		if err != nil {
			t.Fatal(err)
		}
		for id := range message.NodeID(3) {
			restart(id, 24<<20)
			c.WaitDirectory("the smaller memory", func(d *message.Directory) bool { return d.Memory(id) == 24<<20 })
			c.Ready(c.Nodes[id])
		}
		if n := fillWithMiB(t, c.Dial(0)); n < 12 || n > 13 {
			t.Errorf("with 11 of 24 MiB in use, %d more could be allocated", n)
		}
		if _, err := c.Heap().Restore(t.Context(), snapshot.ID); err != nil {
			t.Fatal(err)
		}
		if n := fillWithMiB(t, c.Dial(0)); n < 12 || n > 13 {
			t.Errorf("after restoring 11 MiB into 24, %d more could be allocated", n)
		}
		for _, a := range testcluster.Must[[]message.Allocation](t)(c.Heap().Table(t.Context(), 0, 100)) {
			check(t, c.Heap().Free(t.Context(), a.Address))
		}
		c.WaitDirectory("equal shares", func(d *message.Directory) bool { return d.Companies[1].Capacity == 8<<20 })
	})
}

func TestUnevenDataFitsOnFewerNodes(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 4).Dial(0)
		testcluster.Must[message.Allocation](t)(h.Malloc(t.Context(), 19<<20)) // equal shares go from 21 MiB to 16
		testcluster.Must[message.Removal](t)(h.Control.RemoveNode(t.Context(), 3, func(string) {}))
		if n := fillWithMiB(t, h); n < 44 || n > 45 {
			t.Errorf("with 19 of 64 MiB in use, %d more could be allocated", n)
		}
	})
}
