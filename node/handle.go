package node

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/tables/fence"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Handle serves a request from this node's own client, or one from the network that handleRemote has authorized. It calls
// the operation's handler (see paths.go), and completes and counts the reply.
func (n *Node) Handle(m *message.Message, reply func(*message.Message)) {
	begin := time.Since(n.started) // reads one clock; Now would read two
	answer := func(a *message.Message) {
		if fence.MayServeAgain(a) { // spares the client a backoff
			n.Handle(m, reply)
			return
		}

		a.Source = n.cfg.ID
		a.Target = m.Source
		if m.Flags&message.Traced != 0 {
			a.Path = m.Path
		}
		if a.Status == message.OutOfMemory && m.Op.Spec().Target == message.ToCompany {
			n.resources.ExplainRefusal(a)
		}
		n.packer.Answered(m, a)

		took := time.Since(n.started) - begin
		if m.Op == message.CHANGE { // waiting for a lock's holder is not latency
			delayMS := min(m.LockRequest().DelayMS, uint64(took.Milliseconds()))
			took -= time.Duration(delayMS) * time.Millisecond
		}
		n.stats.Observe(m.Op, a.Status, took)
		n.audit.Answered(m, a.Status, took)
		reply(a)
	}

	defer func() {
		if r := recover(); r != nil { // a bug must fail one request, not the node
			n.cfg.Log.Error("request failed", "message", m.String(), "panic", r, "stack", string(debug.Stack()))
			answer(m.Answer(message.Internal, fmt.Sprintf("internal error on node %s while handling %s; see the node's log for details", n.cfg.ID, m.Op)))
		}
	}()

	if m.Flags&message.NeedCallback != 0 {
		alive := m.Answer(message.Done, "")
		alive.Op = message.ALIVE
		alive.Source = n.cfg.ID
		reply(alive)
	}

	if !n.servesWhileOpening(m.Op) && !n.open.Load() {
		answer(m.Answer(message.Unavailable, fmt.Sprintf("node %s %s, so wait and try again; nothing was changed", n.cfg.ID, health.Opening)))
		return
	}

	if m.Op == message.JOB || m.Op == message.JOBRUN {
		counted := n.admitJob(m, answer)
		if counted == nil {
			return
		}
		answer = counted
	}

	if h := n.services.Handler(m.Op); h != nil {
		h(m, answer)
		return
	}
	n.route(m, answer)
}

// servesWhileOpening reports whether the node answers an operation before its replicas are open.
func (n *Node) servesWhileOpening(op message.Op) bool {
	switch op {
	case message.GOROUTINES, message.JOURNAL, message.TRACE: // they help to diagnose a slow start
		return true
	case message.PEER: // it lets the other founders begin their start
		return n.founding.Load()
	}
	return false
}

// precheck refuses a request that is invalid in every state, before it costs a log entry or reaches a leased copy. It reports
// whether the request may proceed.
func (n *Node) precheck(m *message.Message, reply func(*message.Message)) bool {
	refusal := company.Precheck(m)
	if refusal == nil {
		return true
	}
	n.stats.Refused.Add(1)
	reply(refusal)
	return false
}

// redirect replies Stale to a request for a company that this node does not own, so that the client refreshes its directory.
func (n *Node) redirect(m *message.Message, reply func(*message.Message)) {
	d := n.directory.Load()
	a := m.Answer(message.Stale, n.whyNoReplica(d, m.Company))
	a.Epoch = d.Epoch
	reply(a)
}

// whyNoReplica returns the text of a redirect.
func (n *Node) whyNoReplica(d *message.Directory, id message.CompanyID) string {
	c := d.Company(id)
	if c == nil { // the sender may have a newer directory
		return fmt.Sprintf("node %s knows only companies 0 to %d, not company %s; if a node has just been added, try again", n.cfg.ID, len(d.Companies)-1, id)
	}
	if failed := n.recovery.Unstarted(*c); len(failed) > 0 {
		return fmt.Sprintf("the replica on node %s is not serving: %s", n.cfg.ID, failed[0].State)
	}
	foundsHere := func(f message.Founder) bool { return f.Node == n.cfg.ID && c.Owner(f.Replica) != nil }
	if c.Generation > 0 && slices.ContainsFunc(c.Founders, foundsHere) {
		return fmt.Sprintf("node %s is still loading the restored data of company %s", n.cfg.ID, id)
	}
	return fmt.Sprintf("node %s is not an owner of company %s; its owners are nodes %v", n.cfg.ID, id, c.OwnerNodes())
}

const queryTimeout = service.QueryTimeout

// query is like runSlow, but encodes the result of f as JSON.
func (n *Node) query(
	m *message.Message,
	reply func(*message.Message),
	timeout time.Duration,
	f func(ctx context.Context) (any, error),
) {
	service.Query(host{n}, m, reply, timeout, f)
}

// runSlow runs f in a new goroutine, for work that may block on SQLite or the disk. It replies Busy if all query slots are in use.
func (n *Node) runSlow(
	m *message.Message,
	reply func(*message.Message),
	timeout time.Duration,
	f func(ctx context.Context) (*message.Message, error),
) {
	select {
	case n.querySlots <- struct{}{}:
	default:
		reply(m.Answer(message.Busy, fmt.Sprintf("node %s is already running the maximum of %d queries; try again", n.cfg.ID, maxQueries)))
		return
	}

	started := n.spawn(func() {
		defer func() { <-n.querySlots }()
		ctx, cancel := wait.Within(n.ctx, timeout)
		defer cancel()
		a, err := f(ctx)
		if err != nil {
			a = m.Fail(err)
		}
		reply(a)
	})
	if !started {
		<-n.querySlots
		reply(m.Answer(message.Unavailable, "the node is shutting down; nothing was changed"))
	}
}
