package rpc

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"dmalloc/message"
)

// This file sends requests to a lease holder: the node that caches pages for this client. See "Leases" in package client.
//
// With write-back, the holder may absorb a write, which means that it caches the bytes without logging them. Only the holder
// then knows that the write was applied. It knows that only within one session, which ends when the node restarts.
//
// A request reaches the holder in one of two ways:
//
//   - LEASE, RELEASE and SYNC go only to the holder, which forwards them to the leader if necessary (AskHolder).
//   - A READ, WRITE, CAS, ADD or FREE inside a lease goes to the holder first, and to the leader if the holder does not serve it
//     (runAtHolder).

// Holder returns the node that holds leases for this client: the user's node or, without one, the node last heard from.
//
// If the user's node has been removed from the cluster, the oldest node replaces it. That choice does not change when nodes fail
// or join, so a later Sync goes to the node that has the cached writes.
func (cl *Client) Holder() message.NodeID {
	if replacesHolder(cl, cl.Config.Home) {
		return cl.Directory().Present()[0].ID // Present lists the nodes that have not been removed, oldest first
	}
	if cl.Config.Home != message.NoNode {
		return cl.Config.Home
	}

	best := cl.Directory().Present()[0].ID
	var latest time.Time
	for _, n := range cl.Directory().Present() {
		if heard := cl.Config.Carrier.Heard(n.ID); heard.After(latest) {
			best = n.ID
			latest = heard
		}
	}
	return best
}

// replacesHolder reports whether a node has been removed, so that another one holds this client's leases. The client inside a node
// never changes its holder.
func replacesHolder(cl *Client, id message.NodeID) bool {
	n := cl.Directory().Node(id)
	return n != nil && n.Gone && !cl.Config.InNode
}

// AskHolder sends a message only to the node that holds leases for this client, and retries until that node replies or ctx ends.
// The reply may be a refusal. If the node turns out to be removed, its replacement gets the message as a new request.
func (cl *Client) AskHolder(ctx context.Context, holder message.NodeID, c message.CompanyID, m *message.Message) (*message.Message, error) {
	if m.Op.Logged() {
		cl.AssignSeq(m)
		defer cl.seqs.End(m.Seq)
	} else {
		// The holder reports lost writes only once. A random number lets it recognize a retry, and repeat the report.
		m.Client = cl.id
		m.Seq = rand.Uint64() | 1 // never 0
	}

	r := cl.request(ctx, c, m)
	defer r.close()
	addNameChecks(r.intent.lookups, m) // if the address came from a name, the company must check that name
	r.route.only = holder
	a, err := r.run(ctx).answer()
	if err != nil && ctx.Err() == nil && replacesHolder(cl, holder) {
		return cl.AskHolder(ctx, cl.Holder(), c, m)
	}
	return a, err
}

// runAtHolder asks a lease holder first, if one of the client's leases covers the bytes of the request. It reports whether the
// request has ended.
func (r *request) runAtHolder(ctx context.Context) (end result, over bool) {
	n, write, ok := accessedBytes(r.m)
	if !ok || r.m.Token != 0 { // Token identifies a lease, so the sender has already chosen one
		return result{}, false
	}
	l, covered := r.client.Leases.Covering(r.m.Address, n, write, r.begin)
	if !covered {
		return result{}, false
	}
	if err := r.fence(); err != nil { // a restore has invalidated the request
		return result{}, false // request.run repeats the check, and reports the error
	}

	r.client.identifyUser(ctx, r.m) // if the lease has ended, the node may serve the request as the leader, which checks access
	reply, err := r.tryHolder(ctx, l)
	switch {
	case reply != nil:
		return answered(reply), true
	case err != nil:
		return result{err: err, mayBeApplied: true}, true
	case ctx.Err() != nil:
		return r.unanswered(ctx), true
	}
	return result{}, false
}

