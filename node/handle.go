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
// the operation's handler (see paths.go), and completes and counts the reply. An operation without a handler goes to route.
func (n *Node) Handle(m *message.Message, reply func(*message.Message)) {
	begin := time.Since(n.started) // cheaper than time.Now, which reads the wall clock as well as the monotonic one

	// answer receives the handler's reply a. It completes that reply, records statistics, and passes it to the caller.
	answer := func(a *message.Message) {
		// The request was refused only because this node did not know its table, and the node has fetched the definition since.
		// Serving it again here spares the client a backoff. The table is known now, so the second pass is not refused for that.
		if fence.MayServeAgain(a) {
			n.Handle(m, reply)
			return
		}

		if m.WantsBrief() && len(a.Data) > message.ShortData {
			a.Omit(uint64(len(a.Data)))
		}
		a.Source = n.cfg.ID
		a.Target = m.Source
		if m.Flags&message.Traced != 0 { // the caller wants to know which nodes the request passed through
			a.Path = m.Path
		}
		if a.Status == message.OutOfMemory && m.Op.Spec().Target == message.ToCompany {
			n.resources.ExplainRefusal(a) // if the cause is an owner's full disk, names that owner
		}
		n.packer.Answered(m, a) // counts the company's load, and tells an allocating client how much space is left

		took := time.Since(n.started) - begin

		// A CHANGE that acquires a lock may have waited for the lock's holder, which does not count as latency. Package lockqueue
		// has replaced the request's DelayMS, the client's limit for that wait, with the actual wait. If it has not, the limit
		// may exceed took, hence the min.
		if m.Op == message.CHANGE {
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

	// The caller wants to know that the request has arrived. ALIVE is an extra, early reply, and the real one follows.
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

	if refusal := n.compare.Refusal(m); refusal != nil { // the local replica has differed from another owner
		answer(refusal)
		return
	}

	// A planned stop waits for the requests for jobs, so they are counted until they are answered.
	if m.Op == message.JOB || m.Op == message.JOBRUN {
		counted := n.admitJob(m, answer)
		if counted == nil { // the node is stopping, and admitJob has already refused the request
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
	case message.PEER: // in a new cluster, the other founders need this node's answer to begin their own start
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
	if failed := n.recovery.Unstarted(*c); len(failed) > 0 { // the local replica has failed to start, and State says why
		return fmt.Sprintf("the replica on node %s is not serving: %s", n.cfg.ID, failed[0].State)
	}
	// The directory lists this node as a founder of a restored or recovered company, but its replica has not started yet.
	foundsHere := func(f message.Founder) bool { return f.Node == n.cfg.ID && c.Owner(f.Replica) != nil }
	if c.Generation > 0 && slices.ContainsFunc(c.Founders, foundsHere) {
		return fmt.Sprintf("node %s is still loading the restored data of company %s", n.cfg.ID, id)
	}
	return fmt.Sprintf("node %s is not an owner of company %s; its owners are nodes %v", n.cfg.ID, id, c.OwnerNodes())
}

const queryTimeout = service.QueryTimeout

// query runs f in one of the node's query slots (see runSlow), and replies with the result of f, encoded as JSON.
func (n *Node) query(
	m *message.Message,
	reply func(*message.Message),
	timeout time.Duration,
	f func(ctx context.Context) (any, error),
) {
	service.Query(host{n}, m, reply, timeout, f)
}

// runSlow runs f in a new goroutine, and replies with its result. It is for work that may block on SQLite or the disk. Each such
// goroutine takes one of maxQueries query slots. If all are in use, runSlow replies Busy.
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
