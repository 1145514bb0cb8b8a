package matrix

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/lab/history"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// overload has a client behind a slow link ask for far more than a node queues for it, and give most of that up. The node refuses
// some reads as an overload, and drops the replies to others. Meanwhile, the HTTP servers make only brief reads, as busy ones do.
func overload(r *run) {
	const (
		size     = 256 << 10
		readers  = 160 // their replies exceed a connection's queue
		inFlight = 1000
	)
	for _, id := range r.running() {
		advances := testcluster.Field[atomic.Int32](r.Nodes[id], "web", "advances")
		advances.Add(inFlight)
		defer advances.Add(-inFlight)
	}

	data := bytes.Repeat([]byte{byte(1 + r.dice.IntN(255))}, size)
	var block message.Allocation
	r.await("allocate for the overload", func(ctx context.Context) (err error) {
		block, err = r.admin.Malloc(ctx, size)
		return err
	})
	defer r.free(block.Address)
	r.await("fill the block of the overload", func(ctx context.Context) error {
		_, err := r.admin.WriteAt(ctx, data, block.Address)
		return err
	})

	link := drawLink(r.dice, allLinks)
	conn, _ := r.dialBehind(link)
	defer conn.Close()

	r.fault("%d readers overload the link %+v", readers, link)
	var load sync.WaitGroup
	var wrong atomic.Bool
	for range readers {
		timeout := time.Duration(1+r.dice.IntN(3000)) * time.Millisecond
		load.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), timeout)
			defer cancel()
			got := make([]byte, size)
			if conn.ReadAt(ctx, got, block.Address) == nil && !bytes.Equal(got, data) {
				wrong.Store(true)
			}
		})
	}
	r.pass(3 * time.Second)
	load.Wait()
	if wrong.Load() {
		r.fail(history.Defect, "an overloaded client has read other bytes at %s than were written", block.Address)
	}

	r.operate("read after the overload", func(ctx context.Context) error {
		return conn.ReadAt(ctx, make([]byte, 8), block.Address)
	})
}
