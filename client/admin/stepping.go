package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/stepping"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file lets a user step through Raft by hand. Under the fault `raft hold`, a company's timers stop, and each replica queues
// the messages that it wants to send. The client acts as the network and the clock:
//
//  1. newStepper asks every replica for its state and its queued (pending) messages.
//  2. stepper.number has the replicas give each pending message an ID that is unique in the company, by which the user names it.
//  3. stepper.dispose delivers or drops a message, or stepper.timeout expires a timer. Both compare the replica's state before
//     and after, to explain what happened.
//
// Package stepping defines the requests.

// lookTimeout is how long a stepper waits for a replica's state before it does without that replica.
const lookTimeout = 8 * time.Second

// StepRaft delivers or drops pending messages of a company that is under the fault `raft hold`, or expires the timer of one of its
// replicas. It returns the steps that it has taken, even if it fails. RaftLogs lists the pending messages.
func (ac AdminClient) StepRaft(
	ctx context.Context, company message.CompanyID, a stepping.Action,
) (steps []stepping.Step, err error) {
	if err := cmp.Or(scope.Refuse(ctx), idempotency.Refuse(ac.rpc, "stepping Raft")); err != nil {
		return nil, err
	}
	if len(a.IDs) > stepping.MaxIDs {
		return nil, message.Errorf(message.InvalidArgument,
			"%d messages were given, but the limit is %d; nothing was changed", len(a.IDs), stepping.MaxIDs)
	}

	ac.refreshQuickly(ctx)
	s, err := ac.newStepper(ctx, company, nil) // with all owners
	if err != nil {
		return nil, err
	}

	if a.Do == stepping.Timeout {
		step, err := s.timeout(ctx, a.Node)
		if err != nil {
			return nil, err
		}
		return []stepping.Step{step}, nil
	}

	ids, err := chooseMessages(a, s.pending())
	if err != nil {
		return nil, err
	}
	for _, id := range ids {
		step, err := s.dispose(ctx, id, a.Do)
		if err != nil {
			return steps, err
		}
		steps = append(steps, step)
	}
	return steps, nil
}

// chooseMessages returns the numbers of the messages that an action delivers or drops.
func chooseMessages(a stepping.Action, pending []raftlog.Message) ([]uint64, error) {
	takesOldest := len(a.IDs) == 0 && a.Do == stepping.Deliver
	switch {
	case a.Select == nil && !takesOldest:
		return a.IDs, nil
	case len(pending) == 0:
		return nil, message.Errorf(message.Missing, "no message is pending; write something, or run `raft timeout NODE`")
	case a.Select == nil:
		return []uint64{pending[0].ID}, nil
	}

	if ids := a.Select.Of(pending); len(ids) > 0 {
		return ids, nil
	}
	route := ""
	if len(a.Select.From) > 0 {
		route += " from " + rpc.Nodes(a.Select.From)
	}
	if len(a.Select.To) > 0 {
		route += " to " + rpc.Nodes(a.Select.To)
	}
	return nil, message.Errorf(message.Missing, "no message%s is pending; run `raft` to list the messages", route)
}

// FindProposal waits briefly until a held leader's log has the request with the given trace ID. It returns the zero Entry otherwise.
func (ac AdminClient) FindProposal(
	ctx context.Context, company message.CompanyID, leader message.NodeID, request uint32,
) (raftlog.Entry, error) {
	if err := scope.Refuse(ctx); err != nil {
		return raftlog.Entry{}, err
	}
	s := &stepper{ac: ac, company: company}
	r, err := s.call(ctx, leader, stepping.Request{Do: stepping.Find, Count: uint64(request)}) // for Find, Count is the trace ID
	return r.Found, err
}

// Steered returns a context in which a Heap calls choose before it sends a change to a company. fixed is the node that OnNode has
// set, or NoNode. If choose returns a node, the change goes only there, and is sent only once.
func Steered(
	ctx context.Context, choose func(m *message.Message, fixed message.NodeID) (message.NodeID, error),
) context.Context {
	return rpc.Steer(ctx, choose)
}

// stepper sends the requests of package stepping to the replicas of one company.
type stepper struct {
	ac       AdminClient
	company  message.CompanyID
	epoch    uint64                              // the directory's epoch if the company's membership is changing, and otherwise 0
	next     uint64                              // the lowest unused message ID
	replicas map[message.NodeID]stepping.Replica // those that have answered
}

