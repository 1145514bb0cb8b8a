package owner

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/core/backoff"
	"dmalloc/internal/core/company"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A company stores the deadlines of its keys, but reads no clock, because all owners must compute the same state. This file
// supplies the leader's clock. The leader stamps entries with its time, and proposes REAP requests that remove overdue keys. A
// read that meets an overdue key waits until the key has been removed. docs/design/expiry.md has the design.
//
// machine.deadline is the earliest deadline of any key, or 0 if no key has one. Deadlines are in Unix milliseconds. Locks have none:
// the leader removes them when their timers have run out (locktimers.go).

const (
	// reapsAtOnce is how many REAP requests are in flight together, so that a slow disk or link still removes keys quickly.
	reapsAtOnce = 4
	// clockRecheck is the longest sleep before a deadline. Timers ignore steps of the wall clock, so this bounds how late a step
	// forward is noticed. Waking up sends nothing, and the company stays idle.
	clockRecheck = 5 * time.Second
	// maxDelayedReads is how many reads of a company may wait for removals. Further ones get Busy.
	maxDelayedReads = 4096
	// delayedReadTimeout is how long a read waits before it gets Busy, and the client sends it again.
	delayedReadTimeout = time.Second
)

// reapBackoff separates the leader's attempts while overdue keys cannot be removed.
var reapBackoff = backoff.Exponential{First: 2 * time.Millisecond, Max: 200 * time.Millisecond}

// expiry is the part of a replica that waits for deadlines.
type expiry struct {
	wake chan struct{} // capacity 1; wakes expiryLoop

	// noteDeadline sets these, and machine.mu guards them. They are nil in the directory.
	locks *lockTimers
	timed *company.Company // the state whose locks they time

	mu      sync.Mutex // guards the fields below
	delayed []delayedRead
	closed  bool
}

// delayedRead is a read that has met an overdue key. The leadership was already confirmed for it, so every later state of this
// replica is fresh enough.
type delayedRead struct {
	request
	leader *leadership
	// now is the time of the first attempt. Judging later attempts by it keeps a scan from starving while keys keep expiring.
	now   uint64
	since time.Time // when the read was first delayed
}

// WallClock returns the node's time in Unix milliseconds. The result is never 0, which means "no time", and never beyond the
// latest deadline that a company can store.
func (r *Replica) WallClock() uint64 {
	now := r.host.cfg.Now().UnixMilli()
	return uint64(min(max(now, 1), message.LastDeadline))
}

// stamp returns the time for an entry, or 0 if applying it cannot depend on the time. The time matters only to an entry that
// changes keys: a TTL is counted from it, and it decides whether a key that a request meets is overdue.
func (r *Replica) stamp(batch []request) uint64 {
	if slices.ContainsFunc(batch, request.changesKeys) {
		return r.WallClock()
	}
	return 0
}

// changesKeys reports whether the request may change keys, directly or as part of a transaction.
func (q request) changesKeys() bool {
	if q.m.Op == message.BATCH {
		return q.m.Value == uint64(message.CHANGE) // the kind of its elements
	}
	return q.m.Op == message.CHANGE || q.m.Op == message.PREPARE
}

// noteDeadline publishes the earliest deadline, and wakes expiryLoop if it has become earlier. If the state has been replaced, it
// starts the timers of its locks. The caller holds c.mu.
func (c *machine) noteDeadline() {
	h, ok := c.state.(*Heap)
	if !ok {
		return
	}

	if x := &c.expiry; x.timed != h.Company {
		x.timed = h.Company
		x.locks = newLockTimers(func() { wait.Signal(x.wake) })
		// A restore or a recovery has given each lock a new token. Nobody can renew or release it, so a margin would only block others.
		x.locks.fenced = h.renewed
		h.TimeLocks(x.locks)
		x.locks.fenced = false
		h.renewed = false
	}

	next := h.NextDeadline()
	old := c.deadline.Load()
	if next == old {
		return
	}
	c.deadline.Store(next)
	earlier := next != 0 && (old == 0 || next < old)
	if earlier {
		wait.Signal(c.expiry.wake)
	}
}

// readNow answers a read at the present time. If the read meets an overdue key, it returns nil and that time.
func (r *Replica) readNow(m *message.Message) (a *message.Message, now uint64) {
	c := r.machine
	err := r.View(func(state Machine) {
		if c.deadline.Load() == 0 && c.expiry.locks.none() { // nothing expires
			a = state.Read(m)
			return
		}

		now = r.WallClock()
		if m.Op == message.GATHER { // a GATHER skips overdue keys, so it never has to wait
			a = state.(*Heap).GatherAt(m, now)
		} else {
			a = state.(*Heap).ReadAt(m, now)
		}
	})
	if err != nil {
		return m.Answer(message.Retry, c.withdrawnText()), 0
	}
	return a, now
}

// answerRead sends the result of readNow, or delays the read if there is none.
func (r *Replica) answerRead(l *leadership, q request, a *message.Message, now uint64) {
	if a == nil {
		r.delay(delayedRead{request: q, leader: l, now: now, since: time.Now()})
		wait.Signal(r.machine.expiry.wake)
		return
	}
	a.Term = l.term
	q.reply(a)
}

// delay queues a read for retryReads, which expiryLoop calls after each removal. If the queue is full or closed, the read gets
// Busy.
func (r *Replica) delay(d delayedRead) {
	x := &r.machine.expiry
	x.mu.Lock()
	accepted := !x.closed && len(x.delayed) < maxDelayedReads
	if accepted {
		x.delayed = append(x.delayed, d)
	}
	x.mu.Unlock()

	if !accepted {
		d.reply(r.stillExpiring(d.m))
	}
}

