package rpc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A request normally follows redirects to its company's leader. To study Raft, a user can instead confine it to one node, and see
// how that node answers. A context carries the confinement in two forms, which may be combined:
//
//	WithFixedNode  names one node for all requests, except for lookups (UsesFixedNode)
//	Steer          supplies a function that chooses the node for each change, and overrides the fixed node

type fixedNodeKey struct{}

// WithFixedNode returns a context whose requests go to one node, without redirects or failover.
func WithFixedNode(ctx context.Context, n message.NodeID) context.Context {
	return context.WithValue(ctx, fixedNodeKey{}, n)
}

// FixedNode returns the node of a context from WithFixedNode.
func FixedNode(ctx context.Context) (message.NodeID, bool) {
	n, ok := ctx.Value(fixedNodeKey{}).(message.NodeID)
	return n, ok
}

type steerKey struct{}

// Chooser selects the only node for a change, or NoNode for the usual routing. fixed is the node of [WithFixedNode], or NoNode.
type Chooser = func(m *message.Message, fixed message.NodeID) (message.NodeID, error)

// Steer returns a context in which choose selects the node for each logged request.
func Steer(ctx context.Context, choose Chooser) context.Context {
	return context.WithValue(ctx, steerKey{}, choose)
}

// Confinement has what [WithFixedNode] and [Steer] have put into a context. The zero value confines no request.
type Confinement struct {
	fixed  bool
	node   message.NodeID // if fixed
	choose Chooser        // may be nil
}

// ConfinementOf returns the confinement of the requests that are sent with ctx.
func ConfinementOf(ctx context.Context) (c Confinement) {
	c.node, c.fixed = FixedNode(ctx)
	c.choose, _ = ctx.Value(steerKey{}).(Chooser)
	return c
}

// OnlyNode returns the node to which a request is confined, or NoNode.
func (c Confinement) OnlyNode(m *message.Message) (message.NodeID, error) {
	n := message.NoNode
	if c.fixed && UsesFixedNode(m) {
		n = c.node
	}
	if c.choose != nil && m.Op.Logged() {
		return c.choose(m, n)
	}
	return n, nil
}

// UsesFixedNode reports whether a request goes to the fixed node. The lookups of names and tables that precede a request do not,
// because the fixed node need not lead the companies that answer them.
func UsesFixedNode(m *message.Message) bool {
	lookup := m.Company == 0 || m.Op == message.TAGS // in the directory, or of the tag that ties a name to its allocation
	return m.Op.Logged() || !lookup
}

// fixedNodeRetryDelay is how long askFixedNode waits before it asks the node again after a temporary refusal.
const fixedNodeRetryDelay = 20 * time.Millisecond

// askFixedNode is [Client.Do] through one node. If the node cannot serve the request because of its role in Raft, the error
// explains that. sentBefore says that an earlier call with the same request may have been applied, and only affects the text of
// errors. The result sent says that this call may have been applied.
func (cl *Client) askFixedNode(
	ctx context.Context,
	n message.NodeID,
	m *message.Message,
	sentBefore bool,
) (_ *message.Message, sent bool, _ error) {
	outcome := "nothing was read"
	if m.Op.Logged() {
		outcome = "nothing was changed"
	}
	if sentBefore {
		outcome = "the outcome of an earlier attempt is unknown"
	}

	for {
		a, err := cl.Call(ctx, n, new(*m), 24*time.Hour) // in effect, only ctx limits the wait
		// The order matters: isTemporary takes some replies with the status Retry, and the later cases handle the rest.
		switch {
		case errors.Is(err, context.Canceled):
			return nil, true, err
		case err != nil && m.Op.Logged() && MaybeSent(err):
			return nil, true, message.Errorf(message.Unavailable, "node %s did not respond; the outcome is unknown", n)
		case err != nil:
			return nil, false, message.Errorf(message.Unavailable, "node %s is unreachable; %s", n, outcome)
		case isTemporary(m, a):
			if !wait.Sleep(ctx, fixedNodeRetryDelay) {
				return nil, false, message.Errorf(message.Timeout, "node %s could not serve the request in time (%s); %s", n, a.Status, outcome)
			}
		case a.Status == message.Retry && m.Op.Logged(): // the change may be in the node's log, but is not committed
			replica := cl.raftState(ctx, n, m.Company)
			return nil, true, message.Errorf(message.Unavailable, "%s", uncommittedText(replica, m.Company, a))
		case a.Status == message.Retry, a.Status == message.NotLeader:
			replica := cl.raftState(ctx, n, m.Company)
			return nil, false, message.Errorf(message.Unavailable, "%s; %s", notLeaderText(replica, m.Company, a), outcome)
		case a.Status == message.Stale && a.Index == 0: // the refusal is not from the log: the node has no replica of the company
			return nil, false, message.Errorf(message.Unavailable, "%s; %s", a.Text, outcome)
		default:
			return a, true, nil
		}
	}
}

