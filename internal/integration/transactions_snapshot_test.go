package integration_test

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// HOLD5: each snapshot that is taken while clients move money between companies has all of it, and so has the heap that is
// restored meanwhile.
func TestSnapshotsBetweenTransactions(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		const had = 1 << 20
		heap, accounts := c.Heap(), fixture.NewCounters(ctx, t, c.Heap())
		for _, a := range accounts {
			testcluster.Must[uint64](t)(heap.FetchAdd(ctx, a, had))
		}
		busy, stop := context.WithCancel(ctx)
		var wg sync.WaitGroup
		moves := make([]int, len(c.Nodes))
		for id, n := range c.Nodes {
			wg.Go(func() {
				for dice := rand.New(rand.NewPCG(uint64(id), 2)); busy.Err() == nil; moves[id]++ {
					time.Sleep(pace)
					from := dice.IntN(len(accounts))
					err := n.Heap().Atomically(ctx, func(tx *client.Tx) error {
						if err := tx.Add(accounts[from], ^uint64(6)); err != nil {
							return err
						}
						return tx.Add(accounts[(from+1)%len(accounts)], 7)
					})
					if err != nil {
						t.Errorf("node %s: %v", id, err)
						return
					}
				}
			})
		}
		sum := func(read func(p []byte, a message.Addr) error) (sum uint64) {
			t.Helper()
			var word [8]byte
			for _, a := range accounts {
				if err := read(word[:], a); err != nil {
					t.Fatal(err)
				}
				sum += binary.LittleEndian.Uint64(word[:])
			}
			return sum
		}
		all := uint64(had * len(accounts))
		var last client.CreatedSnapshot
		for range 8 {
			last = testcluster.Must[client.CreatedSnapshot](t)(heap.Snap(ctx, ""))
			if got := sum(testcluster.Must[*client.Past](t)(heap.Past(ctx, last.ID)).ReadAt); got != all {
				t.Errorf("snapshot %.8s has %d, and there are %d", last.ID, got, all)
			}
		}
		r := testcluster.Must[client.Restored](t)(heap.Restore(ctx, last.ID))
		if got := sum(testcluster.Must[*client.Past](t)(heap.Past(ctx, r.Undo.ID)).ReadAt); got != all {
			t.Errorf("what a restore undoes has %d, and there were %d", got, all)
		}
		stop()
		wg.Wait()
		if got := sum(func(p []byte, a message.Addr) error { return heap.ReadAt(ctx, p, a) }); got != all {
			t.Errorf("%d are left, and there were %d", got, all)
		}
		t.Logf("transactions: %v; writers waited %d us for the last snapshot", moves, last.WaitedUS)
	})
}
