package lessor

import (
	"context"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/server/owner"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// What would change a company that is held for a snapshot waits here, with its leader, until the hold ends: HOLD1. Those who read
// notice nothing.

const (
	holdWaitTimeout   = 2 * time.Second // for which a request waits here; its client asks again
	holdProbeInterval = 250 * time.Millisecond
	maxBlocked        = 1 << 14 // requests of a company that wait
)

// blockedByHold says whether an answer is that the company is held.
func blockedByHold(m, a *message.Message) bool {
	return a.Status == message.Busy && a.Token != 0 && m.Op.Logged() && m.Op != message.SNAP
}

// waitForHold lets a request wait until its company may change again.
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
	case !held: // the hold has ended since the answer
		s.retryAfterHold(w)
	case full:
		w.reply(a)
	default:
		s.wakeUp()
	}
}

// retryAfterHold proposes again what has waited for a hold to end.
func (s *Lessor) retryAfterHold(w *waiter) {
	if late := s.host.RejectLate(w.request, w.arrived); late != nil {
		w.reply(late)
		return
	}
	s.Do(w.replica, w.request, w.reply)
}

// refreshHold takes in whether a company is held.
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

// A hold without an end is of a restore, and ends when the companies begin anew. Where they don't, because who restored is gone, it
// is given up by the companies' leaders. They first have the directory see to it that this restore will not be done: what is
// written afterwards would be lost with it.

const (
	abandonedAfter = 30 * time.Second
	abortTimeout   = 5 * time.Second
)

// EndAbandonedHold ends the hold of a company that is led here if it has lasted for too long.
func (s *Lessor) EndAbandonedHold(r *owner.Replica) {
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
	if time.Since(h.since) < abandonedAfter {
		return
	}
	s.holds[r.ID] = restoreHold{token, time.Now()} // and again after as long, if this fails
	s.host.Go(func() {
		ctx, cancel := context.WithTimeout(s.host.Context(), abortTimeout)
		defer cancel()
		if err := s.host.Heap().Void(ctx, r.ID, r.Generation, token); err != nil {
			s.host.Log().Warn("end a hold that nobody has ended", "company", r.ID, "error", err)
		}
	})
}

// restoreHold is a hold without an end, and since when this node knows it.
type restoreHold struct {
	token uint64
	since time.Time
}

// takeUnblocked takes out who need not wait any more, and says when to look again. A hold that has outlived its time ends with the next
// entry, so one request goes on to see to that. s.mu is held.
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
