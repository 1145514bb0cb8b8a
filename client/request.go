package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"dmalloc/client/internal/plan"
	"dmalloc/client/internal/rpc"
	"dmalloc/client/proofs"
	"dmalloc/internal/command/multistep"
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
	h     *Heap
	m     *message.Message
	begin time.Time

	intent   intent     // what the caller asked for (intent.go)
	route    route      // where the next attempt goes (route.go)
	attempts attemptSet // the attempts in flight (attempt.go)
	outcome  outcome    // what is known about the outcome (outcome.go)

	timed     bool               // it must be applied at most once, so every attempt states the request's age
	planned   *message.Directory // the directory that request.fence last checked it against; nil if a restore cannot affect it
	endedTxns []message.Txn      // prepared transactions that blocked a read, and had ended at their home companies
	notified  bool               // the user was told that the request is waiting
	gaveUp    bool               // it has ended without a reply, so the next slow request need not repeat that notice

	holdQuery    uint64 // the carrier's ID of its last question about a hold (hold.go), or 0
	holdNotified bool   // the user was told that it waits for a held company
}

// do sends m to the company's leader, and retries until it has a final reply or ctx ends. A logged message gets its sequence number
// here and keeps it in all attempts. The reply may be a refusal.
func (h *Heap) do(ctx context.Context, company message.CompanyID, m *message.Message) (*message.Message, error) {
	if !m.Op.Logged() {
		return h.doNumbered(ctx, company, m)
	}
	if m.Op == message.BOOT || m.Op == message.ADMIT { // a node that starts or joins announces the newest format that it knows
		m.Value = message.LatestFormat
	}
	if h.steps != nil { // h serves one attempt of commitOnce, which numbers its messages differently
		return h.steps.do(ctx, h, company, m)
	}

	h = h.sender(m.Op) // under an idempotency key, operations that are safe to repeat are sent without the key
	h.assignSeq(m)
	end := h.run(ctx, company, m)
	h.releaseSeq(company, m, end.inDoubt())
	// If a restore has stopped the request, give its number back. A repetition of a keyed request begins after the restore and
	// does not send this message, but its later messages must get the same numbers as those of this call.
	if end.outdated {
		h.seqs.Reuse(m.Seq)
	}
	return end.answer()
}

// assignSeq gives a logged message the client ID and sequence number by which the company deduplicates it.
func (h *Heap) assignSeq(m *message.Message) {
	m.Client = h.id
	m.Attempt = message.Attempt{}
	m.Seq, m.Low = h.seqs.Begin() // Low is the client's oldest unfinished number; companies may forget the replies below it
}

// doNumbered is do for a message that already has a sequence number, or needs none.
func (h *Heap) doNumbered(ctx context.Context, company message.CompanyID, m *message.Message) (*message.Message, error) {
	return h.run(ctx, company, m).answer()
}

// run sends m until it has a final reply or ctx ends. If a lease covers its bytes, the holder is asked before the leader.
func (h *Heap) run(ctx context.Context, company message.CompanyID, m *message.Message) (end result) {
	if receipts := proofs.Request(ctx, m); receipts != nil { // ctx asks for a receipt
		defer func() { proofs.Collect(receipts, company, end.m) }()
	}

	r := h.request(ctx, company, m)
	defer r.close()
	addNameChecks(r.intent.lookups, m) // if an address came from a name, the company must check that name
	if h.cfg.Near && m.Op == message.READ && h.homeOwns(company) {
		r.route.nearby = h.cfg.Home
	}

	if end, over := r.runAtHolder(ctx); over {
		return end
	}
	if r.intent.listing != nil && !m.Op.Logged() {
		return r.runListed(ctx) // r.run for a listing, which can do without an unavailable company
	}
	return r.run(ctx)
}

// homeOwns reports whether the user's node is an owner of a company.
func (h *Heap) homeOwns(company message.CompanyID) bool {
	c := h.directory().Company(company)
	isHome := func(o message.Owner) bool { return o.Node == h.cfg.Home }
	return c != nil && slices.ContainsFunc(c.Owners, isHome)
}

// newRequestPool returns the pool that a Heap shares with those derived from it. It is not global, because a channel or a timer
// that is made under testing/synctest cannot be used by another test.
func newRequestPool() *sync.Pool {
	return &sync.Pool{New: func() any {
		return &request{attempts: attemptSet{events: make(eventQueue, maxQueuedEvents)}}
	}}
}

// request returns a request for m from the pool. The caller runs it with ctx or a context derived from it, and must close it.
func (h *Heap) request(ctx context.Context, company message.CompanyID, m *message.Message) *request {
	r := h.requests.Get().(*request)
	r.h = h
	r.m = m
	r.begin = time.Now()
	r.intent.read(ctx, h)
	r.route.init(company, h.leaders)
	r.attempts.inFlight = r.attempts.inFlightBuf[:0]
	r.outcome.logged = m.Op.Logged()
	// A company stores replies for deduplication, but may evict them. The request's age lets it refuse a retry whose first reply it
	// may have evicted, instead of applying the request again.
	// UPGRADE is idempotent, and must reach nodes whose cluster has a format that refuses an age.
	r.timed = evicted.AtMostOnce(m.Op) && m.Op != message.UPGRADE

	m.Company = company
	if r.timed && h.parent != nil { // the caller may have made earlier attempts under the same idempotency key
		m.Attempt = h.attempt.At(r.begin)
	}
	if m.Op == message.GATHER && h.cfg.Confirm { // a batch of reads; readPiece sets the flag of a single READ
		m.Flags |= message.Confirm
	}
	if r.intent.trace != nil {
		m.Flags |= message.Traced
	}
	return r
}