// tryHolder sends the request to the holder of a lease that covers its bytes. If it returns nil, nil, the caller must send the
// request to the leader, under the same sequence number.
//
// The holder may absorb a WRITE that has the flag WriteBack, and then sets the flag in its reply. A READ under a write-back lease
// has the flag too, because the holder shows absorbed writes only to reads that have it.
//
// r.ask passes each reply of the holder to handleHolderReply, below, which reports back through two flags. It sets
// r.route.holderRefused if the holder has certainly not applied the request, which may then go to the leader. It sets
// r.route.sessionChanged if the holder has restarted, so that it can no longer tell whether it absorbed the write.
func (r *request) tryHolder(ctx context.Context, l HeldLease) (*message.Message, error) {
	if err := r.intent.scopeErr; err != nil { // the context carries a transaction or a snapshot
		return nil, err
	}

	// A write with an idempotency key (Keyed) may be retried at any node, and a write with a receipt must be provable. Both must
	// therefore go through the log, and may not be absorbed.
	needsLog := r.client.seqs.Keyed || r.m.Flags&message.Receipt != 0
	absorb := l.WriteBack && r.m.Op == message.WRITE && !needsLog
	if absorb {
		value := r.m.Value
		r.m.Flags |= message.WriteBack
		r.m.Value = l.Session // only this session of the holder may absorb the write
		defer func() {
			r.m.Flags &^= message.WriteBack
			r.m.Value = value
		}()
	} else if l.WriteBack && r.m.Op == message.READ { // without the flag, the read would not see absorbed writes
		r.m.Flags |= message.WriteBack
		defer func() { r.m.Flags &^= message.WriteBack }()
	}

	r.route.lease = &l // marks the following attempts as attempts at the holder
	defer r.leaveHolder(l)
	for round := 0; ; round++ {
		if reply, _ := r.ask(ctx, l.Node); reply != nil { // the other result is a redirect, which a holder's reply never yields
			return reply, nil
		}
		if r.route.holderRefused || ctx.Err() != nil {
			return nil, nil
		}

		maybeAbsorbed := absorb && r.mayBeApplied()
		queueFull := message.CodeOf(r.outcome.lastErr) == message.Busy // this client's own queue; the holder is not at fault
		if queueFull && !maybeAbsorbed {
			return nil, nil
		}

		// For a short while, let further requests go to the leader without waiting for a silent holder. Config.Attempt is the time
		// for which a node may be silent.
		if r.route.isSilent(l.Node) {
			r.client.Leases.Skip(l, time.Now().Add(4*r.client.Config.Attempt))
		}

		// A request that cannot have been absorbed goes to the leader. Otherwise only the holder knows the outcome, so it is asked
		// again until the lease expires or sessionChanged is set. afterHolderAttempt (retry.go) has this rule.
		switch r.afterHolderAttempt(l, maybeAbsorbed) {
		case holderAskLeader:
			return nil, nil
		case holderGiveUp:
			return nil, message.Errorf(message.Timeout,
				"the write at %s may still be cached on node %s, which held a lease on it and is now unreachable; the outcome is unknown; read the data, and write it again if it is missing",
				r.m.Address, l.Node)
		case holderAskAgain:
			reply, outOfTime := r.backoff(ctx, round) // a late reply or refusal may arrive during the wait
			if reply != nil || outOfTime || r.route.holderRefused {
				return reply, nil
			}
		}
	}
}

// leaveHolder redirects the request from the holder to the leader. It discards the holder's later replies, because the client could
// no longer tell whether the leader has applied the request too. The holder may still apply the attempts in flight (OUTCOME2).
func (r *request) leaveHolder(l HeldLease) {
	r.route.lease = nil
	for r.attempts.anyInFlight() { // no other node has been asked yet (ROUTE2)
		r.abandon(r.attempts.inFlight[0])
	}
	r.route.clearSilent(l.Node) // the node may also be an owner, and gets a new chance as such
}

