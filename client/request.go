package client

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sort"
	"sync"
	"time"

	"dmalloc/client/internal/plan"
	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/client/leases"
	"dmalloc/client/proofs"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/core/company/evicted"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// request is the state of one message to a company, across all its attempts. It runs in rounds: each round tries the cached leader
// and then the other owners, following redirects, and a backoff separates the rounds.
//
// A request belongs to the goroutine that created it, and needs no lock. Only the channel events is shared: the carrier posts the
// result of each attempt there, with the attempt's tag.
//
// A request is reused if all its attempts have ended and none asked for an ALIVE, because the carrier then has nothing more to
// post. If it posts anyway, the tag matches no attempt of the next use, and the event is ignored. A read or write that the leader
// answers immediately therefore allocates only the reply.
type request struct {
	h       *Heap
	company message.CompanyID
	m       *message.Message
	begin   time.Time
	timed   bool               // its attempts carry its age
	planned *message.Directory // the directory with which its keys were encoded; nil unless it is fenced
	command *multistep.Fence   // nil unless it is a step of a longer command
	trace   func(Event)

	near           bool                     // the home node is asked first
	only           message.NodeID           // the only node to ask; NoNode means the company's leader
	forwards       bool                     // sent for a lease holder: it goes to no other holder, and Leased is a final reply
	silent         map[message.NodeID]error // the owners that did not respond when last asked, and why; nil if there are none
	sent           bool                     // an attempt was sent and not definitely refused, so it may have been applied
	alive          bool                     // a node has shown that it is working on the request
	notified       bool                     // the user was told that the request is waiting
	gaveUp         bool
	lastErr        error
	lastRefusal    message.Code     // the code of the last refusal that led to a retry
	declined       refusalReason    // the most informative refusal of this round
	blocked        refusalReason    // the same for the last complete round, unless an owner has worked on the request since
	leased         bool             // the last reply was Leased
	blockingLeases []message.Lease  // the leases that this reply listed
	lagging        []message.NodeID // the change is committed, but these owners lacked it at the leader's last reply
	endedTxns      []message.Txn    // prepared transactions that blocked a read, and had ended at their home companies
	took           time.Duration    // the duration of the last attempt
	lease          *leases.Held     // the lease whose holder is being asked; nil when the company is asked
	redirected     bool             // the holder has refused, so the leader is asked
	sessionChanged bool             // the holder has started a new session, and an older one may have absorbed the write

	inFlight    []*attempt // oldest first
	inFlightBuf [2]*attempt
	first       attempt // storage for the first attempt
	fresh       bool    // nothing was sent or waited for yet, so begin is still the current time
	started     int     // the number of attempts started
	ended       int     // the number of attempts that got a reply or an error
	askedAlive  bool    // an attempt has asked for an ALIVE
	probes      []uint64
	events      eventQueue
	tag         uint64      // of the last attempt; keeps counting when the request is reused
	timer       *time.Timer // only this request waits for it, so it need not be stopped
}

// newRequestPool returns the pool that a Heap shares with those derived from it. It is not global, because a channel or a timer
// that is made under testing/synctest cannot be used by another test.
func newRequestPool() *sync.Pool {
	return &sync.Pool{New: func() any { return &request{events: make(eventQueue, maxQueuedEvents)} }}
}

// do sends m to the company's leader, and retries until it has a final reply or ctx ends. A logged message gets its sequence number
// here and keeps it in all attempts. The reply may be a refusal.
func (h *Heap) do(ctx context.Context, company message.CompanyID, m *message.Message) (*message.Message, error) {
	if !m.Op.Logged() {
		return h.doNumbered(ctx, company, m)
	}
	if m.Op == message.BOOT || m.Op == message.ADMIT { // a node that starts or joins announces the newest format that it knows
		m.Value = directory.Latest
	}
	if h.steps != nil {
		return h.steps.do(ctx, h, company, m)
	}
	h = h.sender(m.Op)
	h.assignSeq(m)
	r := h.run(ctx, company, m)
	h.releaseSeq(company, m, r.err != nil && r.sent)
	if r.outdated {
		h.seqs.Reuse(m.Seq)
	}
	return r.answer()
}

// assignSeq gives a logged message the client ID and sequence number by which the company deduplicates it.
func (h *Heap) assignSeq(m *message.Message) {
	m.Client, m.Attempt = h.id, message.Attempt{}
	m.Seq, m.Low = h.seqs.Begin()
}

// doNumbered is do for a message that already has a sequence number, or needs none.
func (h *Heap) doNumbered(ctx context.Context, company message.CompanyID, m *message.Message) (*message.Message, error) {
	return h.run(ctx, company, m).answer()
}