// stillExpiring returns the Busy reply to a read that cannot wait any longer.
func (r *Replica) stillExpiring(m *message.Message) *message.Message {
	return m.Answer(message.Busy, fmt.Sprintf("company %s has not removed an expired key yet; try again", r.ID))
}

// takeDelayed empties the queue of delayed reads. If last is true, the queue accepts no more reads.
func (x *expiry) takeDelayed(last bool) []delayedRead {
	x.mu.Lock()
	defer x.mu.Unlock()
	all := x.delayed
	x.delayed = nil
	x.closed = last
	return all
}

// retryReads answers the delayed reads that need not wait any longer, and reports whether others remain.
func (r *Replica) retryReads() (remain bool) {
	all := r.machine.expiry.takeDelayed(false)
	if len(all) == 0 {
		return false
	}

	r.host.cfg.BatchReplies(func() {
		for _, d := range all {
			var a *message.Message
			if r.View(func(m Machine) { a = m.(*Heap).ReadAt(d.m, d.now) }) != nil {
				a = d.m.Answer(message.Retry, r.machine.withdrawnText())
			}

			l := r.lead.Load()
			switch {
			case a != nil:
				r.answerRead(d.leader, d.request, a, d.now)
			case !l.mine:
				d.reply(r.notLeader(d.m, l))
			case time.Since(d.since) > wait.Extend(r.host.ctx, delayedReadTimeout): // Extend adds time if the cluster is slow
				d.reply(r.stillExpiring(d.m))
			default:
				r.delay(d)
				remain = true
			}
		}
	})
	return remain
}

// AwaitExpiry waits until the keys that are overdue now have been removed. It is for code that reads the state without using
// Read.
func (r *Replica) AwaitExpiry(ctx context.Context) error {
	now := r.WallClock()
	for first := true; ; first = false {
		if r.machine.withdrawn() {
			return r.machine.errWithdrawn()
		}
		if next := r.machine.deadline.Load(); next == 0 || next > now {
			return nil
		}
		if first { // further signals would cut short the backoff of a removal that is blocked
			wait.Signal(r.machine.expiry.wake)
		}
		if !wait.Sleep(ctx, reapBackoff.First) {
			return r.stillExpiring(new(message.Message)).Err()
		}
	}
}

// untilExpiry returns the time until the next key or lock expires, but at most clockRecheck. It reports false if nothing expires.
func (r *Replica) untilExpiry() (until time.Duration, expires bool) {
	if r.View(func(Machine) { until, expires = r.machine.expiry.locks.untilNext() }) != nil {
		return clockRecheck, false
	}
	if !expires {
		until = clockRecheck
	}
	if next := r.machine.deadline.Load(); next != 0 {
		untilKeyMS := int64(next) - int64(r.WallClock())
		return min(until, time.Duration(untilKeyMS)*time.Millisecond, clockRecheck), true
	}
	return min(until, clockRecheck), expires
}

// expiryIsDue reports whether a key is overdue, or a lock's time is up.
func (r *Replica) expiryIsDue() bool {
	until, expires := r.untilExpiry()
	return expires && until <= 0
}

// restartLockTimers gives every lock its whole TTL again. A holder could not renew its lock while the company had no leader.
func (r *Replica) restartLockTimers() {
	r.machine.mu.Lock()
	defer r.machine.mu.Unlock()
	r.machine.expiry.locks.restart()
}

// reap proposes the removal of the keys and locks that have expired, and waits for the outcome. It returns how many were removed.
// blocked says that others are left, either because they cannot be removed yet or because they were too many.
func (r *Replica) reap() (removed uint64, blocked bool) {
	var reaps []*message.Message
	if r.View(func(m Machine) { reaps = m.(*Heap).Reaps(r.WallClock(), reapsAtOnce) }) != nil {
		return 0, false
	}

	replies := make(chan *message.Message, len(reaps))
	for _, m := range reaps {
		m.Company = r.ID
		r.enqueue(r.writes, m, func(a *message.Message) { replies <- a })
	}
	for range reaps {
		a := <-replies // a replica that stops answers all its requests
		if a.Status == message.Done {
			removed += a.Value // the number of keys that this REAP has removed
		}
	}
	return removed, r.expiryIsDue()
}

// expiryLoop removes expired keys and locks while this replica leads, until the replica stops. It has one timer, for the earliest.
func (r *Replica) expiryLoop() {
	x := &r.machine.expiry
	defer func() {
		for _, d := range x.takeDelayed(true) {
			d.reply(d.m.Answer(message.Retry, "the node is stopping"))
		}
	}()

	timer := time.NewTimer(clockRecheck)
	defer timer.Stop()
	retryDelay := reapBackoff.First
	var restartedFor *leadership
	for {
		timer.Stop()
		l := r.lead.Load()
		if l.mine && l != restartedFor {
			restartedFor = l
			r.restartLockTimers()
		}

		// Remove the overdue keys, and answer the reads that have waited for that.
		var removed uint64
		var blocked bool
		if l.mine && r.expiryIsDue() {
			removed, blocked = r.reap()
		}
		if r.retryReads() {
			blocked = true
		}

		// Set the timer. If keys were removed and others are still overdue, the second case makes it fire at once.
		until, expires := r.untilExpiry()
		switch {
		case blocked && removed == 0:
			// A prepared transaction or a write freeze blocks the removal, or the log accepts no entries. Retry with backoff.
			timer.Reset(retryDelay)
			retryDelay = reapBackoff.Next(retryDelay)
		case l.mine && expires:
			timer.Reset(until)
			retryDelay = reapBackoff.First
		default: // no timer is needed until a deadline or the leader changes
			retryDelay = reapBackoff.First
		}

		select {
		case <-timer.C:
		case <-x.wake:
		case <-l.over:
		case <-r.stopped:
			return
		}
	}
}
