package rpc

import (
	"context"
	"math/rand/v2"
	"time"

	"dmalloc/internal/client/rtt"
	"dmalloc/internal/core/backoff"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file has the retry rules: whether, where and when a request is sent again. The table summarizes the functions that follow it.
//
//	what happened                     sent again to    when                                        may it have been applied?
//
//	afterReply
//	  NotLeader, names the leader     that node        at once, up to maxRedirects times           no
//	  NotLeader otherwise             the next owner   at once                                     no
//	  Busy, because of an overload    the leader       after the backoff, when the throttle allows no
//	  Busy otherwise, Unavailable     the next owner   at once                                     no
//	  Unsupported by this node        the next owner   at once                                     no
//	  Fenced, for the node's lease    the next owner   at once                                     no
//	  Stale, not from the log         the next owner   after reading the directory                 no
//	  Leased                          the leader       after the backoff                           no
//	  Retry, for a blocked read       the next owner   unless resolveRead can finish it            no
//	  Retry otherwise                 the next owner   at once                                     yes
//	  any other reply                 (final)
//	afterFinalReply
//	  from another generation         the next owner   after reading the directory                 yes
//	afterFailure
//	  this client's queue is full     the next owner   at once                                     no
//	  the link failed                 the next owner   at once                                     unless no byte was sent
//	afterTimer
//	  no sign of life                 the next owner   after LivenessTimeout                           yes
//	  signs of life, but no reply     the same node    once probablyLost; the timeout doubles      yes
//	afterHolderReply, afterHolderAttempt
//	  the holder may have cached it   the holder       after the backoff, while the lease lasts    yes
//	  any other refusal or failure    the leader       at once                                     as above
//
// After the last owner, the next one is the first of a new round, which begins after the backoff (backoffDelay). An owner is skipped
// while a recent attempt to it is in flight (tooSoonToResend). The rounds go on until the context ends, or until isHopeless
// or declinesHold.
//
// Two rules keep the client from flooding a slow link. An attempt is not sent to the same node again while it or its reply may
// still be queued (transit.go). And a large request goes only to a node that is known to lead, so the others are first asked who
// does (findleader.go).
//
// Every attempt has the same sequence number, so the company applies at most one. Three kinds of retries are elsewhere. A request
// that the user has confined to one node follows askFixedNode, and a message about a node itself follows Client.Call. After a
// final refusal such as Elsewhere, OutOfMemory or Conflict, the caller may send a new request, with a new sequence number.

const (
	maxRedirects          = 3           // that are followed in a row
	maxAttemptsPerNode    = 4           // in flight; a further attempt replaces the oldest
	maxSlowAttempts       = 3           // that renew the caller's timeout
	maxRetransmitInterval = time.Second // between two attempts at a node that does not reply
)

// nextStep is what a request does after a reply from an owner. handleReply carries it out.
type nextStep uint8

const (
	thenFinish           nextStep = iota // the reply is final
	thenFinishRefused                    // the same, but the reply does not show that its node leads
	thenFollowRedirect                   // ask the node that the reply names
	thenAskNextOwner                     // continue the round
	thenRefreshDirectory                 // read the directory, and continue the round
	thenAwaitLeases                      // end the round: the leader is recalling the leases that are in the way
	thenSlowDown                         // end the round: the leader is overloaded
	thenResolveRead                      // ask for the outcome of the transactions that block a read
)

// afterReply returns the step that follows a reply from an owner. It changes nothing.
func (r *request) afterReply(reply *message.Message) nextStep {
	// A refusal that has a log index was decided by the replicated state, so every owner would repeat it. That makes Stale and
	// Unsupported final, which otherwise describe only the node that replied.
	fromLog := reply.Index != 0

	switch reply.Status {
	case message.NotLeader:
		if r.route.canFollow(reply.Final) {
			return thenFollowRedirect
		}
		return thenAskNextOwner

	case message.Busy:
		if reply.BusyReply().Overloaded {
			return thenSlowDown
		}
		return thenAskNextOwner

	case message.Unavailable:
		return thenAskNextOwner

	case message.Unsupported:
		// Another owner may support it. That is worth trying if the reply names a node, or comes from an owner of the directory.
		anotherMayServe := reply.Final != message.NoNode || (r.route.company == DirectoryCompany && !r.route.hasOnlyNode())
		if anotherMayServe && !fromLog {
			return thenAskNextOwner
		}
		return thenFinishRefused

	case message.Fenced:
		// If a write has no lease token, the node has executed it under a lease of its own, which had expired. Nothing was
		// changed, so the write can be retried.
		_, write, _ := accessedBytes(r.m)
		if write && r.m.Token == 0 {
			return thenAskNextOwner
		}
		return thenFinishRefused

	case message.Stale:
		if fromLog {
			return thenFinishRefused
		}
		return thenRefreshDirectory

	case message.Leased:
		if r.intent.forwarded { // the sender is a lease holder, which handles the conflict itself
			return thenFinishRefused
		}
		return thenAwaitLeases

	case message.Retry:
		isRead := r.m.Op == message.READ || r.m.Op == message.GET || r.m.Op == message.SCAN
		if isRead && len(reply.Data) > 0 { // the data lists prepared transactions
			return thenResolveRead
		}
		return thenAskNextOwner
	}
	return thenFinish
}

// afterFinalReply reports whether the request may end with a final reply. It may not if it is a step of a longer command, and the
// reply is from another generation of the company (MULTISTEP1). The round then continues with a fresh directory.
func (r *request) afterFinalReply(ctx context.Context, reply *message.Message) (accepted bool) {
	command := r.commandFence()
	if command == nil || command.Accept(r.route.company, reply.Term) {
		return true
	}
	r.outcome.record(endUnanswered) // the reply is discarded, so the change may have been applied
	r.client.Refresh(ctx)
	return false
}

// afterFailure handles the transport error that has ended an attempt at a node. The round then continues.
func (r *request) afterFailure(to message.NodeID, err error) {
	if MaybeSent(err) {
		r.outcome.record(endUnanswered)
	} else {
		r.outcome.record(endNotSent)
	}

	if message.CodeOf(err) == message.Busy { // this client's own queue is full; the node is not at fault
		r.outcome.lastErr = err
		r.outcome.noteRefusal(message.Busy, err.Error())
		return
	}
	r.noteSilence(to, err)
}

// nodeWait is the state of ask while it waits for one node. The request's timer runs for timeout, or for one half of it.
//
//	sent ──▶ silent for half of LivenessTimeout: probe the node (TEST)
//	     ──▶ a sign of life: keep waiting, and retransmit if the request or its reply was probably lost
//	     ──▶ silent for all of LivenessTimeout: try the next node, but still accept a reply from this one
type nodeWait struct {
	attempt   *attempt      // the newest one to the node
	since     time.Time     // only a later sign of life counts
	timeout   time.Duration // how long the node may be silent
	firstHalf bool          // the timer runs for the first half of timeout
}

// beginWait starts to wait for the node of an attempt, which is new or may still be queued. It returns how long the timer should
// run.
func (r *request) beginWait(w *nodeWait, t *attempt) time.Duration {
	w.attempt = t
	w.since = t.at
	w.timeout = r.client.LivenessTimeout(t.to)
	w.firstHalf = true
	if !t.silentAt.IsZero() { // the request returns to an earlier attempt
		w.since = time.Now()
	}
	if r.hasRevived(t) { // the link delivers in bursts, so tolerate longer pauses
		w.timeout = max(w.timeout, min(time.Since(t.at), maxRetransmitInterval))
	}
	return w.timeout / 2
}

// afterAlive extends the wait for a node that has confirmed that it has the request. It returns how long the timer should run.
func (r *request) afterAlive(w *nodeWait) time.Duration {
	w.firstHalf = false
	w.timeout = r.client.LivenessTimeout(w.attempt.to) + 3*r.client.Config.Attempt // the round trip, plus time for the node's work
	return w.timeout
}

// afterBarrier sends the copy that has waited for a barrier. It returns how long the timer should run.
func (r *request) afterBarrier(w *nodeWait) time.Duration {
	last := w.attempt
	if last.transit.justArrived() { // the barrier has only shown that much, so it counts as an ALIVE
		return r.afterAlive(w)
	}
	return r.beginWait(w, r.send(last.to, last.copyAsksAlive))
}

// lastSignOfLife returns when the node of an attempt was last heard, for any request. While the attempt may be queued, the
// progress of the link counts too, because a node that relays it is heard in place of its own.
func (r *request) lastSignOfLife(t *attempt) time.Time {
	heard := r.client.Config.Carrier.Heard(t.to)
	if moved := t.transit.moved(); moved.After(heard) {
		return moved
	}
	return heard
}

// hasRevived reports whether the node of an attempt was found silent, but has given a sign of life since.
func (r *request) hasRevived(t *attempt) bool {
	return !t.silentAt.IsZero() && r.lastSignOfLife(t).After(t.silentAt)
}

// afterTimer handles the expiry of the timer. It returns how long the timer should run next, or false if the node is silent and the
// round continues.
func (r *request) afterTimer(ctx context.Context, w *nodeWait) (_ time.Duration, keepWaiting bool) {
	to := w.attempt.to
	heard := r.lastSignOfLife(w.attempt)
	heardSince := heard.After(w.since)
	if w.attempt.alive && len(r.attempts.probes) == 0 { // the node takes long, so find out whether the cluster is slow
		r.probe(to)
	}

	switch {
	case w.firstHalf: // probe the node if nothing else will produce a sign of life, and wait for the second half
		w.firstHalf = false
		if !heardSince && !w.attempt.askedAlive {
			r.probe(to)
		}
		return w.timeout - w.timeout/2, true

	case heardSince && time.Since(heard) < w.timeout: // the node is alive, so wait longer
		r.route.clearSilent(to)
		r.outcome.forgetRefusals() // only a leader keeps a request this long
		if r.outcome.logged {      // a read may be a long poll, which waits on purpose
			r.notifyOfHold(ctx)
			r.askAboutHold()
		}
		next := min(2*w.timeout, max(maxRetransmitInterval, r.client.LivenessTimeout(to)))
		if w.attempt.transit.movedSince(w.since) {
			r.renewTimeout(ctx, w.attempt, next)
		}
		if r.probablyLost(w.attempt, w.timeout) && r.wanted(ctx) {
			w.attempt = r.sendUnlessQueued(to, true) // with a request for an ALIVE
		}
		w.since = heard
		w.timeout = next
		return w.timeout, true
	}

	// The node is silent. That, and no longer a lease, is now the reason for the delay.
	w.attempt.silentAt = time.Now()
	r.outcome.record(endUnanswered)
	r.outcome.leased = false
	r.noteSilence(to, ErrSilent)
	return 0, false
}

// renewTimeout keeps the caller's idle timeout, if it has one, from expiring while an attempt is on its way over a slow link.
// next is the time until the request looks again. Only a few attempts may do that, or a request that is refused again and again
// would last for as long as all its copies take.
func (r *request) renewTimeout(ctx context.Context, t *attempt, next time.Duration) {
	if !t.renews {
		if r.attempts.slowAttempts == maxSlowAttempts {
			return
		}
		r.attempts.slowAttempts++
		t.renews = true
	}
	wait.Renew(ctx, next)
}

// probablyLost reports whether the network has probably lost an attempt or its reply, given that the node is alive.
func (r *request) probablyLost(t *attempt, waited time.Duration) bool {
	if waited >= maxRetransmitInterval {
		return true
	}
	if t.alive { // the attempt has arrived
		return false
	}
	replyTimeout := r.client.latency.reply.Get(t.to).Timeout(r.client.LivenessTimeout(t.to), rtt.Max)
	return time.Since(t.at) >= replyTimeout
}

// tooSoonToResend reports whether the last attempt in flight to a node is too recent for another. The interval doubles each time.
func (r *request) tooSoonToResend(to message.NodeID) bool {
	n, _, last := r.attempts.inFlightTo(to)
	if n == 0 {
		return false
	}
	if last.transit.awaitsBarrier() { // nothing would be sent, so the only question is whether to wait for the node again
		return !r.hasRevived(last)
	}
	interval := min(r.client.LivenessTimeout(to)<<n, maxRetransmitInterval)
	return time.Since(last.at) < interval
}

// holderStep is what a request does after an attempt at a lease holder. holder.go carries it out.
type holderStep uint8

const (
	holderFinish       holderStep = iota // the reply is final
	holderInconclusive                   // the reply settles nothing, so afterHolderAttempt decides
	holderAskLeader                      // leave the holder, and ask the company
	holderAskAgain                       // ask the holder again after the backoff
	holderGiveUp                         // fail with an unknown outcome
)

// afterHolderReply returns the step that follows a reply from the holder of the lease l. It changes nothing.
func (r *request) afterHolderReply(l HeldLease, reply *message.Message) holderStep {
	switch reply.Status {
	case message.NotLeader, message.Stale, message.Fenced,
		message.Busy, message.Unavailable, message.Unsupported, message.Leased:
		// The holder's current session knows the writes that it has absorbed by their sequence numbers. So if a refusal comes
		// from the session of the lease, no attempt was absorbed. Any other refusal covers only this attempt.
		writeBack := r.m.Flags&message.WriteBack != 0
		otherAttempts := r.outcome.uncertain || r.attempts.anyInFlight()
		fromLeaseSession := reply.Value == l.Session // in a holder's refusal, Value is its current session
		if writeBack && otherAttempts && !fromLeaseSession {
			return holderInconclusive
		}
		return holderAskLeader

	case message.Retry:
		return holderInconclusive
	}
	return holderFinish
}

// afterHolderAttempt returns the step that follows an attempt which the holder of l has neither served nor conclusively refused.
//
// Only the holder knows the sequence number of an absorbed write. A retry at another node could apply it twice, even after the lease
// has expired, because the holder may have written it back. So once the holder may have the write, only its reply counts.
func (r *request) afterHolderAttempt(l HeldLease, maybeAbsorbed bool) holderStep {
	switch {
	case !maybeAbsorbed:
		return holderAskLeader
	case r.route.sessionChanged || !time.Now().Before(l.Until): // the holder has restarted, or the lease has expired
		return holderGiveUp
	}
	return holderAskAgain
}

// refreshesAfter reports whether the request reads the directory after a failed round, because the owners may have changed. It
// does so after the fourth round (they count from 0) and then after every eighth, unless the leader is known, and only waits
// for leases or is overloaded.
func (r *request) refreshesAfter(round int) bool {
	leaderIsKnown := r.outcome.leased || r.outcome.overloaded
	return round%8 == 3 && !leaderIsKnown
}

// roundBackoff is the wait after a failed round, before jitter is added.
var roundBackoff = backoff.Exponential{First: 5 * time.Millisecond, Max: 50 * time.Millisecond}

// refusedBytesPerSecond is the rate to which the copies of a request slow down while the leader refuses them as overloaded.
const refusedBytesPerSecond = 1 << 20

// backoffDelay returns how long to wait after a failed round: an exponential backoff with jitter, from 5-10 ms up to 50-100 ms.
// An overloaded leader has to receive a request in order to refuse it, so a large one waits longer.
func (r *request) backoffDelay(round int) time.Duration {
	pauses := roundBackoff
	if r.outcome.overloaded {
		pauses.Max = max(pauses.Max, time.Duration(len(r.m.Data))*time.Second/refusedBytesPerSecond)
		pauses.First = max(pauses.First, min(r.attempts.lastDuration, pauses.Max))
	}
	pause := pauses.Delay(round)
	jitterMS := rand.IntN(int(pause.Milliseconds()))
	return pause + time.Duration(jitterMS)*time.Millisecond
}

// tooLateToRetry reports whether a request that waits for leases should end instead of waiting for delay. The deadline would
// interrupt the next attempt, and so turn a definite refusal into an unknown outcome.
func (r *request) tooLateToRetry(ctx context.Context, delay time.Duration) bool {
	deadline, limited := ctx.Deadline()
	return limited && r.outcome.leased && time.Until(deadline) <= delay+2*r.attempts.lastDuration
}

// isHopeless reports whether the request should end before its deadline, because no further round can succeed.
func (r *request) isHopeless() bool {
	if replacesHolder(r.client, r.route.only) { // its only node has been removed
		return true
	}
	// Another cluster answers at the nodes' addresses. The client looks for ours in the background, by dialing the addresses
	// that the user gave (see seeker), so allow some time for that.
	return r.clusterReplaced() && time.Since(r.begin) > r.client.electionGrace()
}