// result is how a request ended. sent is whether it may have been applied.
type result struct {
	m        *message.Message
	err      error
	sent     bool
	outdated bool // a restore has invalidated its plan
}

func (r result) answer() (*message.Message, error) { return r.m, r.err }

// run sends m until it has a final reply or ctx ends. If a lease covers its bytes, the holder is asked before the leader.
func (h *Heap) run(ctx context.Context, company message.CompanyID, m *message.Message) (end result) {
	if x := proofs.Request(ctx, m); x != nil {
		defer func() { proofs.Collect(x, company, end.m) }()
	}
	addNameChecks(ctx, m)
	r := h.request(company, m)
	defer r.close()
	if h.cfg.Near && m.Op == message.READ {
		c := h.directory().Company(company)
		r.near = c != nil && slices.ContainsFunc(c.Owners, func(o message.Owner) bool { return o.Node == h.cfg.Home })
	}
	if n, write, ok := accessedBytes(m); ok && m.Token == 0 {
		if l, ok := h.leases.Covering(m.Address, n, write, r.begin); ok && r.fence(ctx) == nil {
			if a, err := r.tryHolder(ctx, l); a != nil || err != nil {
				return result{m: a, err: err, sent: true}
			}
			if ctx.Err() != nil {
				return r.unanswered(ctx)
			}
		}
	}
	if l := listing.From(ctx); l != nil && !m.Op.Logged() {
		end = r.runListed(ctx)
		l.NoteRead(company, message.CodeOf(end.err) != message.Unavailable || r.clusterReplaced()) // a survey can miss an outage
		return end
	}
	return r.run(ctx)
}

// request returns a request for m from the pool. The caller must close it.
func (h *Heap) request(company message.CompanyID, m *message.Message) *request {
	r := h.requests.Get().(*request)
	r.h = h
	r.company = company
	r.m = m
	r.begin = time.Now()
	r.fresh = true
	r.trace = h.tracer()
	r.only = message.NoNode
	r.inFlight = r.inFlightBuf[:0]
	r.timed = r.statesAge()
	if r.timed && h.parent != nil {
		m.Attempt = h.attempt.At(r.begin)
	}
	m.Company = company
	if m.Op == message.GATHER && h.cfg.Confirm {
		m.Flags |= message.Confirm
	}
	if r.trace != nil {
		m.Flags |= message.Traced
	}
	return r
}

func (r *request) run(ctx context.Context) result {
	if err := scope.Refuse(ctx); err != nil { // SCOPE1: methods that take part in a scope remove it first
		return result{err: err}
	}
	if a := r.h.refuseOversized(r.m); a != nil {
		return result{m: a}
	}
	r.h.stateCaller(ctx, r.m)
	ctx, cancel := wait.Step(ctx)
	defer cancel()
	for round := 0; ; round++ {
		if err := r.fence(ctx); err != nil {
			outdated := err != multistep.ErrReplaced // a recovered company may still have the reply
			if r.mayBeApplied() {
				err = multistep.Interrupted(err, multistep.OutcomeUnknown)
			}
			return result{m: r.m.Fail(err), outdated: outdated}
		}
		if n, err := rpc.OnlyNode(ctx, r.m); err != nil {
			return result{err: err, sent: r.sent}
		} else if n != message.NoNode {
			a, sent, err := rpc.AskPinned(ctx, caller{r.h}, n, r.m, r.sent)
			return result{m: a, err: err, sent: r.sent || sent}
		}
		if err := listing.From(ctx).Outage().Companies[r.company]; err != nil && !r.m.Op.Logged() {
			return result{err: err}
		}
		first, known := r.leader()
		if known { // the common case, which avoids building the list of candidates
			if end, over := r.try(ctx, first); over {
				return end
			}
		}
		for _, to := range r.candidates() {
			if known && to == first {
				if r.leased {
					break
				}
				continue
			}
			if end, over := r.try(ctx, to); over {
				return end
			}
			if r.leased {
				break // that reply came from the leader, so the others need not be asked
			}
		}
		r.endRound()
		r.suspectOutage(ctx)
		a, over := r.backoff(ctx, round)
		if a != nil {
			return result{m: a, sent: true}
		}
		over = over || replacesHolder(r.h, r.only)
		if over || r.clusterReplaced() && time.Since(r.begin) > r.h.electionGrace() { // the seeker has had time to find new addresses
			return r.unanswered(ctx)
		}
	}
}

// mayBeApplied reports whether an attempt may have been applied, or may still be.
func (r *request) mayBeApplied() bool { return r.sent || (r.m.Op.Logged() && r.hasInFlight()) }

// unanswered ends a request that has no final reply.
func (r *request) unanswered(ctx context.Context) result {
	r.sent = r.mayBeApplied()
	return result{err: r.giveUp(ctx), sent: r.sent}
}