// isTemporary reports whether the node that refused m will soon accept it: a lease is being recalled, a queue is full, or a
// transaction is committing the data that m reads.
func isTemporary(m, reply *message.Message) bool {
	if reply.Status == message.Retry {
		return !m.Op.Logged() && len(reply.Data) > 0 // the data lists the prepared transactions that block the read
	}
	return reply.Status == message.Leased || reply.Status == message.Busy
}

// MaybeSent reports whether a message may have reached its node, although sending it ended with err. Only the transport can rule
// that out.
func MaybeSent(err error) bool {
	var link interface{ MaybeSent() bool }
	return !errors.As(err, &link) || link.MaybeSent()
}

// raftState returns the state of a node's replica. Only Node is set if the node does not report it.
func (cl *Client) raftState(ctx context.Context, n message.NodeID, company message.CompanyID) raftlog.Replica {
	r := raftlog.Replica{Node: n}
	a, err := cl.Call(ctx, n, raftlog.Request(company, raftlog.Query{}), StatusWait)
	if err == nil && a.Status == message.Done {
		_ = json.Unmarshal(a.Data, &r)
	}
	return r
}

// notLeaderText explains why the replica r has refused a request with the reply a.
func notLeaderText(r raftlog.Replica, company message.CompanyID, a *message.Message) string {
	switch {
	case r.SteppedDown:
		return fmt.Sprintf("node %s led company %s in term %s, but its leader lease has expired, and it stepped down because no majority answered it", r.Node, company, message.TermText(r.Term))
	case r.Role == raftlog.Leader && r.LeaseMS == 0 && a.Status == message.Retry:
		return fmt.Sprintf("node %s believes that it leads company %s, but its leader lease has expired, and no majority answered to renew it", r.Node, company)
	case r.Leader != nil && *r.Leader != r.Node:
		return fmt.Sprintf("node %s is not the leader of company %s: it follows node %s in term %s", r.Node, company, *r.Leader, message.TermText(r.Term))
	case r.Leader == nil && r.Term != 0:
		return fmt.Sprintf("node %s is not the leader of company %s, and knows of none", r.Node, company)
	}
	return fmt.Sprintf("node %s refused the request: %s", r.Node, a.Text)
}

// uncommittedText explains why the replica r could not commit a change. It names no index, because the reply has none, and other
// requests may have been appended since.
func uncommittedText(r raftlog.Replica, company message.CompanyID, a *message.Message) string {
	if r.Last <= r.Commit { // the replica's log has no uncommitted entries, or its state is unknown
		return fmt.Sprintf("node %s could not finish the change: %s; the outcome is unknown", r.Node, a.Text)
	}
	return fmt.Sprintf("node %s could not commit the change: no majority has acknowledged the end of its log; the outcome is unknown until a leader commits or overwrites those entries; run `raft %s` to see them",
		r.Node, company)
}
