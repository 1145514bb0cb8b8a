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
	"dmalloc/internal/core/directory"
	"dmalloc/internal/core/evicted"
	"dmalloc/message"
)

// request is one message on its way to a company, through all its attempts.
//
// It belongs to the goroutine that makes it, and needs no lock. Only the channel arrivals is shared: there the carrier
// says what came of each copy, under the copy's tag.
//
// A request is used again for another message once every copy has ended and no node was asked for a sign of life: then the
// carrier has nothing more to say. If it does say something, the tag is of no attempt of the next use, and is passed
// over. So a read or write that the leader answers at once makes no garbage but the answer.
type request struct {
	h       *Heap
	company message.CompanyID
	m       *message.Message
	begin   time.Time
	timed   bool               // its copies say how old it is
	planned *message.Directory // by which its keys were encoded; nil unless it is fenced
	trace   func(Event)

	near           bool                     // the home node is asked first
	only           message.NodeID           // the one node to ask, whoever leads; NoNode: the company's leader
	forwards       bool                     // for a holder: no other one is asked, and Leased is an answer
	silent         map[message.NodeID]error // why owners gave no sign of life, last time they were asked; nil while there are none
	sent           bool                     // an attempt left and was not answered definitely: the outcome may be unknown
	alive          bool                     // somebody works on it
	notified       bool                     // that it waits
	gaveUp         bool
	lastErr        error
	lastRefusal    message.Code     // of the last refusal that led elsewhere
	declined       refusalReason    // the most telling refusal of this round
	blocked        refusalReason    // the same of the last complete round, unless an owner has worked on the request since
	leased         bool             // the last answer was that a lease forbids it
	blockingLeases []message.Lease  // those that do
	lagging        []message.NodeID // the change is made, and the owners there had not applied it when the leader said so last
	endedTxns      []message.Txn    // transactions that were in the way of a read, and had ended at their homes
	took           time.Duration    // of the last attempt
	lease          *leases.Held     // whose holder is being asked; nil: the company
	redirected     bool             // the holder sent it away
	sessionChanged bool             // the holder has begun a new session, and an older one may have absorbed it

	inFlight    []*attempt // that are under way, oldest first
	inFlightBuf [2]*attempt
	first       attempt // where the first one lies
	fresh       bool    // nothing was sent, nor waited for, since begin
	started     int     // attempts
	ended       int     // of them
	askedAlive  bool    // one was asked to say that it lives
	probes      []uint64
	events      eventQueue
	tag         uint64      // of the last attempt; goes on when the request is used again
	timer       *time.Timer // of what it waits for; nobody else waits for it, and so it need not be stopped
}

// newRequestPool returns the pool that a Heap shares with those derived from it. It is not global, because a channel or a timer
// that is made under testing/synctest cannot be used by another test.
func newRequestPool() *sync.Pool {
	return &sync.Pool{New: func() any { return &request{events: make(eventQueue, maxQueuedEvents)} }}
}

// do has the message done by the company's leader, whoever that is, until ctx ends. A logged message
// gets its number here and keeps it through all attempts. The answer may still be a refusal.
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
	if h.releaseSeq(company, m, r.err != nil && r.sent); r.outdated {
		h.seqs.Reuse(m.Seq)
	}
	return r.answer()
}

// number gives a logged message the name under which it is done once.
func (h *Heap) assignSeq(m *message.Message) {
	m.Client, m.Attempt = h.id, message.Attempt{}
	m.Seq, m.Low = h.seqs.Begin()
}

// again is do for a message that has its number.
func (h *Heap) doNumbered(ctx context.Context, company message.CompanyID, m *message.Message) (*message.Message, error) {
	return h.run(ctx, company, m).answer()
}

// result is how a request ended, and whether it may have happened.
type result struct {
	m        *message.Message
	err      error
	sent     bool
	outdated bool // a restore has invalidated its plan
}

func (r result) answer() (*message.Message, error) { return r.m, r.err }

// run makes attempts until one ends the request or ctx ends.
func (h *Heap) run(ctx context.Context, company message.CompanyID, m *message.Message) (end result) {
	if x := proofs.Request(ctx, m); x != nil {
		defer func() { proofs.Collect(x, company, end.m) }()
	}
	r := h.request(company, m)
	defer r.close()
	if h.cfg.Near && m.Op == message.READ {
		c := h.directory().Company(company)
		r.near = c != nil && slices.ContainsFunc(c.Owners, func(o message.Owner) bool { return o.Node == h.cfg.Home })
	}
	if n, write, ok := accessedBytes(m); ok && m.Token == 0 {
		if l, ok := h.leases.Covering(m.Address, n, write, r.begin); ok {
			if a, err := r.tryHolder(ctx, l); a != nil || err != nil {
				return result{m: a, err: err, sent: true}
			}
			if ctx.Err() != nil {
				return result{err: r.giveUp(ctx), sent: r.sent}
			}
		}
	}
	return r.run(ctx)
}

