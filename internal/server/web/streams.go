package web

import (
	"context"
	"runtime"
	"sync"
	"time"
)

// streams counts the streams of documents, has busy ones take turns, and ends them with the server.
type streams struct {
	slots *pool
	ctx   context.Context // ends with the server
	end   context.CancelFunc
	gap   time.Duration // between two turns

	mu   sync.Mutex
	turn time.Time // the last one that was given out
}

func newStreams(limit int) *streams {
	s := &streams{slots: newPool(int64(limit), 0), gap: time.Second / time.Duration(turnsPerProcessor*min(runtime.GOMAXPROCS(0), runtime.NumCPU()))}
	s.ctx, s.end = context.WithCancel(context.Background())
	return s
}

func (s *streams) count() int { return int(s.slots.inUse()) }

// turnsPerProcessor is how many turns streams get in a second. An event takes about 30 µs, so this leaves most of the time to writers.
const turnsPerProcessor = 4000

// NextTurn says how long a stream waits that has skipped states. Thousands of them would otherwise take all of the node's time to chase a document
// that changes faster than they can tell. They take turns, and a few do not wait at all.
func (c *Call) NextTurn() time.Duration {
	s, now := c.s.streams, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.turn = s.turn.Add(s.gap); s.turn.Before(now) {
		s.turn = now
	}
	return s.turn.Sub(now).Truncate(time.Millisecond)
}

// AwaitTurn makes a stream that has skipped states wait for its turn, unless ctx ends or the server stops first.
func (c *Call) AwaitTurn(ctx context.Context) {
	d := c.NextTurn()
	if d <= 0 {
		return
	}
	turn := time.NewTimer(d)
	defer turn.Stop()
	select {
	case <-turn.C:
	case <-ctx.Done():
	case <-c.Stopping().Done():
	}
}
