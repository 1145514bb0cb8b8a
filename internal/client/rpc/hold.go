package rpc

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/command/hold"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// This file finds out whether a request waits because of the injected fault `raft hold`; package hold has the rules. Every node
// knows which company is held, and says so in its reply to TEST. That needs neither the launcher nor any privilege.

const (
	holdSuspectAfter  = 200 * time.Millisecond // how long a request waits before it asks about a hold
	holdQueryInterval = 100 * time.Millisecond // between two such questions of all the requests of a client
	holdRefusalGrace  = time.Second            // how long an impatient request retries a held leader that refuses it
)

// holdWatch is what the nodes have told a client about a hold. It is safe for concurrent use.
type holdWatch struct {
	notified atomic.Bool // a request that still waits has told the user of the hold

	mu        sync.Mutex // guards the fields below
	lastQuery time.Time
	asOf      time.Time         // when the question was sent to which reply is the answer
	reply     message.PingReply // the newest
}

// claimQuery reports whether it is time for another question, which the caller must then send.
func (w *holdWatch) claimQuery(now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if now.Sub(w.lastQuery) < holdQueryInterval {
		return false
	}
	w.lastQuery = now
	return true
}

// learn records the reply to a TEST that was sent at the given time.
func (w *holdWatch) learn(sent time.Time, reply *message.Message) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !sent.Before(w.asOf) {
		w.asOf = sent
		w.reply = reply.PingReply()
	}
}

// heldSince returns the held company, if the newest answer is from after t and names one.
func (w *holdWatch) heldSince(t time.Time) (_ message.CompanyID, held bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.reply.Held, w.reply.Holding && !w.asOf.Before(t)
}

// askAboutHold asks an owner whether a company is held, if the request has waited for long enough. It does not wait for the answer.
func (r *request) askAboutHold() {
	now := time.Now()
	if now.Sub(r.begin) < holdSuspectAfter {
		return
	}
	to := r.lastHeardOwner()
	watch := &r.client.holds // the callback must not use r, which may have been reused by then
	if to == message.NoNode || !watch.claimQuery(now) {
		return
	}

	m := message.New(message.TEST)
	m.Target = to
	m.Final = to
	sink := transport.Funcs(nil, func(reply *message.Message, err error) {
		if err == nil {
			watch.learn(now, reply)
		}
	})
	r.forgetHoldQuery()
	r.holdQuery = r.client.Config.Carrier.Ask(to, m, sink, 0)
}

// forgetHoldQuery abandons the request's last question, so that it has at most one in flight.
func (r *request) forgetHoldQuery() {
	if r.holdQuery != 0 {
		r.client.Config.Carrier.Forget(r.holdQuery)
	}
}

// lastHeardOwner returns the candidate that has answered most recently, or NoNode if none has since the request began.
func (r *request) lastHeardOwner() message.NodeID {
	owner, latest := message.NoNode, r.begin
	for _, n := range r.route.candidates(r.client.Directory()) {
		if heard := r.client.Config.Carrier.Heard(n); !heard.Before(latest) {
			owner, latest = n, heard
		}
	}
	return owner
}

// blockingHold is a hold that keeps a request waiting.
type blockingHold struct {
	company  message.CompanyID
	obstacle hold.Obstacle
}

// findHold returns the hold for which the request waits, if the client knows of one.
func (r *request) findHold() (_ blockingHold, found bool) {
	company, held := r.client.holds.heldSince(r.begin)
	switch {
	case !held:
		return blockingHold{}, false
	case company != r.route.company:
		return blockingHold{company, hold.Suspected}, r.mayBeApplied() && hold.MayNeed(r.m, company)
	case r.outcome.blocked.code == message.NotLeader && !r.liveNodeHasRequest():
		return blockingHold{company, hold.NoLeader}, true
	}
	return blockingHold{company, hold.NeedsSteps}, true
}

// liveNodeHasRequest reports whether a node that still answers has taken an attempt, and not replied to it. Between two retransmissions
// such a node counts as silent, and the redirects of the others as refusals, so that a held leader looks like a lost one.
func (r *request) liveNodeHasRequest() bool {
	return slices.ContainsFunc(r.attempts.inFlight, func(t *attempt) bool {
		heard := r.client.Config.Carrier.Heard(t.to)
		return heard.After(t.at) && time.Since(heard) < 3*maxRetransmitInterval
	})
}

// declinesHold reports whether the request should end now, because a held company refuses it and its caller does not want to
// wait for the user's steps.
func (r *request) declinesHold(ctx context.Context) bool {
	b, found := r.findHold()
	if !found || r.waitsForSteps(ctx) {
		return false
	}
	if b.obstacle == hold.NoLeader {
		return true
	}

	// The leader may serve the request without any step. The followers' redirects only show that it is slow, and it may refuse a
	// read once because it could not confirm its leadership in time.
	blocked := r.outcome.blocked.code
	refusedByLeader := blocked != message.Done && blocked != message.Timeout && blocked != message.NotLeader
	return refusedByLeader && !r.outcome.leased && time.Since(r.begin) > holdRefusalGrace
}

// waitsForSteps reports whether the request keeps trying a company that it knows to be held (HOLD2, HOLD3).
func (r *request) waitsForSteps(ctx context.Context) bool {
	stepsMayDecide := r.outcome.logged && r.mayBeApplied()
	return stepsMayDecide || !hold.IsImpatient(ctx)
}

// notifyOfHold tells the user that the request waits for a held company. Of the requests that wait at the same time, only one does
// so. It reports whether there is such a hold.
func (r *request) notifyOfHold(ctx context.Context) bool {
	b, found := r.findHold()
	if !found {
		return false
	}
	if r.waitsForSteps(ctx) && r.client.holds.notified.CompareAndSwap(false, true) {
		r.holdNotified = true
		r.client.Notify("waiting, because " + hold.Explain(b.company, b.obstacle, ""))
	}
	return true
}

// explainHold rewords the error of a request that has given up, if a hold is why it did not finish. It keeps the code (HOLD1). state
// says what has become of the request.
func (r *request) explainHold(err error, state string) error {
	b, found := r.findHold()
	if !found {
		return err
	}
	lacksNodes := 2*len(r.route.silent) >= len(r.route.candidates(r.client.Directory()))
	if lacksNodes && !r.liveNodeHasRequest() { // no steps would help
		return err
	}

	code := message.CodeOf(err)
	r.intent.listing.NoteHold(b.company, b.obstacle)
	if r.mayBeApplied() {
		return message.Errorf(code, "%s", hold.Explain(b.company, b.obstacle, state))
	}
	return hold.Refuse(code, b.company, b.obstacle, state)
}
