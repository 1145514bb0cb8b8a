package rpc

import (
	"context"
	"fmt"
	"sync"
	"time"

	"dmalloc/internal/core/company/evicted"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// request is the state of one message to a company, across all its attempts. It runs in rounds: each round tries the cached leader
// and then the other owners, following redirects, and a backoff separates the rounds. retry.go has the rules.
//
// A request belongs to the goroutine that created it, and needs no lock. Only the channel attempts.events is shared: the carrier
// posts the result of each attempt there, with the attempt's tag.
//
// A request is reused if all its attempts have ended and none asked for an ALIVE, because the carrier then has nothing more to
// post. If it posts anyway, the tag matches no attempt of the next use, and the event is ignored. A read or write that the leader
// answers immediately therefore allocates only the reply.
type request struct {
	client *Client
	m      *message.Message
	begin  time.Time

	intent   intent     // what the caller asked for (intent.go)
	route    route      // where the next attempt goes (route.go)
	attempts attemptSet // the attempts in flight (attempt.go)
	outcome  outcome    // what is known about the outcome (outcome.go)
	turn     *turn      // its place in a throttle (throttle.go) during a round; nil unless the company is overloaded

	timed     bool               // it must be applied at most once, so every attempt states the request's age
	planned   *message.Directory // the directory that request.fence last checked it against; nil if a restore cannot affect it
	endedTxns []message.Txn      // prepared transactions that blocked a read, and had ended at their home companies
	notified  bool               // the user was told that the request is waiting
	gaveUp    bool               // it has ended without a reply, so the next slow request need not repeat that notice

	holdQuery    uint64 // the carrier's ID of its last question about a hold (hold.go), or 0
	holdNotified bool   // the user was told that it waits for a held company
}

// newRequestPool returns the pool that a Client shares with those derived from it. It is not global, because a channel or a timer
// that is made under testing/synctest cannot be used by another test.
func newRequestPool() *sync.Pool {
	return &sync.Pool{New: func() any {
		return &request{attempts: attemptSet{events: make(eventQueue, maxQueuedEvents)}}
	}}
}

// request returns a request for m from the pool. The caller runs it with ctx or a context derived from it, and must close it.
func (cl *Client) request(ctx context.Context, company message.CompanyID, m *message.Message) *request {
	r := cl.requests.Get().(*request)
	r.client = cl
	r.m = m
	r.begin = time.Now()
	r.intent.read(ctx, cl)
	r.route.init(company, &cl.Leaders)
	r.attempts.inFlight = r.attempts.inFlightBuf[:0]
	r.outcome.logged = m.Op.Logged()
	// A company stores replies for deduplication, but may evict them. The request's age lets it refuse a retry whose first reply it
	// may have evicted, instead of applying the request again.
	// UPGRADE is idempotent, and must reach nodes whose cluster has a format that refuses an age.
	r.timed = evicted.AtMostOnce(m.Op) && m.Op != message.UPGRADE

	m.Company = company
	if r.timed && cl.parent != nil { // the caller may have made earlier attempts under the same idempotency key
		m.Attempt = cl.repetition.At(r.begin)
	}
	if m.Op == message.GATHER && cl.Config.Confirm { // a batch of reads; readPiece sets the flag of a single READ
		m.Flags |= message.Confirm
	}
	if r.intent.trace != nil {
		m.Flags |= message.Traced
	}
	return r
}

// close abandons the attempts in flight, and returns the request to the pool if that is safe. r must not be used afterwards.
func (r *request) close() {
	cl, s := r.client, &r.attempts
	if r.notified && !r.gaveUp { // the wait that the user was told of is over, so a later one may be reported again
		cl.waitNotified.Store(false)
	}
	if r.holdNotified {
		cl.holds.notified.Store(false)
	}

	for _, t := range s.inFlight {
		cl.Config.Carrier.Forget(t.id)
		t.transit.dropBarrier()
	}
	for _, q := range s.questions {
		cl.Config.Carrier.Forget(q.id)
	}
	for _, id := range s.probes {
		cl.Config.Carrier.Forget(id)
	}
	r.forgetHoldQuery()

	if s.settled() { // the carrier has nothing more to post
		// Clear everything but what the next use needs.
		events := s.events
		lastTag := s.lastTag
		timer := s.timer
		*r = request{}
		s.events = events
		s.lastTag = lastTag
		s.timer = timer
		cl.requests.Put(r)
	}
}

// run asks the company in rounds, until the request has a final reply or gives up.
func (r *request) run(ctx context.Context) result {
	if err := r.intent.scopeErr; err != nil { // SCOPE1: methods that take part in a scope remove it first
		return result{err: err}
	}
	if refusal := r.client.refuseOversized(r.m); refusal != nil {
		return result{m: refusal}
	}
	r.client.identifyUser(ctx, r.m)
	ctx, cancel := wait.Step(ctx) // applies the caller's timeout for a single request, if there is one
	defer cancel()

	for round := 0; ; round++ {
		// Three things can end the request before a round: a restore, the user's choice of one node, and a listing's knowledge
		// that the company is down.
		if err := r.fence(); err != nil {
			return r.fenced(err)
		}
		if end, over := r.runConfined(ctx); over {
			return end
		}
		if err := r.knownOutage(); err != nil {
			return result{err: err}
		}

		if end, over := r.runRound(ctx); over {
			return end
		}
		r.outcome.endRound()
		if r.declinesHold(ctx) {
			return r.unanswered(ctx)
		}
		r.askAboutHold()
		r.suspectOutage(ctx) // in a listing, find out in the background which companies are down

		reply, outOfTime := r.backoff(ctx, round)
		if reply != nil {
			return answered(reply)
		}
		if outOfTime || r.isHopeless() {
			return r.unanswered(ctx)
		}
	}
}

// runConfined sends a request that the user has confined to one node. It reports whether it was such a request, and has ended.
func (r *request) runConfined(ctx context.Context) (end result, over bool) {
	earlierInDoubt := r.outcome.uncertain
	n, err := r.intent.confinement.OnlyNode(r.m)
	if err != nil {
		return result{err: err, mayBeApplied: earlierInDoubt}, true
	}
	if n == message.NoNode {
		return result{}, false
	}

	reply, sent, err := r.client.askFixedNode(ctx, n, r.m, earlierInDoubt)
	return result{m: reply, err: err, mayBeApplied: earlierInDoubt || sent}, true
}

// runRound waits for the request's turn and runs one round. It reports whether the request has ended.
func (r *request) runRound(ctx context.Context) (end result, over bool) {
	end, over = r.awaitTurn(ctx)
	if !over {
		r.outcome.overloaded = false
		end, over = r.askOwners(ctx)
	}
	r.endTurn(end.m)
	return end, over
}

// askOwners is a round, and reports whether the request has ended. A reply that says Leased or overloaded ends the round early: it
// comes from the leader, so the others need not be asked.
func (r *request) askOwners(ctx context.Context) (end result, over bool) {
	leader, known := r.route.cachedLeader()
	if known { // the common case, which avoids building the list of candidates
		if end, over := r.try(ctx, leader); over {
			return end, true
		}
	}

	for _, to := range r.route.candidates(r.client.Directory()) {
		if r.outcome.overloaded {
			break
		}
		alreadyAsked := known && to == leader
		if !alreadyAsked {
			if end, over := r.try(ctx, to); over {
				return end, true
			}
		}
		if r.outcome.leased {
			break
		}
	}
	return result{}, false
}

// try asks one node and follows its redirects. It reports whether the request has ended.
func (r *request) try(ctx context.Context, to message.NodeID) (end result, over bool) {
	reply, redirect := r.ask(ctx, to)
	for range maxRedirects {
		redirected := reply == nil && redirect != message.NoNode && redirect != to
		if !redirected {
			break
		}
		to = redirect
		reply, redirect = r.ask(ctx, to)
	}

	switch {
	case reply != nil:
		return answered(reply), true
	case ctx.Err() != nil:
		return r.unanswered(ctx), true
	}
	return result{}, false
}

// backoff waits after a round in which no owner served the request. It returns a final reply that arrives meanwhile, and whether
// there is no time for another round. A late redirect ends the wait early.
func (r *request) backoff(ctx context.Context, round int) (_ *message.Message, outOfTime bool) {
	if t := r.attempts.moving(); t != nil { // the link delivers in bursts, between which the node has seemed silent
		r.renewTimeout(ctx, t, 0)
	} else {
		r.notifyIfSlow(ctx)
	}
	if r.refreshesAfter(round) {
		r.client.refreshBriefly(ctx)
	}
	delay := r.backoffDelay(round)
	if r.tooLateToRetry(ctx, delay) {
		return nil, true
	}

	r.attempts.timePassed = true // the next attempt must read the clock
	timer := r.attempts.resetTimer(delay)
	for {
		select {
		case event := <-r.attempts.events:
			reply, redirect := r.handleEvent(ctx, r.attempts.find(event.tag), event)
			if reply != nil || redirect != message.NoNode {
				return reply, false
			}
		case <-timer:
			return nil, false
		case <-ctx.Done():
			return r.drainEvents(ctx), true
		}
	}
}

// notifyIfSlow tells the user what the request is waiting for, once it has waited unusually long. Of the requests that wait at the
// same time, only one does so.
func (r *request) notifyIfSlow(ctx context.Context) {
	if r.notifyOfHold(ctx) {
		return
	}

	o := &r.outcome
	notifyAfter := r.client.electionGrace()
	if o.leased {
		notifyAfter = 300 * time.Millisecond
	}
	if r.notified || time.Since(r.begin) <= notifyAfter {
		return
	}
	if !r.client.waitNotified.CompareAndSwap(false, true) {
		return
	}

	r.notified = true
	switch {
	case o.leased && len(o.blockingLeases) > 0:
		lease := o.blockingLeases[0]
		r.client.Notify(fmt.Sprintf("waiting for node %s to release its lease on %s", lease.Holder, lease.Address))
	case len(o.lagging) > 0:
		r.client.Notify(fmt.Sprintf("company %s has committed the change; waiting for %s to replicate it", r.route.company, Nodes(o.lagging)))
	case r.route.hasOnlyNode():
		r.client.Notify(fmt.Sprintf("waiting for node %s to respond", r.route.only))
	default:
		r.client.Notify(fmt.Sprintf("waiting for company %s to respond", r.route.company))
	}
}

// currentAge returns the field Attempt for a transmission that is sent now. That field has the request's age, which is the time
// since it was first sent. The age stays 0 until the request may have been applied. It is not 0 to begin with if the caller has
// made earlier attempts under the same idempotency key.
func (r *request) currentAge() message.Attempt {
	stated := r.m.Attempt
	if !r.timed {
		return stated
	}
	if stated.Age != 0 || r.mayBeApplied() {
		return stated.After(time.Since(r.begin))
	}
	return stated
}
