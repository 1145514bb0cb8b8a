package snapshots

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/rpctest"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// busyHolder is a cluster in which only node 1 has a chunk. That node refuses the first requests as busy.
type busyHolder struct {
	chunk    image.Piece
	refusals int
}

func (b *busyHolder) answer(_ context.Context, n message.NodeID, m *message.Message) (*message.Message, error) {
	if n != 1 {
		return m.Answer(message.Missing, ""), nil
	}
	if b.refusals--; b.refusals >= 0 {
		return m.Answer(message.Busy, ""), nil
	}
	a := m.Answer(message.Done, "")
	a.Data = image.AppendPiece(nil, b.chunk)
	return a, nil
}

func TestChunkReaderWaitsForBusyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		chunk := image.Piece{Kind: image.Bytes, Body: []byte("the only copy")}
		get := func(refusals int) ([]image.Piece, error) {
			sc := clientOf(&busyHolder{chunk: chunk, refusals: refusals})
			return NewChunkReader(t.Context(), sc, []message.NodeID{0, 1, 2}).Get([]image.Name{chunk.Name()})
		}
		if got, err := get(maxBusyAttempts - 1); err != nil || got[0].Name() != chunk.Name() {
			t.Errorf("from a node that is busy for a while: %v, %v", got, err)
		}
		if _, err := get(maxBusyAttempts); message.CodeOf(err) != message.Missing {
			t.Errorf("from a node that stays busy: %v, want the code missing", err)
		}
	})
}

// pausedFirst is a busyHolder whose node 0 does not answer.
type pausedFirst struct{ *busyHolder }

func (p pausedFirst) answer(ctx context.Context, n message.NodeID, m *message.Message) (*message.Message, error) {
	if n == 0 {
		return rpctest.Silence(ctx)
	}
	return p.busyHolder.answer(ctx, n, m)
}

func TestChunkReaderWaitsForSilentNodeOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		chunk, begin := image.Piece{Kind: image.Bytes, Body: []byte("a page")}, time.Now()
		r := NewChunkReader(t.Context(), clientOf(pausedFirst{&busyHolder{chunk: chunk}}), []message.NodeID{0, 1})
		for range 100 {
			if _, err := r.Get([]image.Name{chunk.Name()}); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(begin); took != rpc.StatusTimeout {
			t.Errorf("100 reads took %v of simulated time", took)
		}
	})
}
