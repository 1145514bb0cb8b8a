package rpc

import (
	"context"
	"slices"
	"time"

	"dmalloc/internal/core/cluster/timing"
	"dmalloc/message"
)

// This file handles what comes back for an attempt, which is one transmission of a request to one node. Each event is one of
// these:
//
//   - an ALIVE, by which the node confirms that it has the attempt. The attempt stays in flight.
//   - a transport error, which ends the attempt.
//   - a reply, which ends the attempt too. A final reply also ends the request, and any other leads to a retry.
//
// The functions here update the request's route and outcome as the rules in retry.go demand.

// drainEvents handles the queued events without waiting. It returns the final reply, if there is one.
func (r *request) drainEvents(ctx context.Context) *message.Message {
	for {
		select {
		case event := <-r.attempts.events:
			reply, _ := r.handleEvent(ctx, r.attempts.find(event.tag), event)
			if reply != nil {
				return reply
			}
		default:
			return nil
		}
	}
}

// handleEvent handles an event of the attempt t. It returns the final reply, if the event is one. Otherwise the second result
// is the node that a redirect names, or NoNode.
//
// t is nil if the event's attempt was abandoned, or belonged to an earlier use of this request. Such an event is ignored, and so
// is a barrier, which only wakes ask.
func (r *request) handleEvent(ctx context.Context, t *attempt, event attemptEvent) (*message.Message, message.NodeID) {
	if t == nil || event.barrier {
		return nil, message.NoNode
	}
	if !event.alive {
		r.attempts.ended++
		r.attempts.remove(t)
	}
	if t.lease != r.route.lease {
		return nil, message.NoNode // from a lease holder that the request has left (ROUTE2)
	}

	// The event is an ALIVE, a transport error or a reply.
	took := event.at.Sub(t.at)
	if event.alive {
		r.handleAlive(t, took)
		return nil, message.NoNode
	}
	if event.err != nil {
		// outcome.leased says that leases are the reason for the delay. After a failed attempt, that stays true only if the
		// attempt has failed because the caller's time is up.
		r.outcome.leased = r.outcome.leased && ctx.Err() != nil
		r.afterFailure(t.to, event.err)
		return nil, message.NoNode
	}

	r.attempts.lastDuration = took
	r.traceMessage(event.m)
	reply, redirect := r.handleReply(ctx, t, event.m)
	if reply == nil {
		if event.m.Status == message.NotLeader && !t.alive { // a redirect is sent immediately, so it measures the round trip
			r.client.latency.liveness.Add(t.to, took)
		}
		return nil, redirect
	}
	// A command of several steps must not mix the states before and after a restore or a recovery. afterFinalReply discards a
	// reply from another generation of the company than the one that the command began in.
	if !r.afterFinalReply(ctx, event.m) {
		return nil, message.NoNode
	}
	r.measureReply(t.to, reply, took)
	return reply, message.NoNode
}

// handleAlive handles a node's confirmation that it has the attempt t.
func (r *request) handleAlive(t *attempt, took time.Duration) {
	if !t.alive {
		r.client.latency.liveness.Add(t.to, took)
	}
	t.alive = true
	t.transit.noteArrival()
	r.route.clearSilent(t.to)
	r.traceMessage(&message.Message{Op: message.ALIVE, Source: t.to, Target: message.NoNode, Final: message.NoNode})
}

// measureReply updates the latency estimates with the time that a final reply took.
func (r *request) measureReply(from message.NodeID, reply *message.Message, took time.Duration) {
	l := &r.client.latency
	l.reply.Add(from, took)

	// slack is extra time that the timeouts allow in a slow cluster. A change that has committed quickly at its first attempt
	// shows that it is no longer needed.
	committedAtOnce := r.outcome.logged && reply.Index != 0 && r.attempts.started == 1 // Index is the change's log index
	if committedAtOnce && took < timing.SlowSync && l.slack.Load() != 0 {              // the cluster is fast again
		l.slack.Store(0)
	}

	// liveness estimates the bare round trip to a node. A reply also includes the node's work, so it is a useful sample only if
	// it is faster than the estimate.
	if took < l.liveness.Get(from).Mean() {
		l.liveness.Add(from, took)
	}
}

