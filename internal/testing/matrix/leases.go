package matrix

import (
	"context"
	"time"

	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// writeBack is the option that lets the holder of a write lease cache writes.
func writeBack(s *message.Settings) { s.WriteBack = true }

// cacheWrites leaves writes in a node's write-back cache during an outage. Afterwards, either other clients must see each write,
// or `sync` must report its loss. The workloads do not check this, because they allow an outage to lose any cached write.
func cacheWrites(r *run) {
	id := r.running()[0]
	conn := r.Dial(id)
	var blocks [4]message.Allocation
	for i := range blocks {
		r.await("allocate", func(ctx context.Context) (err error) {
			blocks[i], err = conn.Malloc(ctx, 3*message.PageSize)
			return err
		})
		defer r.free(blocks[i].Address)
	}

	// End the background faults. Then take a write lease on each block, so that the node caches the write that follows.
	r.calm()
	for _, b := range blocks {
		r.operate("cache a write on node "+id.String(), func(ctx context.Context) error {
			length := oneOf(r.dice, time.Second, 10*time.Second)
			_, _ = conn.Lease(ctx, b.Address, "w", length) // the check is also valid without a lease
			_, err := conn.WriteAt(ctx, []byte{1}, b.Address)
			return err
		})
	}

	outage(oneOf(r.dice, partition, stall, kill))(r) // injects one of these faults, and heals it
	r.awaitHealth()
	r.lead(false) // changes all leaders, without stalling any node
	reader := r.Dial(r.running()[0])
	for _, b := range blocks {
		got := []byte{0}
		r.await("read it", func(ctx context.Context) error { return reader.ReadAt(ctx, got, b.Address) })
		r.await("sync it", func(ctx context.Context) error {
			_, err := conn.Sync(ctx, b.Address)
			if err == nil && got[0] == 0 {
				r.fail(history.Lost, "a read missed the write at %s, but `sync` reports no loss", b.Address)
			} else if message.CodeOf(err) == message.Fenced { // `sync` has reported a loss
				return nil
			}
			return err
		})
	}
}
