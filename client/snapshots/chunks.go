package snapshots

import (
	"context"
	"errors"
	"slices"

	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/image"
	"dmalloc/message"
)

// fetchBatchSize is how many pieces are asked for at once: pages of them fill a message.
const fetchBatchSize = 128

// maxFetchAttempts is how often a silent node is asked for a piece that no other node has.
const maxFetchAttempts = 3

// ChunkReader reads pieces of snapshots from the nodes, whichever has them: it asks the first, and the others for what that lacks or
// has damaged. It is a Source of package image.
type ChunkReader struct {
	sc    SnapshotClient
	ctx   context.Context //nolint:containedctx // a Source has none: it lives for one call
	nodes []message.NodeID
}

// NewChunkReader begins to read from these nodes, the best first.
func NewChunkReader(ctx context.Context, sc SnapshotClient, nodes []message.NodeID) *ChunkReader {
	return &ChunkReader{sc: sc, ctx: ctx, nodes: nodes}
}

// Get gives pieces by name. Missing means that no node has one of them whole.
func (r *ChunkReader) Get(names []image.Name) ([]image.Piece, error) {
	all := make([]image.Piece, 0, len(names))
	for len(all) < len(names) {
		batch, err := r.fetchPrefix(names[len(all):min(len(names), len(all)+fetchBatchSize)])
		if err != nil {
			return nil, err
		}
		all = append(all, batch...)
	}
	return all, nil
}

// Ask begins to get pieces. Keep asks so for the next ones while it writes those before.
func (r *ChunkReader) Ask(names []image.Name) (answer func() ([]image.Piece, error)) {
	var got []image.Piece
	var err error
	ready := make(chan struct{})
	go func() { // ends with ctx, and who asked takes the answer
		defer close(ready)
		got, err = r.Get(names)
	}()
	return func() ([]image.Piece, error) {
		<-ready
		return got, err
	}
}

// fetchPrefix gives the first of these pieces, at least one.
func (r *ChunkReader) fetchPrefix(names []image.Name) ([]image.Piece, error) {
	last := message.Errorf(message.Missing, "piece %s of a snapshot is on no node that answers", names[0])
	queue, silent := slices.Clone(r.nodes), map[message.NodeID]int{}
	for i := 0; i < len(queue); i++ {
		n := queue[i]
		m := message.New(message.FETCH)
		m.Data = image.AppendNames(nil, names)
		a, err := r.sc.backend.Call(r.ctx, n, m, rpc.StatusTimeout)
		if r.ctx.Err() != nil {
			return nil, r.ctx.Err()
		}
		if errors.Is(err, rpc.ErrSilent) {
			if silent[n]++; silent[n] < maxFetchAttempts { // it may have the only copy, behind a short cut
				queue = append(queue, n)
			}
		}
		if err != nil || a.Status != message.Done {
			continue
		}
		got, err := image.ParsePieces(a.Data)
		if err != nil || len(got) > len(names) {
			continue
		}
		intact := 0
		for intact < len(got) && got[intact].Name() == names[intact] {
			intact++
		}
		if intact > 0 {
			return got[:intact], nil
		}
	}
	return nil, last
}
