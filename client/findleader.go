package client

import (
	"context"
	"sync/atomic"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// A request normally finds the leader by going to each owner in turn. A large one would then cross the link once for each owner
// that it tries, and again in each round of an election. So unless a node is the cached leader, a short read goes to it first. A
// follower redirects that read as it would the request.

// largeRequest is the length of data above which a request is sent only to a node that is known to lead.
const largeRequest = 1 << 10

// leaderQuestion is a short read that finds out whether a node leads a company. It is the read's transport.Sink.
type leaderQuestion struct {
	h       *Heap
	company message.CompanyID
	to      message.NodeID
	at      time.Time // when it was sent
	id      uint64    // identifies it to the carrier

	alive    atomic.Bool     // the node has confirmed that it has the read
	answered atomic.Bool     // the read has ended
	answer   chan callResult // has space for the result
}

var _ transport.Sink = (*leaderQuestion)(nil)

func (q *leaderQuestion) Alive(uint64) {
	q.alive.Store(true)
	q.h.latency.liveness.Add(q.to, time.Since(q.at))
}

// Done caches the leader itself, because on a congested link the answer arrives after the request has stopped waiting for it.
func (q *leaderQuestion) Done(_ uint64, reply *message.Message, err error) {
	switch {
	case err != nil:
	case reply.Status == message.NotAllocated: // only the leader looks the address up
		q.h.leaders.Learn(q.company, q.to, reply.Term)
	case reply.Status == message.NotLeader && reply.Final != message.NoNode:
		q.h.leaders.Learn(q.company, reply.Final, reply.Term)
	}
	q.answered.Store(true)
	q.answer <- callResult{reply, err}
}

// mustFindLeader reports whether the client must look up the leader before it sends the request to node to.
func (r *request) mustFindLeader(to message.NodeID) bool {
	if len(r.m.Data) <= largeRequest {
		return false
	}
	_, remote := r.h.cfg.Carrier.(*connCarrier)
	forLeader := r.route.seeksLeader() && r.route.lease == nil
	if !remote || !forLeader || r.route.company == directoryCompany { // the directory does not serve the read
		return false
	}

	if leader, known := r.route.leaders.Get(r.route.company); known && leader.Node == to {
		return false
	}
	if n, _, _ := r.attempts.inFlightTo(to); n > 0 { // it has the request already
		return false
	}
	return len(r.route.candidates(r.h.directory())) > 1
}

// askWhoLeads asks a node whether it leads the company. The second result is that node if the request should go to it. Otherwise
// the results are those of ask.
func (r *request) askWhoLeads(ctx context.Context, to message.NodeID) (*message.Message, message.NodeID) {
	if last := r.attempts.questions[to]; last != nil && !last.answered.Load() {
		if time.Since(last.at) < maxRetransmitInterval { // a silent node must not delay every round
			return nil, message.NoNode
		}
		r.attempts.probes = append(r.attempts.probes, last.id) // its answer is still useful
	}
	q := r.sendQuestion(to)

	timer := r.attempts.resetTimer(r.h.nodeTimeout(to))
	for {
		select {
		case answer := <-q.answer:
			return nil, r.afterAnswer(ctx, to, answer)

		case event := <-r.attempts.events:
			if reply, _ := r.handleEvent(ctx, r.attempts.find(event.tag), event); reply != nil {
				return reply, message.NoNode
			}

		case <-timer:
			if q.alive.Load() { // a follower would have replied at once, so this is a leader that cannot serve reads yet
				return nil, to
			}
			if !r.h.cfg.Carrier.Heard(to).After(q.at) { // otherwise the question is only queued
				r.noteSilence(to, rpc.ErrSilent)
			}
			return nil, message.NoNode

		case <-ctx.Done():
			return r.drainEvents(ctx), message.NoNode
		}
	}
}

// sendQuestion asks a node to describe the company's first address, at which nothing is ever allocated.
func (r *request) sendQuestion(to message.NodeID) *leaderQuestion {
	m := message.New(message.DUMP)
	m.Company = r.route.company
	m.Address = r.route.company.Base()
	m.Flags = message.NeedCallback // asks for an ALIVE
	m.Target = to
	m.Final = to
	r.traceMessage(m)

	q := &leaderQuestion{
		h:       r.h,
		company: r.route.company,
		to:      to,
		at:      time.Now(),
		answer:  make(chan callResult, 1),
	}
	if r.attempts.questions == nil {
		r.attempts.questions = map[message.NodeID]*leaderQuestion{}
	}
	r.attempts.questions[to] = q
	r.attempts.timePassed = true // the next attempt must read the clock
	q.id = r.h.cfg.Carrier.Ask(to, m, q, 0)
	return q
}

// afterAnswer returns the node that should get the request, given a node's answer to a question, or NoNode.
func (r *request) afterAnswer(ctx context.Context, to message.NodeID, answer callResult) message.NodeID {
	switch {
	case message.CodeOf(answer.err) == message.Busy: // this client's own queue is full, which the request reports itself
		return to
	case answer.err != nil:
		r.noteSilence(to, answer.err)
		return message.NoNode
	}

	r.traceMessage(answer.m)
	if answer.m.Status != message.NotLeader { // any other refusal need not apply to the request
		return to
	}
	_, redirect := r.handleReply(ctx, &attempt{to: to}, answer.m)
	if redirect == to {
		return message.NoNode
	}
	return redirect
}
