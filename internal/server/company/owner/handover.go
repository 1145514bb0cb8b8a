package owner

import (
	"context"
	"time"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Dragonboat ignores a leadership transfer to a follower that has committed entries left to apply, which is the normal state
// under load. The leader then drops all proposals for an election timeout. HandOver avoids that. It pauses writes until the
// successor has applied everything, and only then asks for the transfer:
//
//	successor catches up ─▶ flush ─▶ pause the write queue ─▶ entries in flight finish ─▶ successor applies the last one
//	                     ─▶ transfer ─▶ the new leader is known ─▶ resume: the queued requests are redirected to it

// handOverPoll is how often HandOver checks a condition while writes are paused.
const handOverPoll = 500 * time.Microsecond

// FlushFunc commits to the log any data that only a company's leader has in memory. It also keeps the leader from accepting more
// such data until release is called. release is never nil, even with an error.
type FlushFunc func(ctx context.Context, id message.CompanyID) (release func(), err error)

// HandOver transfers the leadership to another owner, and pauses writes for only a few round trips. It returns nil if this replica
// no longer leads. Writes are not paused at all if the successor does not respond, and never for longer than two election
// timeouts. cause is for the election history. flush runs before the pause.
func (r *Replica) HandOver(ctx context.Context, to message.Owner, cause string, flush FlushFunc) error {
	if r.Held() {
		return ErrHeld
	}
	if !r.handingOver.CompareAndSwap(false, true) {
		return message.Errorf(message.Busy, "company %s is already transferring its leadership", r.ID)
	}
	defer r.handingOver.Store(false)
	l := r.lead.Load()
	if !l.mine {
		return nil
	}

	// While writes continue, let the successor catch up, and commit the data that only this leader has.
	r.observed.ExpectTransfer(cause)
	if err := r.awaitApplied(ctx, to, cause); err != nil {
		return err
	}
	release, err := flush(ctx, r.ID)
	defer release()
	if err != nil {
		return err
	}

	// Pause the writes, and give the successor up to one election timeout to apply the last entry.
	r.writes.pause(true)
	defer r.writes.pause(false)
	election := r.host.ElectionTimeout()

	quiet, cancel := context.WithTimeout(ctx, election)
	defer cancel()
	if poll(quiet, r.writes.idle) { // the entries in flight have finished
		// The successor must learn the commit index now, because no further entry will carry it. So send any message about it
		// that has been deferred (notices.go).
		r.setDeferNotices(false)
		_ = r.awaitApplied(quiet, to, cause) // if this times out on a slow link, the transfer is still worth trying
	}
	if r.lead.Load() != l { // the leadership has already changed
		return nil
	}

	// Transfer the leadership, and keep the writes paused until the new leader is known.
	if err := r.Transfer(to.Replica); err != nil {
		return err
	}
	vote, cancel := context.WithTimeout(context.WithoutCancel(ctx), election) // a transfer cannot be called off
	defer cancel()
	poll(vote, func() bool { // r.lead gets a new value at each change, but the first may only say that there is no leader
		now := r.lead.Load()
		return now != l && now.known
	})
	if r.Leads() {
		return message.Errorf(message.Timeout, "node %s did not take over the leadership of company %s", to.Node, r.ID)
	}
	return nil
}

// awaitApplied waits until another owner has reached this owner's current applied index, and tells it the cause of the transfer.
func (r *Replica) awaitApplied(ctx context.Context, o message.Owner, cause string) error {
	return r.awaitIndex(ctx, o, r.machine.applied.Load(), cause)
}

// awaitIndex is awaitApplied for a given Raft index.
func (r *Replica) awaitIndex(ctx context.Context, o message.Owner, applied uint64, cause string) error {
	r.keepActive() // an idle group sends nothing, so wake it
	index := globalIndex(r.Generation, applied)
	for {
		m := message.New(message.APPLIED)
		m.Company = r.ID
		m.Value = o.Replica // the replica that must reply
		m.Index = index
		m.Text = cause

		var reached uint64
		done := make(chan error, 1)
		// forget cancels the request.
		forget := r.host.cfg.Ask(o.Node, m, func(a *message.Message, err error) {
			if err == nil {
				reached = a.Index
				err = a.Err()
			}
			done <- err
		})

		select {
		case err := <-done:
			if err != nil || reached >= index {
				return err
			}
			// The reply came early. An owner keeps only one pending query from each node, and one for `--acks all` has replaced
			// ours.
			wait.Sleep(ctx, handOverPoll)
		case <-time.After(max(queryResendInterval, r.host.ElectionTimeout())): // the request or its reply may be lost
			forget()
		case <-ctx.Done():
			forget()
			return message.Errorf(message.Timeout, "node %s has not caught up with company %s", o.Node, r.ID)
		}
	}
}

// poll reports whether the condition became true before ctx ended.
func poll(ctx context.Context, condition func() bool) bool {
	for !condition() {
		wait.Sleep(ctx, handOverPoll)
		if ctx.Err() != nil {
			return false
		}
	}
	return true
}
