package rpc

import (
	"context"
	"sync/atomic"
	"time"

	"dmalloc/message"
)

// A request normally finds the leader by going to each owner in turn. A large one would then cross the link once for each owner
// that it tries, and again in each round of an election. So unless a node is the cached leader, it is first asked WHOISLEADER.

// largeRequest is the length of data above which a request is sent only to a node that is known to lead.
const largeRequest = 1 << 10

// leaderQuestion is a WHOISLEADER that a request has sent to a node.
type leaderQuestion struct {
	at time.Time // when it was sent
	id uint64    // identifies it to the carrier

	answered atomic.Bool
	answer   chan callResult // has space for the result
}

// mustFindLeader reports whether the client must look up the leader before it sends the request to node to.
func (r *request) mustFindLeader(to message.NodeID) bool {
	if len(r.m.Data) <= largeRequest {
		return false
	}
	forLeader := r.route.seeksLeader() && r.route.lease == nil
	if !forLeader || r.client.connections == nil {
		return false
	}

	if leader, known := r.route.leaders.Get(r.route.company); known && leader.Node == to {
		return false
	}
	if n, _, _ := r.attempts.inFlightTo(to); n > 0 { // it has the request already
		return false
	}
	return len(r.route.candidates(r.client.Directory())) > 1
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

	timer := r.attempts.resetTimer(r.client.LivenessTimeout(to))
	for {
		select {
		case answer := <-q.answer:
			return nil, r.afterAnswer(to, answer)

		case event := <-r.attempts.events:
			if reply, _ := r.handleEvent(ctx, r.attempts.find(event.tag), event); reply != nil {
				return reply, message.NoNode
			}

		case <-timer:
			if !r.client.Config.Carrier.Heard(to).After(q.at) { // otherwise the question is only queued
				r.noteSilence(to, ErrSilent)
			}
			return nil, message.NoNode

		case <-ctx.Done():
			return r.drainEvents(ctx), message.NoNode
		}
	}
}

// sendQuestion sends WHOISLEADER to a node.
func (r *request) sendQuestion(to message.NodeID) *leaderQuestion {
	cl, company := r.client, r.route.company // the callback must not use r, which may have been reused by then
	m := message.New(message.WHOISLEADER)
	m.Company = company
	m.Target = to
	m.Final = to
	r.traceMessage(m)

	q := &leaderQuestion{at: time.Now(), answer: make(chan callResult, 1)}
	if r.attempts.questions == nil {
		r.attempts.questions = map[message.NodeID]*leaderQuestion{}
	}
	r.attempts.questions[to] = q
	r.attempts.timePassed = true // the next attempt must read the clock

	// The callback caches the leader itself, because on a congested link the answer arrives after the request has stopped waiting.
	q.id = cl.submit(to, m, func(reply *message.Message, err error) {
		if err == nil {
			cl.latency.liveness.Add(to, time.Since(q.at))
			if reply.Op == message.LEADEROK {
				cl.Leaders.Learn(company, reply.Final, reply.Term)
			}
		}
		q.answered.Store(true)
		q.answer <- callResult{reply, err}
	})
	return q
}

// afterAnswer returns the node that should get the request, given a node's answer to a question, or NoNode.
func (r *request) afterAnswer(to message.NodeID, answer callResult) message.NodeID {
	switch {
	case message.CodeOf(answer.err) == message.Busy: // this client's own queue is full, which the request reports itself
		return to
	case answer.err != nil:
		r.noteSilence(to, answer.err)
		return message.NoNode
	}

	r.traceMessage(answer.m)
	r.route.clearSilent(to)
	leader := answer.m.Final                             // NoNode in a LEADER_AGAIN
	if answer.m.Status != message.Done || leader == to { // a refusal of the question need not apply to the request
		return to
	}

	r.noteRedirect(leader, "")
	if !r.route.canFollow(leader) {
		return message.NoNode
	}
	return leader
}