// request begins one message's way to a company; close ends it.
func (h *Heap) request(company message.CompanyID, m *message.Message) *request {
	r := h.requests.Get().(*request)
	r.h, r.company, r.m, r.begin, r.fresh, r.trace, r.only = h, company, m, time.Now(), true, h.tracer(), message.NoNode
	r.inFlight = r.inFlightBuf[:0]
	if r.timed = evicted.AtMostOnce(m.Op) && h.directory().Format() >= message.AttemptFormat; r.timed && h.parent != nil {
		m.Attempt = h.attempt.At(r.begin)
	}
	if m.Company = company; m.Op == message.GATHER && h.cfg.Confirm {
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
	if a := refuseOversized(r.m); a != nil {
		return result{m: a}
	}
	for round := 0; ; round++ {
		if err := r.fence(ctx); err != nil {
			return result{m: r.m.Fail(err), outdated: true}
		}
		first, known := r.leader()
		if known { // as it nearly always is, and does it: the list of all is not made then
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
				break // it is the leader who says so: the others have nothing to add
			}
		}
		r.endRound()
		a, over := r.backoff(ctx, round)
		if a != nil {
			return result{m: a, sent: true}
		}
		if over || r.clusterReplaced() && time.Since(r.begin) > r.h.electionGrace() { // the seeker has had time to find new addresses
			r.sent = r.sent || r.m.Op.Logged() && r.hasInFlight()
			return result{err: r.giveUp(ctx), sent: r.sent}
		}
	}
}

// fence tells the company for which restore of the heap the request was planned. It fails if a later one has invalidated the plan.
func (r *request) fence(ctx context.Context) (err error) {
	if d := r.h.directory(); d != r.planned && plan.Fenced(ctx, r.m) {
		err = cmp.Or(plan.CheckNames(ctx, d), plan.CheckTables(r.planned, r.h.key, d, r.m.Data))
		r.planned, r.m.Term = d, d.Fence()
	}
	return err
}

// attempt returns the Attempt for a copy that is sent now.
func (r *request) attempt() message.Attempt {
	if r.timed && (r.m.Attempt.Age != 0 || r.sent || r.hasInFlight()) {
		return r.m.Attempt.After(time.Since(r.begin))
	}
	return r.m.Attempt
}

// try asks one node, and those that it names. It says whether that ended the request.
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
		return result{err: r.giveUp(ctx), sent: r.sent}, true
	}
	return result{}, false
}

// leader is who is believed to lead, unless another one is to be asked first.
func (r *request) leader() (message.NodeID, bool) {
	if r.near || r.only != message.NoNode {
		return message.NoNode, false
	}
	l, ok := r.h.leaders.Get(r.company)
	return l.Node, ok && r.silent[l.Node] == nil
}

// close forgets what is still under way, and keeps the request for another message if it may. Nobody uses it then.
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

// alarm is a channel on which something comes after a time, instead of what was asked for before.
func (r *request) resetTimer(after time.Duration) <-chan time.Time {
	if r.timer == nil {
		r.timer = time.NewTimer(after)
	} else {
		r.timer.Reset(after) // what came and was not looked at does not come any more
	}
	return r.timer.C
}

// open says that copies are under way of which nothing is known.
func (r *request) hasInFlight() bool { return len(r.inFlight) > 0 }

// copies are how many are under way to a node, the first of them and the last.
func (r *request) attemptsTo(to message.NodeID) (n int, first, last *attempt) {
	for _, t := range r.inFlight {
		if t.to != to {
			continue
		}
		if n++; n == 1 {
			first = t
		}
		last = t
	}
	return n, first, last
}

// candidates lists the company's owners: the believed leader first, the silent ones last.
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

// rest is the backoff after a round in which no owner served the request. It reports the wait and refreshes the directory.
// It returns a final reply that arrives meanwhile, and whether there is no time for another round.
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
		return nil, true // one more would be cut off, and then nobody knew that nothing was done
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

// normal is how long a company may be without a leader when one has died: an election of three times the shortest length.
func (h *Heap) electionGrace() time.Duration {
	s := h.directory().Settings
	return max(time.Second, 3*time.Duration(s.Election*s.Tick)*time.Millisecond)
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

// manyAsk is the number of nodes from which on they spread their questions for the directory over its owners.
const largeClusterNodes = 32

// refresh asks for the directory: its owners first, who apply it, then everybody else. The home node comes
// last: it may be this very process, which knows what this client knows.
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
		a, err := h.call(ctx, n, m, h.nodeTimeout(n))
		if err != nil || a.Status != message.Done {
			continue
		}
		if len(a.Data) == 0 {
			return // it has not changed
		}
		if got, err := rpc.DecodeDirectory(a.Data); err == nil {
			h.setDirectory(got)
			return
		}
	}
	if w, ok := h.cfg.Carrier.(*connCarrier); ok {
		w.seeker.start()
	}
}

// startNode is the node that is asked first where any may answer.
func (h *Heap) startNode() message.NodeID {
	if h.cfg.Home == message.NoNode {
		return 0
	}
	return h.cfg.Home
}