// handleReply takes the step that follows the reply to the attempt t. It returns a final reply, or the node to ask after a redirect,
// or neither if the request is retried.
func (r *request) handleReply(ctx context.Context, t *attempt, reply *message.Message) (*message.Message, message.NodeID) {
	r.route.clearSilent(t.to)
	if t.lease != nil {
		return r.handleHolderReply(*t.lease, reply), message.NoNode
	}
	r.outcome.leased = reply.Status == message.Leased

	switch r.afterReply(reply) {
	case thenFinish:
		if r.route.seeksLeader() { // only then does the reply show that its node is the leader
			r.route.learnLeader(t.to, reply.Term)
		}
		return reply, message.NoNode

	case thenFinishRefused: // a final refusal that says nothing about the leader
		return reply, message.NoNode

	case thenFollowRedirect:
		r.noteRetry(reply)
		r.route.learnLeader(reply.Final, reply.Term) // in a redirect, Final is the leader
		return nil, reply.Final

	case thenAskNextOwner:
		r.noteRetry(reply)

	case thenRefreshDirectory:
		r.noteRetry(reply)
		r.client.Refresh(ctx)

	case thenAwaitLeases: // askOwners ends the round when it sees outcome.leased
		r.outcome.noteBlockingLeases(reply)
		if !r.route.hasOnlyNode() {
			r.route.learnLeader(t.to, reply.Term)
		}

	case thenSlowDown: // askOwners ends the round when it sees outcome.overloaded
		r.noteRetry(reply)
		r.outcome.overloaded = true
		if throttle := r.throttle(); throttle != nil {
			throttle.noteOverload(r.turn != nil)
		}

	case thenResolveRead:
		r.endTurn(reply)                                                                    // the repeated read needs a turn of its own
		r.outcome.noteRefusal(message.Timeout, "a transaction is committing the same data") // a normal wait, not a failure
		return r.resolveRead(ctx, reply), message.NoNode
	}
	return nil, message.NoNode
}

// noteRetry records a reply after which another owner is asked.
func (r *request) noteRetry(reply *message.Message) {
	o := &r.outcome
	switch reply.Status {
	case message.Retry: // the node accepted the attempt, but could not finish it
		o.record(endUnfinished)
		o.noteRefusal(reply.Status, reply.Text)
		o.noteLagging(reply)

	case message.NotLeader:
		o.record(endRefused)
		r.noteRedirect(reply.Final, reply.Text)

	default:
		o.record(endRefused)
		o.lastErr = reply.Err()
		o.noteRefusal(reply.Status, reply.Text)
	}

	// A company replies Busy if a request's number is too far ahead of m.Low, the client's oldest unfinished request. That
	// request may have ended since, so update Low for the retry.
	if base := r.client.Unkeyed(); reply.Status == message.Busy && r.m.Client == base.id {
		r.m.Low = min(base.seqs.Low(), r.m.Seq)
	}
}

// noteRedirect records that a node does not lead. It has named leader, which may be NoNode.
func (r *request) noteRedirect(leader message.NodeID, text string) {
	r.outcome.leased = false
	n, first, _ := r.attempts.inFlightTo(leader)
	leaderHasRequest := n > 0 && first.alive // then the leader is only slow
	if !leaderHasRequest {
		r.outcome.noteRefusal(message.NotLeader, text)
	}
}

// noteSilence records that a node gave no sign of life.
func (r *request) noteSilence(n message.NodeID, err error) {
	r.outcome.lastErr = err
	r.route.markSilent(n, err)
	r.traceNote("node %s: %v", n, err)
}

// resolveRead handles the reply a to a read that overlaps prepared transactions. The reply has the bytes without the changes of
// those transactions, followed by a list of them. Whether the bytes are current depends on the transactions' outcomes, so
// resolveRead asks the home company of each:
//
//   - Undecided: the transaction had not committed when the bytes were read, so they are right without it.
//   - Committed: the bytes are outdated. resolveRead commits the transaction in this company too, and reads again.
//   - Ended: the transaction was either aborted, or committed and is no longer prepared anywhere. The home does not say which.
//     resolveRead notes it in r.endedTxns, and has the read repeated. If the next reply still lists it as prepared, it must
//     have been aborted, so the bytes are right without it.
//
// resolveRead returns the final reply, or nil if the caller must repeat the read.
func (r *request) resolveRead(ctx context.Context, a *message.Message) *message.Message {
	if uint64(len(a.Data)) < a.Size { // a.Size is the number of bytes that precede the list
		return nil
	}
	doubts, err := message.ParseDoubts(a.Data[a.Size:])
	if err != nil {
		return nil
	}

	for _, d := range doubts {
		if slices.Contains(r.endedTxns, d.Txn) {
			continue // it had ended before this read and is still prepared, so it was aborted
		}
		m := message.New(message.LOOK) // with a transaction, LOOK asks for its state
		m.Txn = d.Txn
		reply, err := r.client.Do(ctx, d.Home, m)
		if message.CodeOf(err) == message.Unavailable {
			// Record the reason as the result of a whole round, so that giveUp shows it if time runs out.
			why := "the data is locked by a transaction whose coordinator, company " + d.Home.String() + ", is unavailable"
			r.outcome.declined = refusalReason{message.Unavailable, why}
			r.outcome.endRound()
		}
		if err != nil || reply.Status != message.Done {
			return nil
		}

		switch reply.LookReply().State {
		case message.TxnCommitted:
			if r.client.SendTxnOp(ctx, r.route.company, message.COMMITPREPARED, d.Txn) != nil { // the home will complete the commit
				return nil
			}
			m := *r.m
			again, _ := r.client.DoNumbered(ctx, r.route.company, &m) // nil after an error
			return again
		case message.TxnEnded:
			r.endedTxns = append(r.endedTxns, d.Txn)
			return nil
		}
	}

	// No transaction has committed, so the bytes are current. Return them without the list.
	final := *a
	final.Status = message.Done
	final.Text = ""
	final.Data = a.Data[:a.Size]
	return &final
}