// fence tells the company for which restore of the heap the request was planned. It fails if a later one has invalidated the plan.
func (r *request) fence(ctx context.Context) error {
	if r.company != 0 && r.m.Op != message.ABORT { // a command that has stopped still releases its locks
		r.command = multistep.From(ctx)
	}
	d := r.h.directory()
	err := r.command.Check(d)
	if d != r.planned && plan.Fenced(ctx, r.m) {
		if err = cmp.Or(err, plan.CheckNames(ctx, d), plan.CheckTables(r.planned, r.h.key, d, r.m.Data)); err == nil {
			r.planned = d
			r.m.SetFence(d.Fence())
		}
	}
	return err
}

// statesAge reports whether retries need an age, and the cluster is known to accept one.
func (r *request) statesAge() bool {
	return evicted.AtMostOnce(r.m.Op) && r.h.directory().Format() >= message.AttemptFormat
}

// attempt returns the message.Attempt for a transmission that is sent now.
func (r *request) attempt() message.Attempt {
	a, upgraded := r.m.Attempt, !r.timed && r.statesAge() // the client may learn of an upgrade only while it retries
	if upgraded && r.h.parent != nil {
		a = r.h.attempt.At(r.begin)
	}
	if (a.Age != 0 || r.sent || r.hasInFlight()) && (r.timed || upgraded) {
		return a.After(time.Since(r.begin))
	}
	return a
}

// try asks one node and follows its redirects. It reports whether the request has ended.
func (r *request) try(ctx context.Context, to message.NodeID) (result, bool) {
	a, next := r.ask(ctx, to)
	for hops := 0; a == nil && next != message.NoNode && next != to && hops < 3; hops++ {
		to = next
		a, next = r.ask(ctx, to)
	}
	switch {
	case a != nil:
		return result{m: a, sent: true}, true
	case ctx.Err() != nil:
		return r.unanswered(ctx), true
	}
	return result{}, false
}

// leader returns the cached leader, unless it is silent or another node must be asked first.
func (r *request) leader() (message.NodeID, bool) {
	if r.near || r.only != message.NoNode {
		return message.NoNode, false
	}
	l, ok := r.h.leaders.Get(r.company)
	return l.Node, ok && r.silent[l.Node] == nil
}

// close abandons the attempts in flight, and returns the request to the pool if that is safe. r must not be used afterwards.
func (r *request) close() {
	h := r.h
	if r.notified && !r.gaveUp {
		h.waitNotified.Store(false)
	}
	for _, t := range r.inFlight {
		h.cfg.Carrier.Forget(t.id)
	}
	for _, id := range r.probes {
		h.cfg.Carrier.Forget(id)
	}
	if r.ended == r.started && !r.askedAlive {
		*r = request{events: r.events, tag: r.tag, timer: r.timer}
		h.requests.Put(r)
	}
}

// resetTimer restarts the request's only timer, and returns its channel.
func (r *request) resetTimer(after time.Duration) <-chan time.Time {
	if r.timer == nil {
		r.timer = time.NewTimer(after)
	} else {
		r.timer.Reset(after) // this also discards an expiry that was not received
	}
	return r.timer.C
}

// hasInFlight reports whether any attempt still awaits its reply.
func (r *request) hasInFlight() bool { return len(r.inFlight) > 0 }

// attemptsTo returns the number of attempts in flight to a node, and the first and last of them.
func (r *request) attemptsTo(to message.NodeID) (n int, first, last *attempt) {
	for _, t := range r.inFlight {
		if t.to != to {
			continue
		}
		n++
		if n == 1 {
			first = t
		}
		last = t
	}
	return n, first, last
}

// candidates lists the company's owners: the cached leader first, and the silent ones last.
func (r *request) candidates() []message.NodeID {
	if r.only != message.NoNode {
		return []message.NodeID{r.only}
	}
	h := r.h
	c := h.directory().Company(r.company)
	if c == nil {
		return nil
	}
	var nodes []message.NodeID
	seen := map[message.NodeID]bool{}
	add := func(n message.NodeID) {
		if !seen[n] {
			seen[n] = true
			nodes = append(nodes, n)
		}
	}
	if r.near {
		add(h.cfg.Home)
	}
	if l, ok := h.leaders.Get(r.company); ok {
		add(l.Node)
	}
	for _, o := range c.Owners {
		add(o.Node)
	}
	sort.SliceStable(nodes, func(i, j int) bool { return r.silent[nodes[i]] == nil && r.silent[nodes[j]] != nil })
	return nodes
}

