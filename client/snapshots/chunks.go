package snapshots

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// fetchBatchSize is the number of chunks in one request. That many pages fill a message.
const fetchBatchSize = 128

// maxFetchAttempts is how often an unresponsive node is asked for a chunk that no other node has. Each attempt waits twice as
// long as the last, because the node may only be slow.
const maxFetchAttempts = 3

// A busy node may have the only copy of a chunk. It is asked again after the others, with a pause, up to maxBusyAttempts times.
const (
	busyPause       = 100 * time.Millisecond
	maxBusyAttempts = 100
)

// ChunkReader fetches the content-addressed chunks (pieces) of snapshots from the nodes, and verifies their hashes. It asks
// the node that supplied the last chunk, and the others for chunks that are missing or damaged there. It implements image.Source.
type ChunkReader struct {
	sc    SnapshotClient
	ctx   context.Context //nolint:containedctx // image.Source takes no context, and a reader lives for one call
	nodes []message.NodeID

	// source is the index of the node that supplied the last chunk. It is asked first, so that not every request waits for the
	// same unresponsive node.
	source atomic.Int64
	bytes  atomic.Uint64 // fetched so far
}

// NewChunkReader returns a reader that asks these nodes, in order of preference, until ctx ends.
func NewChunkReader(ctx context.Context, sc SnapshotClient, nodes []message.NodeID) *ChunkReader {
	return &ChunkReader{sc: sc, ctx: ctx, nodes: nodes}
}

// Get returns the chunks with these names. Missing means that no node has an intact copy of one of them.
func (r *ChunkReader) Get(names []image.Name) ([]image.Piece, error) {
	all := make([]image.Piece, 0, len(names))
	for len(all) < len(names) {
		end := min(len(names), len(all)+fetchBatchSize)
		batch, err := r.fetchPrefix(names[len(all):end])
		if err != nil {
			return nil, err
		}
		all = append(all, batch...)
	}
	return all, nil
}

// Ask starts a Get in the background, and returns a function that waits for its result. image.Copy uses it to prefetch
// chunks while it writes the previous ones.
func (r *ChunkReader) Ask(names []image.Name) (answer func() ([]image.Piece, error)) {
	var got []image.Piece
	var err error
	ready := make(chan struct{})
	go func() { // ends with ctx; the caller collects the result
		defer close(ready)
		got, err = r.Get(names)
	}()
	return func() ([]image.Piece, error) {
		<-ready
		return got, err
	}
}

// fetchPrefix returns the chunks for a non-empty prefix of names.
func (r *ChunkReader) fetchPrefix(names []image.Name) ([]image.Piece, error) {
	notFound := message.Errorf(message.Missing, "snapshot chunk %s was not found on any reachable node; "+
		"start any node that is down, or load a backup of the snapshot with `snap load FILE`", names[0])

	first := r.source.Load()
	queue := slices.Concat(r.nodes[first:], r.nodes[:first]) // a node that deserves another attempt is appended
	silent := map[message.NodeID]int{}                       // how often each node has not answered
	busy := map[message.NodeID]int{}                         // and how often it was busy
	for i := 0; i < len(queue); i++ {
		n := queue[i]
		if busy[n] > 0 {
			wait.Sleep(r.ctx, busyPause)
		}
		m := message.New(message.FETCH)
		m.Data = image.AppendNames(nil, names)
		timeout := rpc.StatusTimeout << silent[n] // doubles each time that the node does not answer
		a, err := r.sc.rpc.Call(r.ctx, n, m, timeout)
		if r.ctx.Err() != nil {
			return nil, r.ctx.Err()
		}

		// After any failure, go on to the next node. One that was silent or busy first rejoins the queue at its end.
		if errors.Is(err, rpc.ErrSilent) {
			silent[n]++
			if silent[n] < maxFetchAttempts { // it may have the only copy, and be only briefly partitioned
				queue = append(queue, n)
			}
		}
		if err == nil && a.Status == message.Busy {
			busy[n]++
			if busy[n] < maxBusyAttempts {
				queue = append(queue, n)
			}
		}
		if err != nil || a.Status != message.Done {
			continue
		}

		// The reply has the chunks for a prefix of names. A malformed reply counts as a failure too.
		got, err := image.ParsePieces(a.Data)
		if err != nil || len(got) > len(names) {
			continue
		}
		intact := 0 // the number of leading chunks whose hashes match
		for intact < len(got) && got[intact].Name() == names[intact] {
			intact++
		}
		if intact > 0 {
			r.source.Store(int64(slices.Index(r.nodes, n)))
			r.reportProgress(uint64(len(a.Data)))
			return got[:intact], nil
		}
	}
	return nil, notFound
}

// reportProgress counts fetched bytes, and reports the total whenever it passes a multiple of progressBytes.
func (r *ChunkReader) reportProgress(size uint64) {
	total := r.bytes.Add(size)
	if total/progressBytes > (total-size)/progressBytes {
		wait.Report(r.ctx, "reading the snapshot, %s so far", message.RoughSize(total))
	}
}
