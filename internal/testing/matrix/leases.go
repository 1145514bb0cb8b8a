package matrix

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"dmalloc/client"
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
		if lost := reportsLoss(r, conn, b.Address); got[0] == 0 && !lost {
			r.fail(history.Lost, "a read missed the write at %s, but `sync` reports no loss", b.Address)
		}
	}
}

// raceFills has a lease holder fetch each page of a block into its cache, while a client writes to that page through it. The holder's
// own messages are delayed, so that the fill and the write overtake each other. A read after the write must see it.
func raceFills(r *run) {
	const pages = 48
	id := r.running()[0]
	conn := r.Dial(id)
	var block message.Allocation
	r.await("allocate", func(ctx context.Context) (err error) {
		block, err = conn.Malloc(ctx, pages*message.PageSize)
		return err
	})
	defer r.free(block.Address)

	r.fault("node %s delays the messages of its cache", id)
	r.calm()
	const longestDelay = 20 * time.Millisecond
	holder := r.Nodes[id].Heap()
	holder.SetTrace(func(e client.Event) {
		if m := e.Message; m != nil && m.Address >= block.Address-message.PageSize && m.Address < block.Address+pages*message.PageSize {
			time.Sleep(rand.N(longestDelay))
		}
	})
	defer holder.SetTrace(nil)

	r.operate("lease the block", func(ctx context.Context) error {
		_, err := conn.Lease(ctx, block.Address, "w", 20*time.Second)
		return err
	})
	for page := range message.Addr(pages) {
		at := block.Address + page*message.PageSize
		got := []byte{0}
		r.await("race a fill and a write", func(ctx context.Context) error {
			var fill sync.WaitGroup
			fill.Go(func() { _ = conn.ReadAt(ctx, []byte{0}, at) })
			time.Sleep(rand.N(longestDelay))
			_, err := conn.WriteAt(ctx, []byte{1}, at)
			fill.Wait()
			if err == nil {
				err = conn.ReadAt(ctx, got, at)
			}
			return err
		})
		if got[0] != 1 && !reportsLoss(r, conn, at) {
			r.fail(history.Stale, "a read through the holder missed the write at %s", at)
		}
	}
}

// reportsLoss reports whether `sync` says that cached writes to the block at an address were lost.
func reportsLoss(r *run, conn *client.Conn, a message.Addr) (lost bool) {
	r.await("sync it", func(ctx context.Context) error {
		_, err := conn.Sync(ctx, a)
		lost = message.CodeOf(err) == message.Fenced
		if lost {
			return nil
		}
		return err
	})
	return lost
}