// close abandons the attempts in flight, and returns the request to the pool if that is safe. r must not be used afterwards.
func (r *request) close() {
	h, s := r.h, &r.attempts
	if r.notified && !r.gaveUp { // the wait that the user was told of is over, so a later one may be reported again
		h.waitNotified.Store(false)
	}
	if r.holdNotified {
		h.holds.notified.Store(false)
	}

	for _, t := range s.inFlight {
		h.cfg.Carrier.Forget(t.id)
		t.transit.dropBarrier()
	}
	for _, q := range s.questions {
		h.cfg.Carrier.Forget(q.id)
	}
	for _, id := range s.probes {
		h.cfg.Carrier.Forget(id)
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
		h.requests.Put(r)
	}
}

// run asks the company in rounds, until the request has a final reply or gives up.
func (r *request) run(ctx context.Context) result {
	if err := r.intent.scopeErr; err != nil { // SCOPE1: methods that take part in a scope remove it first
		return result{err: err}
	}
	if refusal := r.h.refuseOversized(r.m); refusal != nil {
		return result{m: refusal}
	}
	r.h.identifyUser(ctx, r.m)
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

		if end, over := r.askOwners(ctx); over {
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

// fence protects the request against a restore of the heap, after which an address or a key in it may mean something else. Such a
// value can come from three places, and each has its own check:
//
//   - an earlier step of the caller's command, if the command has several (commandFence);
//   - a name that the command has looked up (CheckNames);
//   - the table definitions in the directory r.planned, with which keys were encoded (CheckTables).
//
// fence fails if the cached directory shows a restore that has invalidated one of them. Otherwise it writes the last known
// restore into the message, so that a node refuses the message if there has been a later one.
func (r *request) fence() error {
	d := r.h.directory()
	commandErr := r.commandFence().Check(d)
	if d == r.planned || !plan.Fenced(r.m, r.intent.lookups, r.intent.command) { // already checked, or unaffected by restores
		return commandErr
	}

	namesErr := plan.CheckNames(r.intent.lookups, d)
	tablesErr := plan.CheckTables(r.planned, r.h.key, d, r.m.Data)
	if err := cmp.Or(commandErr, namesErr, tablesErr); err != nil {
		return err
	}
	r.planned = d
	r.m.SetFence(d.Fence())
	return nil
}

// fenced ends a request for which fence has returned err. The caller gets the error as a refusal. multistep.ErrReplaced is the
// error that stops a longer command; the others concern the request's names and tables.
func (r *request) fenced(err error) result {
	// An outdated request gives back its sequence number (see Heap.do). After ErrReplaced it must not, because that error may be
	// due to a recovery, and a recovered company may still have a stored reply under that number.
	outdated := err != multistep.ErrReplaced
	if r.mayBeApplied() {
		err = multistep.Interrupted(err, multistep.OutcomeUnknown) // the text must not say that nothing was changed
	}
	return result{m: r.m.Fail(err), mayBeApplied: r.mayBeApplied(), outdated: outdated}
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

	reply, sent, err := rpc.AskFixedNode(ctx, caller{r.h}, n, r.m, earlierInDoubt)
	return result{m: reply, err: err, mayBeApplied: earlierInDoubt || sent}, true
}

// askOwners runs one round, and reports whether the request has ended. A Leased reply ends the round early: it comes from the
// leader, so the others need not be asked.
func (r *request) askOwners(ctx context.Context) (end result, over bool) {
	leader, known := r.route.cachedLeader()
	if known { // the common case, which avoids building the list of candidates
		if end, over := r.try(ctx, leader); over {
			return end, true
		}
	}

	for _, to := range r.route.candidates(r.h.directory()) {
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
		r.h.refreshBriefly(ctx)
	}
	delay := backoffDelay(round)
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
	notifyAfter := r.h.electionGrace()
	if o.leased {
		notifyAfter = 300 * time.Millisecond
	}
	if r.notified || time.Since(r.begin) <= notifyAfter {
		return
	}
	if !r.h.waitNotified.CompareAndSwap(false, true) {
		return
	}

	r.notified = true
	switch {
	case o.leased && len(o.blockingLeases) > 0:
		lease := o.blockingLeases[0]
		r.h.notify(fmt.Sprintf("waiting for node %s to release its lease on %s", lease.Holder, lease.Address))
	case len(o.lagging) > 0:
		r.h.notify(fmt.Sprintf("company %s has committed the change; waiting for %s to replicate it", r.route.company, rpc.Nodes(o.lagging)))
	case r.route.hasOnlyNode():
		r.h.notify(fmt.Sprintf("waiting for node %s to respond", r.route.only))
	default:
		r.h.notify(fmt.Sprintf("waiting for company %s to respond", r.route.company))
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

func (r *request) traceMessage(m *message.Message) {
	if trace := r.intent.trace; trace != nil {
		c := *m
		trace(Event{After: time.Since(r.begin), Message: &c})
	}
}

func (r *request) traceNote(format string, args ...any) {
	if trace := r.intent.trace; trace != nil {
		trace(Event{After: time.Since(r.begin), Note: fmt.Sprintf(format, args...)})
	}
}
