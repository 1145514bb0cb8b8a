package rebalance

import (
	"encoding/hex"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/stall"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A change waits in its company's queue for one of two reasons:
//
//   - It is deferred: it was proposed with the flag Deferrable, and the company has replied that it does not fit. It is proposed
//     again when a move has freed space. If no move can help, it is proposed without the flag, so that the refusal is final.
//   - It is paced: it is a bulk write that would outrun the move out of its company.
//
// A move transfers keys in batches. Each committed batch grants a credit of bytes, which lets the oldest waiters proceed.
//
//	AwaitSpace ─▶ admit ─▶ propose ─▶ the company ─▶ the reply, if the change fits
//	                │                     │
//	          pace: queue it        enqueue: queue it, because it does not fit
//
// A waiter leaves the queue through release, in one of these ways:
//
//	a batch of the move commits (advance)      it is proposed again, while the credit lasts
//	the move ends (finish)                     it is proposed again
//	a review finds no move to make (giveUp)    if it is deferred, it is proposed for the last time (decide)
//	it has waited for maxWait                  it gets Busy if it is deferred, and is proposed if it is paced

const (
	// maxWait is how long a change waits for space. It then gets Busy, and its client sends it again.
	maxWait = time.Second
	// These bound the queue of one company. Beyond them, a deferred change gets Busy, and a bulk write is not paced.
	maxWaiters      = 4096
	maxWaitingBytes = 32 << 20
	// A bulk writer is faster than a move, which would have to move most of what it writes. So during a move, a request of at
	// least bulkBytes needs credit too. Each batch of the move grants batchCredit bytes.
	bulkBytes   = 8 << 10
	batchCredit = 64 << 10
)

// waiter is a change on its way to the log, which may have to wait for a move.
type waiter struct {
	m        *message.Message
	reply    service.Reply
	next     service.Handler // the next stage, which proposes it
	received stall.Moment    // when it reached the node, on the clock that detects pauses of the process
	arrived  time.Time       // when it began to wait
	deferred bool            // the company lacked the space for it (REBALANCE6); otherwise it waits only because it is paced
}

// queue holds the waiters of one company.
type queue struct {
	moving atomic.Bool // this node is moving slots out of the company
	expire func()      // releases the waiters that have expired

	mu      sync.Mutex  // guards what follows
	waiters []*waiter   // oldest first
	bytes   int         // the size of their data
	credit  int         // how many bytes of waiters and bulk writes may proceed; advance grants it, and it can be negative
	timer   *time.Timer // expires the oldest waiter
	// exhausted is set by giveUp. Until that time, a change that does not fit is refused without another review.
	exhausted time.Time
}

// AwaitSpace is a stage of CHANGE, PREPARE, COMMITPREPARED and BATCH. In a packed cluster, a change that does not fit waits while
// slots move out of its company, and bulk writes keep pace with such a move. In other clusters, the stage only passes requests on.
func (s *Service) AwaitSpace(next service.Handler) service.Handler {
	return func(m *message.Message, reply service.Reply) {
		changesKeys := m.Op != message.BATCH || m.Value == uint64(message.CHANGE) // a batch's Value is the operation of its elements
		if !s.host.Directory().Settings.Packed || m.Company > message.MaxCompany || !changesKeys {
			next(m, reply)
			return
		}

		// COMMITPREPARED never waits. It passes here only because a batch of a move ends with one.
		q := &s.queues[m.Company]
		switch {
		case m.Op != message.COMMITPREPARED:
			s.admit(q, &waiter{m: m, reply: reply, next: next, received: s.stalls.Now()})
		case q.moving.Load(): // it may commit a batch of the move, which lets some waiters proceed
			next(m, func(a *message.Message) {
				reply(a)
				s.advance(q)
			})
		default:
			next(m, reply)
		}
	}
}

// admit proposes a change that has just arrived, unless it is a bulk write that has to wait for a move.
func (s *Service) admit(q *queue, w *waiter) {
	bulk := len(w.m.Data) >= bulkBytes
	if bulk { // start a review now: a bulk writer can add much before the next tick, and all of it would have to move
		wait.Signal(s.wake)
	}

	paced := bulk && q.moving.Load() && !isMoveStep(w.m)
	if paced && q.pace(w) {
		return
	}
	s.propose(w)
}

// isMoveStep reports whether m belongs to a move, and so must not wait for one. Only such a change touches a placement record,
// the internal key that says where a table's slots are.
func isMoveStep(m *message.Message) bool {
	if m.Op == message.BATCH {
		return false
	}
	items, _ := message.ParseItems(m.Data) // the company refuses invalid ones
	return slices.ContainsFunc(items, func(x message.Item) bool { return slots.IsRecord(x.Key) })
}

// submit passes a change on, unless this process has stalled since it came: its client may have sent a newer one by now.
func (s *Service) submit(w *waiter, reply service.Reply) {
	if late := s.host.RejectLate(w.m, w.received); late != nil {
		w.reply(late)
		return
	}
	w.next(w.m, reply)
}

// propose proposes a change so that the company defers it if it does not fit.
func (s *Service) propose(w *waiter) {
	if w.m.Op == message.BATCH { // a BATCH is never deferred: its client resends the elements that do not fit as single changes
		s.submit(w, w.reply)
		return
	}
	w.m.Flags |= message.Deferrable
	s.submit(w, func(a *message.Message) {
		if company.IsDeferred(a) {
			s.enqueue(w)
		} else {
			w.reply(a)
		}
	})
}

// decide proposes a change for the last time. If it does not fit, the company refuses it and remembers that.
func (s *Service) decide(w *waiter) {
	w.m.Flags &^= message.Deferrable
	s.submit(w, w.reply)
}

// busy refuses a change that cannot wait any longer. Its client sends it again.
func (w *waiter) busy() {
	w.reply(w.m.Answer(message.Busy, fmt.Sprintf("company %s is low on space, and keys are moving to another company; nothing was changed; try again", w.m.Company)))
}

// enqueue makes a deferred change wait, and asks for a review of its company.
func (s *Service) enqueue(w *waiter) {
	q := &s.queues[w.m.Company]
	now := time.Now()
	// A step of a move must not wait for a move, so it gets its final answer. A waiter that was deferred before has already
	// passed this test.
	if !w.deferred && isMoveStep(w.m) {
		s.decide(w)
		return
	}

	q.mu.Lock()
	if !w.deferred {
		w.deferred = true
		w.arrived = now
	}
	exhausted := now.Before(q.exhausted)
	added := !exhausted && q.add(w)
	q.mu.Unlock()

	switch {
	case exhausted:
		s.decide(w)
	case added:
		wait.Signal(s.wake)
	default:
		w.busy()
	}
}

// pace queues a bulk write that is ahead of the move out of its company, and reports whether it did. While there is credit, the
// write uses that up instead.
func (q *queue) pace(w *waiter) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.credit > 0 {
		q.credit -= len(w.m.Data) // it may become negative, which is a debt
		return false
	}
	w.arrived = time.Now()
	return q.moving.Load() && q.add(w) // the move may have just ended, and released its waiters
}

