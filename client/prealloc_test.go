package client

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/transport"
	"dmalloc/message"
)

// slowAllocator is a Carrier whose node replies to TAKE only after a minute. Its company frees only blocks that it was told of.
type slowAllocator struct {
	mu    sync.Mutex
	taken int
	told  map[message.Addr]bool
	freed map[message.Addr]bool
}

func (s *slowAllocator) Ask(_ message.NodeID, m *message.Message, sink transport.Sink, tag uint64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := m.Answer(message.Done, "")
	var delay time.Duration
	switch m.Op {
	case message.TAKE:
		s.taken++
		a.Address = message.CompanyID(1).Base() + message.Addr(s.taken)*message.PageSize
		a.Size = m.Size
		delay = time.Minute
	case message.TELL:
		s.told[m.Address] = true
	case message.FREE:
		if s.told[m.Address] {
			s.freed[m.Address] = true
		} else {
			a = m.Answer(message.NotAllocated, "")
		}
	}
	time.AfterFunc(delay, func() { sink.Done(tag, a, nil) })
	return 0
}

func (s *slowAllocator) Forget(uint64)                   {}
func (s *slowAllocator) Heard(message.NodeID) time.Time  { return time.Now() }
func (s *slowAllocator) SetDirectory(*message.Directory) {}

func TestLateBlocksAreKeptOrFreed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := &slowAllocator{told: map[message.Addr]bool{}, freed: map[message.Addr]bool{}}
		d := threeNodes()
		d.Settings.Runs = 64
		h := New(Config{Carrier: node, Directory: d})

		const surplus = 10
		var callers sync.WaitGroup
		for range maxLateBlocks + surplus {
			callers.Go(func() { h.runs.Take(t.Context(), 16) })
		}
		callers.Wait()
		time.Sleep(2 * time.Minute)

		node.mu.Lock()
		defer node.mu.Unlock()
		if len(node.freed) != surplus {
			t.Errorf("%d of %d late blocks were freed, want %d", len(node.freed), node.taken, surplus)
		}
		for range maxLateBlocks {
			if a, ok := h.runs.Take(t.Context(), 16); !ok || node.freed[a.Address] {
				t.Fatalf("Take = %s, %v, want a block that was not freed", a.Address, ok)
			}
		}
	})
}