// backoff waits after a round in which no owner served the request. It notifies the user of a long wait, and sometimes refreshes
// the directory. It returns a final reply that arrives meanwhile, and whether there is no time for another round.
func (r *request) backoff(ctx context.Context, round int) (*message.Message, bool) {
	notifyAfter := r.h.electionGrace()
	if r.leased {
		notifyAfter = 300 * time.Millisecond
	}
	if time.Since(r.begin) > notifyAfter && !r.notified && r.h.waitNotified.CompareAndSwap(false, true) {
		r.notified = true
		switch {
		case r.leased && len(r.blockingLeases) > 0:
			r.h.notify(fmt.Sprintf("waiting for node %s to release its lease on %s", r.blockingLeases[0].Holder, r.blockingLeases[0].Address))
		case len(r.lagging) > 0:
			r.h.notify(fmt.Sprintf("company %s has committed the change; waiting for %s to replicate it", r.company, rpc.Nodes(r.lagging)))
		case r.only != message.NoNode:
			r.h.notify(fmt.Sprintf("waiting for node %s to respond", r.only))
		default:
			r.h.notify(fmt.Sprintf("waiting for company %s to respond", r.company))
		}
	}
	if round%8 == 3 && !r.leased {
		r.h.refresh(ctx)
	}
	pause := min(5<<min(round, 4), 50)
	wait := time.Duration(pause+rand.IntN(pause)) * time.Millisecond
	if end, ok := ctx.Deadline(); ok && r.leased && time.Until(end) < wait+2*r.took {
		return nil, true // the deadline would interrupt another attempt, and make a definite refusal an unknown outcome
	}
	r.fresh = false
	over := r.resetTimer(wait)
	for {
		select {
		case got := <-r.events:
			if a, next := r.handleEvent(ctx, r.attemptOf(got), got); a != nil || next != message.NoNode {
				return a, false
			}
		case <-over:
			return nil, false
		case <-ctx.Done():
			return r.drainEvents(ctx), true
		}
	}
}

// electionGrace returns how long a company may normally be leaderless after a failure: three minimum election timeouts.
func (h *Heap) electionGrace() time.Duration {
	s := h.directory().Settings
	return max(time.Second, 3*s.ElectionTimeout(), 3*caller{h}.Slack(message.NoNode))
}

func (r *request) traceMessage(m *message.Message) {
	if r.trace != nil {
		c := *m
		r.trace(Event{After: time.Since(r.begin), Message: &c})
	}
}

func (r *request) traceNote(format string, args ...any) {
	if r.trace != nil {
		r.trace(Event{After: time.Since(r.begin), Note: fmt.Sprintf(format, args...)})
	}
}

// largeClusterNodes is the cluster size from which nodes spread their directory requests over the directory's owners.
const largeClusterNodes = 32

// refresh fetches the directory from the first node that responds. It asks the directory's owners first, and then the others. The
// home node comes last, because it may be this process, which knows no more than this client.
func (h *Heap) refresh(ctx context.Context) {
	d := h.directory()
	var order []message.NodeID
	asked := map[message.NodeID]bool{}
	add := func(n message.NodeID) {
		if !asked[n] {
			asked[n] = true
			order = append(order, n)
		}
	}
	owners, first := d.Companies[0].Owners, 0
	if h.cfg.HomeFirst && len(d.Nodes) >= largeClusterNodes {
		first = int(h.cfg.Home)
	}
	for i := range owners {
		if o := owners[(first+i)%len(owners)]; o.Node != h.cfg.Home {
			add(o.Node)
		}
	}
	for _, n := range d.From(h.startNode()) {
		if n.ID != h.cfg.Home {
			add(n.ID)
		}
	}
	if h.cfg.Home != message.NoNode {
		add(h.cfg.Home)
	}
	for _, n := range order {
		m := message.New(message.DIRECTORY)
		m.Epoch = d.Epoch
		a, err := h.call(ctx, n, m, 0)
		if err != nil || a.Status != message.Done {
			continue
		}
		if len(a.Data) == 0 {
			return // it has not changed
		}
		if got, err := rpc.DecodeDirectory(a.Data); err == nil {
			h.setDirectory(got)
			if got.Epoch < d.Epoch && h.confirming.CompareAndSwap(false, true) {
				defer h.confirming.Store(false)
				rpc.CurrentDirectory(ctx, caller{h}) // either that node is behind, or the cluster has been rolled back
			}
			return
		}
	}
	if w, ok := h.cfg.Carrier.(*connCarrier); ok {
		w.seeker.start()
	}
}

// startNode returns the node to ask first for a request that any node can serve.
func (h *Heap) startNode() message.NodeID {
	if h.cfg.Home == message.NoNode {
		return 0
	}
	return h.cfg.Home
}
