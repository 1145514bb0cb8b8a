package lessor

import (
	"context"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// A hold is a write barrier: while a snapshot or restore holds a company, the company refuses changes (HOLD1). The leader
// keeps those requests until the hold ends. Reads are not affected.

const (
	holdWaitTimeout   = 2 * time.Second // how long a request waits for a hold; then its client retries
	holdProbeInterval = 250 * time.Millisecond
	maxBlocked        = 1 << 14 // per company
)

// blockedByHold reports whether a is the refusal of m by a held company.
func blockedByHold(m, a *message.Message) bool {
	return a.Status == message.Busy && a.Token != 0 && m.Op.Logged() && m.Op != message.SNAP
}

// waitForHold makes a request wait until its company accepts changes again.
func (s *Lessor) waitForHold(w *waiter, a *message.Message) {
	w.refusal, w.deadline = a, s.now()+holdWaitTimeout
	s.mu.Lock()
	t := s.stateOf(w.replica.ID)
	held, full := t.held, len(t.blocked) >= maxBlocked
	if held && !full {
		t.blocked = append(t.blocked, w)
	}
	s.mu.Unlock()
	switch {
	case !held: // the hold ended after the refusal
		s.retryAfterHold(w)
	case full:
		w.reply(a)
	default:
		s.wakeUp()
	}
}

// retryAfterHold submits a request again that has waited for a hold.
func (s *Lessor) retryAfterHold(w *waiter) {
	if late := s.host.RejectLate(w.request, w.arrived); late != nil {
		w.reply(late)
		return
	}
	s.Do(w.replica, w.request, w.reply)
}

// refreshHold reads from the local replica whether a company is held.
func (s *Lessor) refreshHold(id message.CompanyID) {
	held := false
	if r := s.host.Replica(id); r != nil {
		service.View(r, func(c *company.Company) {
			token, _ := c.Held()
			held = token != 0
		})
	}
	s.mu.Lock()
	s.stateOf(id).held = held
	s.mu.Unlock()
	s.wakeUp()
}

// A restore's hold has no deadline: it ends when the companies start a new generation. If the client that restores
// disappears, the leaders end the hold. They first abort the restore in the directory, because a restore that completed
// later would discard the writes accepted in between.

const (
	abandonedAfter = 30 * time.Second
	abortTimeout   = 5 * time.Second
)

// EndAbandonedHold aborts a restore that has held r's company for 30 seconds without a sign of its client, whose
// last one lastAwaited returns. The node calls it periodically, from one goroutine, for each replica that it leads. It does not block.
func (s *Lessor) EndAbandonedHold(r *owner.Replica, lastAwaited func(token uint64) time.Time) {
	token, left := uint64(0), uint64(0)
	if r.ID != 0 {
		service.View(r, func(c *company.Company) { token, left = c.Held() })
	}
	if token == 0 || left > 0 {
		delete(s.holds, r.ID)
		return
	}
	h, known := s.holds[r.ID]
	if !known || h.token != token {
		h = restoreHold{token, time.Now()}
		s.holds[r.ID] = h
	}
	if time.Since(h.since) < abandonedAfter || time.Since(lastAwaited(token)) < abandonedAfter {
		return
	}
	s.holds[r.ID] = restoreHold{token, time.Now()} // if the abort fails, try again after the same time
	s.host.Go(func() {
		ctx, cancel := context.WithTimeout(s.host.Context(), abortTimeout)
		defer cancel()
		if err := s.host.Heap().AbortRestore(ctx, r.ID, r.Generation, token); err != nil {
			s.host.Log().Warn("cannot abort an abandoned restore", "company", r.ID, "error", err)
		}
	})
}

// restoreHold records when this node first saw a hold without a deadline.
type restoreHold struct {
	token uint64
	since time.Time
}

// takeUnblocked removes the blocked requests to retry and those to refuse, and returns the time until the next check. An
// expired hold ends only with the next log entry, so one request is retried periodically as a probe. The caller holds
// Lessor.mu.
func (t *companyLeases) takeUnblocked(now time.Duration, leads bool) (again, refused []*waiter, wait time.Duration) {
	wait = idleInterval
	if len(t.blocked) == 0 {
		return nil, nil, wait
	}
	if !t.held {
		again, t.blocked = t.blocked, nil
		return again, nil, wait
	}
	keep := t.blocked[:0]
	for _, w := range t.blocked {
		if !leads || now >= w.deadline {
			refused = append(refused, w)
		} else {
			keep = append(keep, w)
		}
	}
	clear(t.blocked[len(keep):])
	t.blocked = keep
	if len(keep) > 0 && now-t.lastProbe >= holdProbeInterval {
		t.lastProbe, again, t.blocked = now, keep[:1:1], keep[1:]
	}
	return again, refused, holdProbeInterval
}
