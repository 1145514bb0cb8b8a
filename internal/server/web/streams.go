package web

import (
	"context"
	"runtime"
	"sync"
	"time"
)

// streams limits the number of streams, rate-limits the busy ones, and ends them when the server stops.
type streams struct {
	slots *pool           // one for each stream; it has no grace period, so it never evicts
	ctx   context.Context // ends with the server
	end   context.CancelFunc
	gap   time.Duration // the interval between two turns; see NextTurn

	mu   sync.Mutex
	turn time.Time // the last turn that was assigned
}

func newStreams(limit int) *streams {
	processors := min(runtime.GOMAXPROCS(0), runtime.NumCPU())
	s := &streams{
		slots: newPool(int64(limit), 0),
		gap:   time.Second / time.Duration(turnsPerProcessor*processors),
	}
	s.ctx, s.end = context.WithCancel(context.Background())
	return s
}

func (s *streams) count() int { return int(s.slots.inUse()) }

// turnsPerProcessor is how many turns all streams together get per second and processor. An event takes about 30 µs, so this
// leaves most of the CPU time to writers.
const turnsPerProcessor = 4000

// NextTurn gives a busy stream the next free turn, which is a time at which it may send again, and returns the delay until then.
// A stream is busy if its data changes faster than it can send, so that it skips intermediate states. Without this rate limit,
// thousands of busy streams would use all of the node's CPU time. If there are only a few, the delay is 0.
func (c *Call) NextTurn() time.Duration {
	s := c.s.streams
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.turn = s.turn.Add(s.gap)
	if s.turn.Before(now) {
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