// newStepper collects the state of the replicas on the given nodes. If nodes is nil, it asks all owners that may be running.
func (ac AdminClient) newStepper(ctx context.Context, company message.CompanyID, nodes []message.NodeID) (*stepper, error) {
	d := ac.rpc.Directory()
	c := d.Company(company)
	if c == nil {
		return nil, noSuchCompany(d, company)
	}

	s := &stepper{ac: ac, company: company, replicas: map[message.NodeID]stepping.Replica{}}
	if c.Changing() {
		s.epoch = d.Epoch
	}
	if nodes == nil {
		// Start with every owner as "unreachable". addProcessStates replaces that state for those that are dead or paused.
		all := unreachableOwners(c)
		ac.addProcessStates(ctx, all)
		for _, r := range all {
			if r.State == raftlog.Unreachable { // so this one may be running
				nodes = append(nodes, r.Node)
			}
		}
	}

	err := s.askAll(ctx, nodes, stepping.Look) // only reports the state; an error matters only if no replica answers
	if len(s.replicas) == 0 {
		if err != nil {
			return nil, err
		}
		return nil, message.Errorf(message.Unavailable, "no owner of company %s is running; run `revive all`", company)
	}
	s.number(ctx)
	return s, ctx.Err()
}

// call sends one request, and does not record the reply.
func (s *stepper) call(ctx context.Context, n message.NodeID, q stepping.Request) (r stepping.Replica, err error) {
	q.Next = s.next
	q.Epoch = s.epoch
	a, err := s.ac.rpc.AskNode(ctx, n, q.Message(s.company))
	for a != nil && a.Status == message.Busy && wait.Sleep(ctx, leaderPollInterval) { // after Busy, the request is safe to repeat
		a, err = s.ac.rpc.AskNode(ctx, n, q.Message(s.company))
	}
	if err == nil {
		err = json.Unmarshal(a.Data, &r)
	}
	return r, err
}

// ask sends a request to one replica and records the reply. The replica also assigns IDs to its new messages (q.Number), unless
// the request is Send, which releases one message. The sender of that may be a leader that is already reacting to the receiver's
// progress, and those messages must not be numbered yet.
func (s *stepper) ask(ctx context.Context, n message.NodeID, q stepping.Request) (stepping.Replica, error) {
	q.Number = q.Do != stepping.Send
	r, err := s.call(ctx, n, q)
	s.record(n, r, err)
	return r, err
}

// record stores the state that node n has reported, or forgets the node if the request has failed.
func (s *stepper) record(n message.NodeID, r stepping.Replica, err error) {
	s.replicas[n] = r
	s.next = max(s.next, r.NextID)
	if err != nil {
		delete(s.replicas, n)
	}
}

// askAll sends a request to several replicas at once. It returns the first error, preferring one that is not Unavailable.
func (s *stepper) askAll(ctx context.Context, nodes []message.NodeID, do string) (err error) {
	ctx, cancel := s.ac.rpc.WithTimeout(ctx, lookTimeout)
	defer cancel()
	replies := make([]stepping.Replica, len(nodes))
	errs := make([]error, len(nodes))
	var asking sync.WaitGroup
	for i, n := range nodes {
		asking.Go(func() { replies[i], errs[i] = s.call(ctx, n, stepping.Request{Do: do}) })
	}
	asking.Wait()

	for i, n := range nodes {
		s.record(n, replies[i], errs[i])
		replaceable := err == nil || message.CodeOf(err) == message.Unavailable
		if errs[i] != nil && replaceable {
			err = errs[i]
		}
	}
	return err
}

// isRunning reports whether the replica on node n has answered its last request.
func (s *stepper) isRunning(n message.NodeID) bool {
	_, ok := s.replicas[n]
	return ok
}

// nodes returns the nodes whose replicas have answered, in ascending order.
func (s *stepper) nodes() []message.NodeID { return slices.Sorted(maps.Keys(s.replicas)) }

// number asks each replica in turn to assign IDs to its new messages (STEPPING2). It then tells all of them the next unused ID, so
// that an ID is not reused when its replica dies.
func (s *stepper) number(ctx context.Context) {
	used := map[uint64]bool{}
	for _, n := range s.nodes() {
		var again []uint64 // the IDs that the replica must assign anew: 0 for a new message, and those that another replica has used
		for _, m := range s.replicas[n].Pending {
			if m.ID == 0 || used[m.ID] {
				again = append(again, m.ID)
			}
			used[m.ID] = true
		}
		if again != nil {
			_, _ = s.ask(ctx, n, stepping.Request{Do: stepping.Look, Again: again}) // a replica that fails is left out
		}
	}

	upToDate := func(n message.NodeID) bool { return s.replicas[n].NextID == s.next }
	_ = s.askAll(ctx, slices.DeleteFunc(s.nodes(), upToDate), stepping.Look)
}

