package lessor

import (
	"time"

	"dmalloc/client/snapshots"
	"dmalloc/internal/core/company"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// While a snapshot or restore keeps a company frozen, the company refuses changes (HOLD1). The leader keeps those requests in
// companyLeases.blocked, and submits them again when the freeze ends. Reads are not affected. There are two kinds of freezes:
//
//   - A snapshot's freeze has a deadline. It ends by itself, but only when a log entry is applied after that time. So the leader
//     retries one blocked request now and then, as a probe (takeUnblocked).
//   - A restore's freeze has none. Once it has lasted for longFreeze, requests are refused at once instead of being kept. If its
//     client disappears, the leader ends it (EndAbandonedFreeze).

const (
	freezeWaitTimeout   = 2 * time.Second // how long a request waits for a freeze; then its client retries
	freezeProbeInterval = 250 * time.Millisecond
	maxBlocked          = 1 << 14 // per company
)

// blockedByFreeze reports whether the reply a is the refusal of m by a frozen company. Such a refusal differs from other Busy
// replies in that it carries the freeze's token. Only changes (Logged) wait. A SNAP gets the same reply if another snapshot is in
// progress, but does not wait.
func blockedByFreeze(m, a *message.Message) bool {
	return a.Status == message.Busy && a.Token != 0 && m.Op.Logged() && m.Op != message.SNAP
}

// waitForFreeze makes a request wait until its company accepts changes again. a is the refusal that it has got.
func (s *Lessor) waitForFreeze(w *waiter, a *message.Message) {
	w.refusal = a
	w.deadline = s.now() + freezeWaitTimeout
	s.mu.Lock()
	t := s.stateOf(w.replica.ID)
	frozen := t.frozen
	full := len(t.blocked) >= maxBlocked
	longRestore := t.restore.long() // a restore has kept the company frozen for longFreeze or more
	if frozen && !full && !longRestore {
		t.blocked = append(t.blocked, w)
	}
	s.mu.Unlock()

	switch {
	case !frozen: // the freeze ended after the refusal
		s.retryAfterFreeze(w)
	case longRestore: // refuse at once and name the cause, which the client would not learn if its request timed out
		a.Text = "a snapshot restore has paused writes; nothing was changed; try again, or run `status`"
		w.reply(a)
	case full:
		w.reply(a)
	default:
		s.wakeUp()
	}
}

// retryAfterFreeze submits a request again that has waited for a freeze.
func (s *Lessor) retryAfterFreeze(w *waiter) {
	if late := s.host.RejectLate(w.request, w.arrived); late != nil { // the process has stalled meanwhile
		w.reply(late)
		return
	}
	s.Do(w.replica, w.request, w.reply)
}

// refreshFreeze reads from the local replica whether a company is frozen.
func (s *Lessor) refreshFreeze(id message.CompanyID) {
	var token uint64
	if r := s.host.Replica(id); r != nil {
		_ = service.View(r, func(c *company.Company) { token, _ = c.Frozen() }) // a withdrawn replica is as good as none
	}
	s.mu.Lock()
	t := s.stateOf(id)
	t.frozen = token != 0
	if token != t.restore.token { // that record is about another freeze
		t.restore = restoreFreeze{}
	}
	s.mu.Unlock()
	s.wakeUp()
}

// A restore's freeze has no deadline: it ends when the companies start a new generation. If the client that restores
// disappears, the leaders end the freeze. They first abort the restore in the directory, because a restore that completed
// later would discard the writes accepted in between.

const (
	longFreeze              = time.Second      // from then on, the status and refusals report the freeze
	abandonedAfter          = 3 * time.Second  // without a sign of life from the client, until the restore is aborted
	abandonedAfterIrregular = 30 * time.Second // the same for a client that sends no regular ones; its token has the bit SnapIrregular
	abortTimeout            = 5 * time.Second
)

// EndAbandonedFreeze aborts a restore that has frozen r's company for too long without a sign of life from its client. lastAwaited
// returns the time of the latest such sign. The node calls it periodically for each replica that it leads. It does not block.
func (s *Lessor) EndAbandonedFreeze(r *owner.Replica, lastAwaited func(token uint64) time.Time) {
	// left is the time until the freeze's deadline, and 0 if it has none.
	token, left := uint64(0), uint64(0)
	if err := service.View(r, func(c *company.Company) { token, left = c.Frozen() }); err != nil {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	h := &s.stateOf(r.ID).restore
	if token == 0 || left > 0 { // not frozen, or the freeze has a deadline and so does not belong to a restore
		*h = restoreFreeze{}
		return
	}
	if h.token != token { // a new freeze, so start to time it
		*h = restoreFreeze{generation: r.Generation, token: token, since: time.Now(), tried: time.Now()}
	}

	// Wait until neither an attempt to abort nor a sign of life is more recent than limit.
	limit := wait.Extend(s.host.Context(), abandonedAfter) // longer in a slow cluster
	if token&message.SnapIrregular != 0 {
		limit = abandonedAfterIrregular
	}
	if time.Since(h.tried) < limit || time.Since(lastAwaited(token)) < limit {
		return
	}

	h.tried = time.Now() // if the abort fails, try again after the same time
	s.host.Go(func() {
		ctx, cancel := wait.Within(s.host.Context(), abortTimeout)
		defer cancel()
		if err := snapshots.AbortRestore(ctx, s.host.Heap().SnapshotClient, r.ID, r.Generation, token); err != nil {
			s.host.Log().Warn("cannot abort an abandoned restore", "company", r.ID, "error", err)
		}
	})
}

// restoreFreeze records when this node first saw a freeze without a deadline, and when it last tried to end it.
type restoreFreeze struct {
	generation, token uint64    // the company's generation, and the freeze's token, which is 0 if there is no freeze
	since, tried      time.Time // tried starts equal to since
}

// long reports whether the freeze has lasted for longFreeze.
func (h restoreFreeze) long() bool { return h.token != 0 && time.Since(h.since) >= longFreeze }

// Paused reports whether this node leads a company that a restore has frozen for more than a moment.
func (s *Lessor) Paused(id message.CompanyID) bool {
	r := s.host.Replica(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.companies[id]
	if t == nil || !t.restore.long() {
		return false
	}
	return r != nil && r.Leads() && r.Generation == t.restore.generation
}

// takeUnblocked removes requests from t.blocked, and returns those to submit again, those to refuse, and the time until the next
// check. A freeze whose deadline has passed ends only with the next log entry, so one request is retried periodically as a probe.
// The caller holds Lessor.mu.
func (t *companyLeases) takeUnblocked(now time.Duration, leads bool) (again, refused []*waiter, wait time.Duration) {
	wait = idleInterval
	if len(t.blocked) == 0 {
		return nil, nil, wait
	}
	if !t.frozen || t.restore.long() { // in a long restore, the retry gets waitForFreeze's immediate refusal
		again = t.blocked
		t.blocked = nil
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

	if len(keep) > 0 && now-t.lastProbe >= freezeProbeInterval {
		t.lastProbe = now
		again = keep[:1:1]
		t.blocked = keep[1:]
	}
	return again, refused, freezeProbeInterval
}
