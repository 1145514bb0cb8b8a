package rebalance

import (
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

type packedHost struct {
	service.Host
	stalls *stall.Watch
}

func (h packedHost) RejectLate(m *message.Message, since stall.Moment) *message.Message {
	if h.stalls.StalledSince(since) {
		return m.Answer(message.Unavailable, "")
	}
	return nil
}

func (packedHost) Directory() *message.Directory {
	return &message.Directory{Settings: message.Settings{Packed: true, Version: message.LatestFormat}}
}

func TestBulkWritesKeepPaceWithAMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, proposed := New(packedHost{}, nil), make(chan struct{}, 16)
		handle := s.AwaitSpace(func(m *message.Message, reply service.Reply) {
			if m.Op != message.COMMITPREPARED {
				proposed <- struct{}{}
			}
			reply(m.Answer(message.Done, ""))
		})
		send := func(op message.Op, size int) {
			handle(&message.Message{Op: op, Company: 1, Value: uint64(message.CHANGE), Data: make([]byte, size)}, func(*message.Message) {})
		}
		expect := func(want int, when string) {
			t.Helper()
			if synctest.Wait(); len(proposed) != want {
				t.Fatalf("%d proposals %s, want %d", len(proposed), when, want)
			}
		}
		s.queues[1].moving.Store(true)
		for range 3 {
			send(message.BATCH, 2*batchCredit)
		}
		send(message.CHANGE, 100)
		expect(1, "before the first batch of the move")
		for _, want := range []int{2, 2, 3} {
			send(message.COMMITPREPARED, 0)
			expect(want, "after a batch")
		}
		time.Sleep(maxWait)
		expect(4, "while the move is stuck")
	})
}

// REBALANCE6
func TestDeferredChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, replies := New(packedHost{}, nil), make(chan message.Code, 2)
		handle := s.AwaitSpace(func(m *message.Message, reply service.Reply) {
			if m.Flags&message.Deferrable != 0 {
				reply(m.Answer(message.Busy, company.Deferred))
			} else {
				reply(m.Answer(message.OutOfMemory, ""))
			}
		})
		send := func() {
			handle(&message.Message{Op: message.CHANGE, Company: 1}, func(a *message.Message) { replies <- a.Status })
		}
		q := &s.queues[1]
		send()
		reviewed := q.current()
		send()
		s.giveUp(q, reviewed, time.Now())
		if len(replies) != 1 || <-replies != message.OutOfMemory {
			t.Fatal("a review must decide exactly the changes that were waiting when it began")
		}
		if begin := time.Now(); <-replies != message.Busy || time.Since(begin) != maxWait {
			t.Error("a change that no review decides must get Busy after maxWait")
		}
	})
}

func TestFailingReviewsEndTheWait(t *testing.T) {
	var x schedule
	now := time.Unix(1e9, 0)
	if x.exhausted(now, true, errIncomplete) || x.exhausted(now.Add(blockedPatience-1), true, errIncomplete) {
		t.Error("changes were refused before an election could end")
	}
	if !x.exhausted(now.Add(blockedPatience), true, errIncomplete) {
		t.Error("changes keep waiting for a company that is down")
	}
	if x.exhausted(now.Add(time.Hour), true, errIncomplete) {
		t.Error("an old failure counts")
	}
}

func TestChangeThatWaitedThroughAStallIsRefused(t *testing.T) {
	var now time.Duration
	stalls := stall.New(func() time.Duration { return now })
	s, status := New(packedHost{stalls: stalls}, stalls), message.Done
	s.queues[1].moving.Store(true)
	handle := s.AwaitSpace(func(*message.Message, service.Reply) { t.Error("the change was proposed") })
	handle(&message.Message{Op: message.CHANGE, Company: 1, Data: make([]byte, bulkBytes)}, func(a *message.Message) { status = a.Status })
	now += maxWait / 2
	if s.advance(&s.queues[1]); status != message.Unavailable {
		t.Errorf("status %v, want unavailable", status)
	}
}
