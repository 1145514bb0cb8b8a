package rpc

import (
	"context"
	"encoding/json"
	"strings"

	"dmalloc/message"
)

// outcome is what a request knows while it has no final reply: whether it may have been applied, and what has held it up.
//
//	OUTCOME1  Only record sets uncertain, and nothing clears it. A refusal speaks for one attempt, never for the earlier ones.
//	OUTCOME2  When a request gives up or leaves a lease holder, its attempts in flight count as unanswered, because they may
//	          still be applied.
//
// The caller relies on this. If a change cannot have been applied, its error says that nothing was changed, and an allocation may
// move to another company. Otherwise it may be retried only in the same company, under the same sequence number (see Client.Again).
type outcome struct {
	logged    bool             // the request changes something, and so goes through the company's log
	uncertain bool             // an attempt may have been applied. Attempts in flight add to that: see request.mayBeApplied.
	lagging   []message.NodeID // the change is committed, but these owners lacked it at the leader's last reply

	// What has held the request up. giveUp makes its error from these.
	lastErr        error           // of the last attempt that failed, or was refused with an error to show
	lastRefusal    message.Code    // the code of the last refusal that led to a retry
	declined       refusalReason   // the most informative refusal of the current round; endRound moves it to blocked
	blocked        refusalReason   // the same for the last complete round; cleared when an owner is working on the request
	overloaded     bool            // the leader has said so in the last round, or the time ran out in the throttle
	leased         bool            // the last reply was Leased
	blockingLeases []message.Lease // the leases that this reply listed
}

// attemptEnd says how an attempt has ended without a final reply.
type attemptEnd uint8

const (
	// endNotSent means that the transport failed before any byte left this process.
	endNotSent attemptEnd = iota
	// endRefused means that the node did not accept the attempt.
	endRefused
	// endUnanswered means that there is no reply to rely on. The node was silent, the link failed, the request stopped waiting, or
	// the reply came from another generation of the company than the caller's command depends on.
	endUnanswered
	// endUnfinished means that the node accepted the attempt but could not finish it, and replied with Retry. It also stands for the
	// earlier attempts of a request that is resumed with an unknown outcome.
	endUnfinished
)

// record decides whether an attempt that has ended without a final reply may have been applied.
func (o *outcome) record(end attemptEnd) {
	switch end {
	case endNotSent, endRefused: // it had no effect
	case endUnanswered:
		o.uncertain = o.uncertain || o.logged
	case endUnfinished: // even if it is not logged: a SYNC, for example, may have written back some of the bytes
		o.uncertain = true
	}
}

// mayBeApplied reports whether an attempt may have been applied, or may still be.
func (r *request) mayBeApplied() bool {
	return r.outcome.uncertain || (r.outcome.logged && r.attempts.anyInFlight())
}

// stopWaiting records that the request will not see the replies to its attempts in flight (OUTCOME2).
func (r *request) stopWaiting() {
	if r.attempts.anyInFlight() {
		r.outcome.record(endUnanswered)
	}
}

// result is how a request ended: with a final reply m, which may be a refusal, or with an error.
type result struct {
	m            *message.Message
	err          error
	mayBeApplied bool // after an error, the outcome is unknown. With a reply, its status tells.
	outdated     bool // a restore has invalidated the request's plan
}

func (r result) answer() (*message.Message, error) { return r.m, r.err }

// inDoubt reports whether the request has failed with an unknown outcome.
func (r result) inDoubt() bool { return r.err != nil && r.mayBeApplied }

// answered ends a request with a node's final reply.
func answered(reply *message.Message) result { return result{m: reply, mayBeApplied: true} }

// unanswered ends a request that has no final reply.
func (r *request) unanswered(ctx context.Context) result {
	r.stopWaiting()
	err := r.giveUp(ctx)
	return result{err: err, mayBeApplied: r.outcome.uncertain}
}

// refusalReason is why an owner did not serve a request. The zero value means that there was no refusal.
type refusalReason struct {
	code message.Code
	text string
}

// noteRefusal records a refusal after which the request is retried. A redirect never replaces the reason that the leader gave.
func (o *outcome) noteRefusal(code message.Code, text string) {
	o.lastRefusal = code
	hasReason := o.declined.code != message.Done // Done is the zero value
	if code == message.NotLeader && hasReason {
		return
	}
	text, _, _ = strings.Cut(text, "; ") // the rest is the outcome of one attempt, and advice for the client
	o.declined = refusalReason{code, text}
}

// noteBlockingLeases records a Leased reply, after which the request is retried.
func (o *outcome) noteBlockingLeases(reply *message.Message) {
	o.lastRefusal = reply.Status
	o.lastErr = reply.Err()
	o.blockingLeases = DecodeLeases(reply.Data)
}

// noteLagging records the lagging owners, if a Retry reply lists any. See lagging.go.
func (o *outcome) noteLagging(reply *message.Message) {
	if reply.Index == 0 { // the change has no log index, so it is not committed
		return
	}
	var nodes []message.NodeID
	err := json.Unmarshal(reply.Data, &nodes)
	if err == nil && len(nodes) > 0 {
		o.lagging = nodes
	}
}

// forgetRefusals is called when a node is working on the request, so that the earlier refusals no longer explain the delay.
func (o *outcome) forgetRefusals() {
	o.declined = refusalReason{}
	o.blocked = refusalReason{}
}

// endRound records that all owners were asked and none served the request.
func (o *outcome) endRound() {
	if o.declined.code != message.Done {
		o.blocked = o.declined
		o.declined = refusalReason{}
	}
}