// add queues w, and reports whether there was space for it. A waiter that comes back keeps its position. The caller holds q.mu.
func (q *queue) add(w *waiter) bool {
	if len(q.waiters) >= maxWaiters || q.bytes+len(w.m.Data) > maxWaitingBytes {
		return false
	}

	at := len(q.waiters)
	for at > 0 && q.waiters[at-1].arrived.After(w.arrived) {
		at--
	}
	q.waiters = slices.Insert(q.waiters, at, w)
	q.bytes = q.bytes + len(w.m.Data)
	q.resetTimer()
	return true
}

// resetTimer sets the timer to the expiry of the oldest waiter. The caller holds q.mu.
func (q *queue) resetTimer() {
	if q.timer != nil {
		q.timer.Stop()
	}
	if len(q.waiters) > 0 {
		q.timer = time.AfterFunc(time.Until(q.waiters[0].arrived.Add(maxWait)), q.expire)
	}
}

// release removes the waiters that have expired, and those that pick selects. It calls pick under q.mu, oldest first, and then f
// for each selected waiter. An expired waiter gets Busy if it is deferred, and is proposed if it was only paced.
func (s *Service) release(q *queue, pick func(*waiter) bool, f func(*waiter)) {
	var expired, picked []*waiter
	q.mu.Lock()
	q.waiters = slices.DeleteFunc(q.waiters, func(w *waiter) bool {
		switch {
		case time.Since(w.arrived) >= maxWait:
			expired = append(expired, w)
		case pick(w):
			picked = append(picked, w)
		default:
			return false
		}
		q.bytes -= len(w.m.Data)
		return true
	})
	q.resetTimer()
	q.mu.Unlock()

	for _, w := range expired {
		if w.deferred {
			w.busy()
		} else { // a move that is stuck must not stop writes that fit
			s.propose(w)
		}
	}
	for _, w := range picked {
		f(w)
	}
}

// advance proposes the oldest waiters after a batch of a move has committed.
func (s *Service) advance(q *queue) {
	q.mu.Lock()
	q.credit = min(q.credit, 0) + batchCredit // a debt carries over to the next batch, but unused credit does not
	q.mu.Unlock()
	s.release(q, func(w *waiter) bool {
		if q.credit <= 0 {
			return false
		}
		q.credit -= len(w.m.Data)
		return true
	}, s.propose)
}

// waiterSet is the waiters that a review works for.
type waiterSet map[*waiter]bool

// current returns the deferred waiters, or nil if there are none.
func (q *queue) current() (all waiterSet) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, w := range q.waiters {
		if w.deferred {
			if all == nil {
				all = waiterSet{}
			}
			all[w] = true
		}
	}
	return all
}

// demand returns, by table ID and slot, about how much the waiters would store.
func (all waiterSet) demand(d *message.Directory) map[string][]uint64 {
	demand := map[string][]uint64{}
	for w := range all {
		items, _ := message.ParseItems(w.m.Data)
		for _, x := range items {
			if !x.Changes() || x.Kind == message.DropKey || !slots.Placed(x.Key) { // it stores nothing in a slot
				continue
			}
			id := hex.EncodeToString(x.Key[:message.TableID])
			i := slices.IndexFunc(d.Tables, func(t message.Table) bool { return t.ID == id })
			if i < 0 {
				continue
			}

			t := &d.Tables[i]
			if demand[id] == nil {
				demand[id] = make([]uint64, t.SlotCount())
			}
			slot := slots.LayoutOf(t).Slot(x.Key)
			demand[id][slot] += company.StoredSize(x.Key, uint64(len(x.Data)))
		}
	}
	return demand
}

// giveUp gives the final answer to the waiters for which a review has found no move. began is when that review began.
//
// It also refuses further changes for as long as the review took. The waiters of a slow review have expired meanwhile, and their
// clients are about to send them again. They must not start another slow review.
func (s *Service) giveUp(q *queue, waiters waiterSet, began time.Time) {
	q.mu.Lock()
	q.exhausted = time.Now().Add(time.Since(began))
	q.mu.Unlock()
	s.release(q, func(w *waiter) bool { return waiters[w] }, s.decide)
}
