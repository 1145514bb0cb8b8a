package client

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"dmalloc/internal/transport"
	"dmalloc/message"
)

// unrulyCarrier is a Carrier that breaks its contract: it replies late or twice, sends ALIVE after the reply, and replies to
// abandoned requests. The reply to a read contains the address, which exposes a reply that reaches the wrong request.
type unrulyCarrier struct {
	mu      sync.Mutex
	rng     *rand.Rand
	delayed []func() // events that are delivered much later
	tasks   sync.WaitGroup
}

func (c *unrulyCarrier) Ask(to message.NodeID, m *message.Message, s transport.Sink, tag uint64) uint64 {
	a := m.Answer(message.Done, "")
	a.Term, a.Data = 1, binary.LittleEndian.AppendUint64(nil, uint64(m.Address))
	done, alive := func() { s.Done(tag, a, nil) }, func() { s.Alive(tag) }
	c.mu.Lock()
	defer c.mu.Unlock()
	later := func(f func()) { c.tasks.Go(f) }
	switch c.rng.IntN(6) {
	case 0:
		done()
	case 1: // two replies, each on its own goroutine
		later(done)
		later(done)
	case 2:
		later(func() { done(); alive(); done() })
	case 3:
		later(func() { alive(); done() })
	case 4: // one now, and one among the answers of other requests
		later(done)
		c.delayed = append(c.delayed, done, alive)
	case 5: // no reply until the attempt is abandoned
		c.delayed = append(c.delayed, done)
	}
	if len(c.delayed) > 32 {
		for _, f := range c.delayed {
			later(f)
		}
		c.delayed = nil
	}
	return 1
}

func (c *unrulyCarrier) Forget(uint64)                   {}
func (c *unrulyCarrier) Heard(message.NodeID) time.Time  { return time.Now() }
func (c *unrulyCarrier) SetDirectory(*message.Directory) {}

// A reused request never accepts a reply to an earlier use, whatever the carrier posts after that use has ended.
func TestReusedRequestIgnoresOldReplies(t *testing.T) {
	c := &unrulyCarrier{rng: rand.New(rand.NewPCG(3, 4))}
	h := New(Config{Carrier: c, Directory: threeNodes(), Attempt: time.Millisecond})
	var all sync.WaitGroup
	for g := range 8 {
		all.Go(func() {
			for i := range 500 {
				limit := 30 * time.Second
				if i%5 == 0 { // some time out
					limit = time.Duration(i) * time.Microsecond
				}
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				p := make([]byte, 8)
				at := message.HeapBase + message.Addr(g<<20+8*i)
				err := h.ReadAt(ctx, p, at)
				cancel()
				if got := message.Addr(binary.LittleEndian.Uint64(p)); err == nil && got != at {
					t.Errorf("a read of %s got the answer to one of %s", at, got)
				}
				if err != nil && limit == 30*time.Second {
					t.Errorf("a read of %s: %v", at, err)
				}
			}
		})
	}
	all.Wait()
	c.tasks.Wait()
}
