package rebalance

import (
	"encoding/hex"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/directory"
	"dmalloc/internal/core/slots"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	// maxWait is how long a change waits for space. It then gets Busy, and its client sends it again.
	maxWait = time.Second
	// These bound the queue of one company. Further changes get Busy.
	maxWaiters      = 4096
	maxWaitingBytes = 32 << 20
	// retryBytes is about what one batch of a move frees. Proposing more after it would only fill the log with refusals.
	retryBytes = 256 << 10
)

// waiter is a change that a full company has deferred (REBALANCE6).
type waiter struct {
	m       *message.Message
	reply   service.Reply
	next    service.Handler
	arrived time.Time
}

// queue holds the waiters of one company.
type queue struct {
	moving atomic.Bool // this node is moving slots out of the company

	mu      sync.Mutex // guards what follows
	waiters []*waiter  // oldest first
	bytes   int
	timer   *time.Timer // expires the oldest waiter
	// exhausted is the time until which refusals are final without another review.
	exhausted time.Time
}

// Change returns a handler for CHANGE, PREPARE and COMMITPREPARED that passes them to next. In a packed cluster, a change that
// does not fit waits while slots move out of its company.
func (s *Service) Change(next service.Handler) service.Handler {
	return func(m *message.Message, reply service.Reply) {
		switch {
		case !directory.CanPack(s.host.Directory()) || m.Company > message.MaxCompany:
			next(m, reply)
		case m.Op != message.COMMITPREPARED:
			s.propose(&waiter{m: m, reply: reply, next: next})
		case s.queues[m.Company].moving.Load():
			q := &s.queues[m.Company]
			next(m, func(a *message.Message) {
				reply(a)
				s.retry(q, retryBytes)
			})
		default:
			next(m, reply)
		}
	}
}

// propose proposes a change so that the company defers it if it does not fit.
func (s *Service) propose(w *waiter) {
	w.m.Flags |= message.Deferrable
	w.next(w.m, func(a *message.Message) {
		if a.Status == message.Busy && a.Text == company.Deferred {
			s.enqueue(w)
		} else {
			w.reply(a)
		}
	})
}

// decide proposes a change for the last time. If it does not fit, the company refuses it and remembers that.
func (w *waiter) decide() {
	w.m.Flags &^= message.Deferrable
	w.next(w.m, w.reply)
}

func (w *waiter) busy() {
	w.reply(w.m.Answer(message.Busy, fmt.Sprintf("company %s is full, and keys are moving to another company; nothing was changed; try again", w.m.Company)))
}

// enqueue makes a deferred change wait, and asks for a review of its company.
func (s *Service) enqueue(w *waiter) {
	now := time.Now()
	if w.arrived.IsZero() {
		w.arrived = now
		items, _ := message.ParseItems(w.m.Data) // the company has accepted them
		if slices.ContainsFunc(items, func(x message.Item) bool { return slots.IsRecord(x.Key) }) {
			w.decide() // a step of a move must not wait for a move
			return
		}
	}
	switch q := &s.queues[w.m.Company]; {
	case q.isExhausted(now):
		w.decide()
	case q.add(w):
		wait.Signal(s.wake)
	default:
		w.busy()
	}
}

func (q *queue) isExhausted(now time.Time) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return now.Before(q.exhausted)
}

// add reports whether there was space for w. A waiter that comes back keeps its position.
func (q *queue) add(w *waiter) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiters) >= maxWaiters || q.bytes+len(w.m.Data) > maxWaitingBytes {
		return false
	}
	at := len(q.waiters)
	for at > 0 && q.waiters[at-1].arrived.After(w.arrived) {
		at--
	}
	q.waiters, q.bytes = slices.Insert(q.waiters, at, w), q.bytes+len(w.m.Data)
	q.resetTimer()
	return true
}

// resetTimer needs q.mu.
func (q *queue) resetTimer() {
	if q.timer != nil {
		q.timer.Stop()
	}
	if len(q.waiters) > 0 {
		q.timer = time.AfterFunc(time.Until(q.waiters[0].arrived.Add(maxWait)), func() { q.take(func(*waiter) bool { return false }) })
	}
}

// take answers the waiters that have expired. It removes and returns those of the others that pick selects, oldest first.
func (q *queue) take(pick func(*waiter) bool) (picked []*waiter) {
	var expired []*waiter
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
		w.busy()
	}
	return picked
}

// retry proposes the oldest waiters again, up to about the given size of their requests.
func (s *Service) retry(q *queue, bytes int) {
	for _, w := range q.take(func(w *waiter) bool {
		fits := bytes > 0
		bytes -= len(w.m.Data)
		return fits
	}) {
		s.propose(w)
	}
}

// waiterSet is the waiters that a review works for.
type waiterSet map[*waiter]bool

// current returns the waiters, or nil if there are none.
func (q *queue) current() waiterSet {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiters) == 0 {
		return nil
	}
	all := waiterSet{}
	for _, w := range q.waiters {
		all[w] = true
	}
	return all
}

// demand returns, by table ID and slot, about how much the waiters would store.
func (all waiterSet) demand(d *message.Directory) map[string][]uint64 {
	demand := map[string][]uint64{}
	for w := range all {
		items, _ := message.ParseItems(w.m.Data)
		for _, x := range items {
			if !x.Changes() || x.Kind == message.DropKey || !slots.Placed(x.Key) {
				continue
			}
			id := hex.EncodeToString(x.Key[:message.TableID])
			if i := slices.IndexFunc(d.Tables, func(t message.Table) bool { return t.ID == id }); i >= 0 {
				if demand[id] == nil {
					demand[id] = make([]uint64, d.Tables[i].SlotCount())
				}
				demand[id][slots.LayoutOf(&d.Tables[i]).Slot(x.Key)] += company.StoredSize(x.Key, uint64(len(x.Data)))
			}
		}
	}
	return demand
}

// giveUp ends the wait of the changes for which a review, which began at the given time, has found no move. The result stays valid
// for as long as the review took, because the waiters of a slow one have expired, and are about to be sent again.
func (q *queue) giveUp(waiters waiterSet, began time.Time) {
	q.mu.Lock()
	q.exhausted = time.Now().Add(time.Since(began))
	q.mu.Unlock()
	for _, w := range q.take(func(w *waiter) bool { return waiters[w] }) {
		w.decide()
	}
}
