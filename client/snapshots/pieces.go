package snapshots

import (
	"context"
	"errors"
	"slices"

	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/image"
	"dmalloc/message"
)

// fetchNames is how many pieces are asked for at once: pages of them fill a message.
const fetchNames = 128

// fetchRounds is how often a silent node is asked for a piece that no other node has.
const fetchRounds = 3

// Pieces reads pieces of snapshots from the nodes, whichever has them: it asks the first, and the others for what that lacks or
// has damaged. It is a Source of package image.
type Pieces struct {
	h     SnapshotClient
	ctx   context.Context //nolint:containedctx // a Source has none: it lives for one call
	nodes []message.NodeID
}

// NewPieces begins to read from these nodes, the best first.
func NewPieces(ctx context.Context, h SnapshotClient, nodes []message.NodeID) *Pieces {
	return &Pieces{h: h, ctx: ctx, nodes: nodes}
}

// Get gives pieces by name. Missing means that no node has one of them whole.
func (p *Pieces) Get(names []image.Name) ([]image.Piece, error) {
	all := make([]image.Piece, 0, len(names))
	for len(all) < len(names) {
		some, err := p.some(names[len(all):min(len(names), len(all)+fetchNames)])
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	return all, nil
}

// Ask begins to get pieces. Keep asks so for the next ones while it writes those before.
func (p *Pieces) Ask(names []image.Name) (answer func() ([]image.Piece, error)) {
	var got []image.Piece
	var err error
	ready := make(chan struct{})
	go func() { // ends with ctx, and who asked takes the answer
		defer close(ready)
		got, err = p.Get(names)
	}()
	return func() ([]image.Piece, error) {
		<-ready
		return got, err
	}
}

// some gives the first of these pieces, at least one.
func (p *Pieces) some(names []image.Name) ([]image.Piece, error) {
	last := message.Errorf(message.Missing, "piece %s of a snapshot is on no node that answers", names[0])
	queue, silent := slices.Clone(p.nodes), map[message.NodeID]int{}
	for i := 0; i < len(queue); i++ {
		n := queue[i]
		m := message.New(message.FETCH)
		m.Data = image.AppendNames(nil, names)
		a, err := p.h.backend.Call(p.ctx, n, m, rpc.StatusTimeout)
		if p.ctx.Err() != nil {
			return nil, p.ctx.Err()
		}
		if errors.Is(err, rpc.ErrSilent) {
			if silent[n]++; silent[n] < fetchRounds { // it may have the only copy, behind a short cut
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
		whole := 0
		for whole < len(got) && got[whole].Name() == names[whole] {
			whole++
		}
		if whole > 0 {
			return got[:whole], nil
		}
	}
	return nil, last
}