// handleHolderReply returns a lease holder's reply if it is final. Otherwise it sets the flags that tryHolder reads.
func (r *request) handleHolderReply(l HeldLease, reply *message.Message) *message.Message {
	// step is holderFinish for a final reply, and holderAskLeader for a refusal that proves that no attempt was absorbed. Otherwise
	// it is holderInconclusive, and tryHolder decides whether to ask again.
	step := r.afterHolderReply(l, reply)
	if step == holderFinish {
		return reply
	}
	if reply.Status == message.Retry { // the holder accepted the attempt but could not finish it, so it may have been applied
		r.outcome.record(endUnfinished)
		return nil
	}
	r.outcome.record(endRefused)

	switch reply.Status {
	case message.NotLeader, message.Stale, message.Fenced: // the node does not hold this lease, or no longer does
		r.client.Leases.Remove(l)
	}
	if reply.Status == message.NotLeader && reply.Final != message.NoNode { // in this reply, Final is the leader
		r.route.learnLeader(reply.Final, reply.Term)
	}

	if step == holderAskLeader {
		r.route.holderRefused = true
	} else { // an earlier attempt may have been absorbed, and the refusal is not from the session that holds the lease
		r.route.sessionChanged = reply.Status == message.Fenced
	}
	return nil
}

// giveUpHolder returns the error for a request of AskHolder that got no final reply. state tells the user what the request has
// done, such as "nothing was changed".
func (r *request) giveUpHolder(ctx context.Context, state string) error {
	holder := r.route.only
	switch {
	case len(r.route.silent) > 0:
		advice := r.client.Remedy(ctx, []message.NodeID{holder}, "run `status`, or connect to another node")
		return message.Errorf(message.Unavailable, "node %s, the lease holder for this request, is unreachable; %s; %s", holder, state, advice)
	case r.outcome.lastRefusal == message.Done: // the node has refused nothing; it was only slow
		return Expired(ctx, "waiting for node "+holder.String(), state)
	}

	why := "it was busy"
	if r.outcome.lastErr != nil {
		why = r.outcome.lastErr.Error()
	}
	return message.Errorf(message.Unavailable, "node %s refused the request: %s; %s; try again", holder, why, state)
}

// leasedText is the error text for a request that timed out waiting for the leases in all. It lists their holders and expiry
// times. state is as in giveUpHolder.
func leasedText(company message.CompanyID, m *message.Message, all []message.Lease, state string) string {
	subject := fmt.Sprintf("company %s", company)
	if m.Address != 0 {
		subject = m.Address.String()
	}
	if len(all) == 0 {
		return fmt.Sprintf("%s is leased by another node, which did not release it in time; %s; run `leases` to see the holder", subject, state)
	}
	if l := all[0]; l.Mapped { // the lease stands for the programs that share the memory
		return fmt.Sprintf("programs have mapped the allocation at %s, and its home node, %s, did not recall their pages in time; %s; run `maps` to list the programs, or `faults` to check for cut links", l.Address, l.Holder, state)
	}

	const maxListed = 3
	var words []string
	for i, l := range all {
		if i == maxListed {
			words = append(words, fmt.Sprintf("%d more", len(all)-maxListed))
			break
		}
		doing := "for reading"
		if l.Mode == "w" {
			doing = "for writing"
		}
		left := time.Duration(l.LeftMS) * time.Millisecond
		words = append(words, fmt.Sprintf("node %s holds %s at %s %s (token %d, expires within %v)",
			l.Holder, message.SizeText(l.Size), l.Address, doing, l.Token, left))
	}
	return fmt.Sprintf("%s is leased and was not released in time: %s; %s; try again after the lease expires, or run `release` on the holder", subject, strings.Join(words, ", "), state)
}

// accessedBytes returns how many bytes at m.Address an operation accesses, and whether it changes them. ok is false for operations
// that a lease holder does not serve.
func accessedBytes(m *message.Message) (n uint64, write, ok bool) {
	switch m.Op {
	case message.READ:
		return m.Size, false, m.Value == 0 // a catch-up read asks about the log
	case message.WRITE:
		return uint64(len(m.Data)), true, true
	case message.CAS, message.ADD:
		return 8, true, true
	case message.FREE:
		return 1, true, true // its size is not known here
	}
	return 0, false, false
}