// pending returns the numbered messages, oldest first.
func (s *stepper) pending() []raftlog.Message {
	all := []raftlog.Message{}
	for _, r := range s.replicas {
		all = append(all, r.Pending...)
	}
	slices.SortFunc(all, func(a, b raftlog.Message) int { return cmp.Compare(a.ID, b.ID) })
	return slices.DeleteFunc(all, func(m raftlog.Message) bool { return m.ID == 0 })
}

// timeout lets an election timeout pass for all replicas, and expires the timer of the replica on node n.
func (s *stepper) timeout(ctx context.Context, n message.NodeID) (stepping.Step, error) {
	before, ok := s.replicas[n]
	if !ok {
		return stepping.Step{}, message.Errorf(message.InvalidArgument,
			"node %s has no replica of company %s that answers; run `raft %[2]s` to list the replicas", n, s.company)
	}
	// A voter ignores a request for its vote while it has recently heard from a leader, so time must pass for all of them.
	if before.Role != raftlog.Leader && before.Role != raftlog.Learner {
		_ = s.askAll(ctx, s.nodes(), stepping.Age) // a replica that fails is left out
	}

	after, err := s.ask(ctx, n, stepping.Request{Do: stepping.Timeout})
	s.number(ctx)
	return stepping.ExplainTimeout(before, after), err
}

// dispose delivers or drops the pending message id. do is stepping.Deliver or stepping.Drop.
func (s *stepper) dispose(ctx context.Context, id uint64, do string) (step stepping.Step, err error) {
	pending := s.pending()
	i := slices.IndexFunc(pending, func(m raftlog.Message) bool { return m.ID == id })
	if i < 0 {
		return step, message.Errorf(message.Missing, "message %d is not pending; run `raft` to list the messages", id)
	}

	m := pending[i]
	lost := func(why string) stepping.Step {
		return stepping.Step{
			Message:  &m,
			Node:     m.To,
			Lost:     true,
			Text:     "misses it, because " + why,
			Detailed: "not delivered, because " + why,
			Sent:     []uint64{},
		}
	}

	// Have the receiver prepare for the message, and note its state.
	var before stepping.Replica
	if s.isRunning(m.To) && do == stepping.Deliver {
		before, _ = s.ask(ctx, m.To, stepping.Request{Do: stepping.Expect, About: m}) // on failure, it no longer counts as running
	}

	// If the message is not to be delivered, or cannot be, have the sender drop it.
	if ctx.Err() != nil || !s.isRunning(m.To) || do == stepping.Drop {
		_, err := s.ask(ctx, m.From, stepping.Request{Do: stepping.Drop, About: m})
		if do == stepping.Drop {
			return lost("the message was dropped"), err
		}
		return lost("it is dead, paused or unreachable"), err
	}

	// The sender releases the message, and the receiver waits until its count of arrived messages has grown.
	sender, err := s.ask(ctx, m.From, stepping.Request{Do: stepping.Send, About: m})
	if err != nil || sender.Lost != "" { // Lost says why the message could not be sent
		return lost(sender.Lost), err
	}

	after, err := s.ask(ctx, m.To, stepping.Request{Do: stepping.Await, About: m, Count: before.Arrived})
	if s.epoch != 0 { // the membership is changing, so the leader may react to the progress of a learner
		s.awaitReaction(ctx, after)
	}
	s.number(ctx)

	step = stepping.Explain(m, before, after)
	if after.Arrived == before.Arrived {
		step.Lost = true
		step.Text = "has not got it in time; the network has lost or delayed it"
	}
	return step, err
}

// promotionWait is how long a step waits for the leader to promote a learner that has caught up.
const promotionWait = 4 * time.Second

// awaitReaction lets the leader react to the new state of a replica. The leader asks a learner for its progress outside Raft, which
// can fail on a busy machine. The promotion would then appear between two steps, and `raft step all` would deliver it unseen.
func (s *stepper) awaitReaction(ctx context.Context, receiver stepping.Replica) {
	patience, cancel := wait.Within(ctx, promotionWait)
	defer cancel()
	for {
		_ = s.askAll(ctx, s.nodes(), stepping.Look)
		if !s.owesPromotion(receiver) || !wait.Sleep(patience, leaderPollInterval) {
			return
		}
	}
}

// owesPromotion reports whether r is a learner that has its leader's whole log, and knows that it is committed.
func (s *stepper) owesPromotion(r stepping.Replica) bool {
	if r.Role != raftlog.Learner || r.Leader == nil {
		return false
	}
	leader := s.replicas[*r.Leader]
	return leader.Role == raftlog.Leader && leader.Last == r.Commit
}
