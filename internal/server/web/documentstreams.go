package web

import (
	"context"
	"runtime"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// streams counts the streams of documents, has busy ones take turns, and ends them with the server.
type streams struct {
	most int
	ctx  context.Context // ends with the server
	end  context.CancelFunc
	gap  time.Duration // between two turns

	mu   sync.Mutex
	open int
	turn time.Time // the last one that was given out
}

func newStreams(most int) *streams {
	s := &streams{most: most, gap: time.Second / time.Duration(turnsPerProcessor*min(runtime.GOMAXPROCS(0), runtime.NumCPU()))}
	s.ctx, s.end = context.WithCancel(context.Background())
	return s
}

func (s *streams) enter() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return message.Errorf(message.Unavailable, "this node is stopping; ask another")
	}
	if s.open >= s.most {
		return message.Errorf(message.Busy, "this node has %d streams of documents, which is its limit; watch several documents in one stream, or ask another node", s.most)
	}
	s.open++
	return nil
}

func (s *streams) leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open--
}

func (s *streams) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open
}

// turnsPerProcessor is how many turns streams get in a second. An event takes about 30 µs, so this leaves most of the time to writers.
const turnsPerProcessor = 4000

// rest says how long a stream waits that has skipped states. Thousands of them would otherwise take all of the node's time to chase a document
// that changes faster than they can tell. They take turns, and a few do not wait at all.
func (s *streams) rest(now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.turn = s.turn.Add(s.gap); s.turn.Before(now) {
		s.turn = now
	}
	return s.turn.Sub(now).Truncate(time.Millisecond)
}

// skips says whether an event may stand for several states of its document.
func skips(e *client.DocumentEvent) bool { return e.Kind == client.DocumentWhole || len(e.Edits) > 1 }
