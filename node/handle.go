package node

import (
	"context"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"time"

	"dmalloc/election"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/company/tasks"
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
	if failed := n.unstarted(*c); len(failed) > 0 {
		return fmt.Sprintf("the replica on node %s is not serving: %s", n.cfg.ID, failed[0].State)
	}
	foundsHere := func(f message.Founder) bool { return f.Node == n.cfg.ID && c.Owner(f.Replica) != nil }
	if c.Generation > 0 && slices.ContainsFunc(c.Founders, foundsHere) {
		return fmt.Sprintf("node %s is still loading the restored data of company %s", n.cfg.ID, id)
	}
	return fmt.Sprintf("node %s is not an owner of company %s; its owners are nodes %v", n.cfg.ID, id, c.OwnerNodes())
}

// answerTest handles TEST, the ping. Nodes also use it to exchange reports of latencies, and to announce a shutdown.
func answerTest(n *Node, m *message.Message, reply func(*message.Message)) {
	a := m.Answer(message.Done, "")
	a.Data = m.Data
	a.Index = uint64(n.latency.Slack().Milliseconds())
	n.latency.Receive(m.Source, m.Data)
	q := m.PingRequest()
	if q.AskShutdown { // only a node that is shutting down asks
		n.documents.NoteShutdown(m.Source, q.Echo)
		n.holder.FlushAll()
	}
	message.Set(a, message.PingReply{Echo: q.Echo, ShuttingDown: q.AskShutdown && n.documents.ShuttingDown()})
	reply(a)
}

// answerDirectory handles DIRECTORY. It replies with the cached directory, or performs a linearizable read on request.
func answerDirectory(n *Node, m *message.Message, reply func(*message.Message)) {
	if m.Value == message.DirectoryLinearizable {
		n.readDirectory(m, reply)
		return
	}

	d := n.directory.Load()
	a := m.Answer(message.Done, "")
	a.Epoch = d.Epoch
	if m.Epoch > d.Epoch && n.refreshing.CompareAndSwap(false, true) { // the caller knows a newer directory
		started := n.spawn(func() {
			defer n.refreshing.Store(false)
			n.refreshDirectory()
		})
		if !started {
			n.refreshing.Store(false)
		}
	}
	if m.Epoch != d.Epoch || m.Epoch == 0 {
		a.Data = n.encodeDirectory(d)
	}
	reply(a)
}

// readDirectory performs a linearizable read of the directory on the local replica.
func (n *Node) readDirectory(m *message.Message, reply func(*message.Message)) {
	m.Company = 0
	r := n.owners.Replica(0)
	if r == nil {
		n.redirect(m, reply)
		return
	}

	r.Read(m, func(a *message.Message) {
		if a.Status == message.Done { // the replica's state lacks the current addresses and the per-process settings
			n.loadLocalDirectory()
			d := n.directory.Load()
			a.Epoch = d.Epoch
			a.Data = n.encodeDirectory(d)
		}
		reply(a)
	})
}

// Status returns this node's own status.
func (n *Node) Status() message.NodeStatus {
	s := message.NodeStatus{
		ID:          n.cfg.ID,
		Pid:         os.Getpid(),
		Address:     n.cfg.Listener.Addr().String(),
		Version:     n.cfg.Version,
		Boot:        n.identity.Boot,
		Incarnation: n.cfg.Incarnation,
		UptimeMS:    time.Since(n.started).Milliseconds(),
		Control:     n.cfg.Control,
	}

	use := n.memoryUse()
	s.Memory = use.Resident
	s.MemoryUse = &use
	if n.cfg.HTTP != nil {
		s.HTTP = n.cfg.HTTP.Addr().String()
	}
	s.CaughtUp = n.checkLeaders() == nil && !n.starting.Load()
	s.Stopping = n.stopping.Load()
	s.Cache = n.holder.Status()
	s.Work, _ = n.owners.Progress()
	s.TimeMS = time.Now().UnixMilli()
	s.DiskFree, s.DiskTotal = n.cfg.DiskSpace()
	s.DiskStalledMS = n.resources.DiskStalled().Milliseconds()
	s.SyncUS = n.latency.Sync().Microseconds()
	if timeout := n.owners.ElectionTimeout(); timeout > n.cfg.Settings.ElectionTimeout() {
		s.ElectionMS = timeout.Milliseconds()
	}
	s.Detector = n.detectorView()
	s.Jobs = n.jobs.Running()
	for _, other := range n.directory.Load().Nodes {
		if d := n.transport.Delay(other.ID); d > 0 {
			s.Delays = append(s.Delays, message.Delay{Node: other.ID, US: d.Microseconds()})
		}
	}

	if c := n.cfg.Certs; c != nil {
		s.Certificates = &message.CertificateStatus{
			ExpiresMS:          c.Expires().UnixMilli(),
			AuthorityExpiresMS: c.AuthorityExpires().UnixMilli(),
		}
	}

	s.Backup = n.snapshots.Backup()
	s.Paging = ctlsock.Paging(n.cfg.Settings.Cluster, n.cfg.ID)
	s.Replicas = n.owners.Status()
	s.OldClient = n.transport.ServesOldClient()
	for i := range s.Replicas {
		x := &s.Replicas[i]
		x.Paused = n.lessor.Paused(x.Company)
		if x.Leader == nil {
			x.Lacking = n.fence.Lacking(x.Company)
		} else if *x.Leader == n.cfg.ID {
			x.Unheard = n.raftState.Unheard(x, n.notAlive)
			x.Announcing = n.unannounced.overdue(replicaKey{x.Company, x.Replica})
		}
	}

	s.Unstarted = n.unstarted(n.directory.Load().Companies...)
	s.Missing = n.services.Missing() // after the replicas, so that it covers each of them
	return s
}

func answerStatus(n *Node, m *message.Message, reply func(*message.Message)) {
	a := m.Answer(message.Done, "")
	a.Data = message.JSON(n.Status())
	reply(a)
}

func answerStats(n *Node, m *message.Message, reply func(*message.Message)) {
	n.keeper.RecordReads(m.ReadCounts())
	a := m.Answer(message.Done, "")
	a.Data = message.JSON(n.stats.Report(n.cfg.ID, n.counters()))
	reply(a)
}

// answerLeader handles LEADER. It transfers the leadership of a company that this node leads to the node in m.Value.
func answerLeader(n *Node, m *message.Message, reply func(*message.Message)) {
	r := n.owners.Replica(m.Company)
	if r == nil {
		n.redirect(m, reply)
		return
	}
	if r.Held() {
		reply(m.Answer(message.InvalidArgument, fmt.Sprintf("company %s is held; start an election with `raft timeout NODE`, or run `raft release` first", r.ID)))
		return
	}

	leader, term, known := r.Leader()
	if !r.Leads() {
		a := m.Answer(message.NotLeader, fmt.Sprintf("node %s is not the leader of company %s", n.cfg.ID, m.Company))
		a.Term = term
		if known {
			a.Final = leader
		}
		reply(a)
		return
	}

	to := message.NodeID(m.Value)
	if to == n.cfg.ID {
		n.confirmLeadership(r, m, reply)
		return
	}

	c := n.directory.Load().Company(m.Company)
	if c == nil { // a new company can elect a leader before it appears in the cached directory
		reply(m.Answer(message.Unavailable, fmt.Sprintf("node %s does not have the list of owners of company %s yet; try again", n.cfg.ID, m.Company)))
		return
	}
	at := slices.IndexFunc(c.Owners, func(o message.Owner) bool { return o.Node == to && !o.Joining })
	if at < 0 {
		reply(m.Answer(message.InvalidArgument, fmt.Sprintf("node %s is not an owner of company %s; its owners are nodes %v", to, m.Company, c.OwnerNodes())))
		return
	}

	if n.isMaster(n.directory.Load()) {
		n.master.yield(m.Company, term)
	}
	cause := election.Transfer
	if m.Text == election.Rebalance {
		cause = m.Text
	}
	n.transferLeadership(r, c.Owners[at], cause) // the client checks the outcome, and asks again
	reply(m.Answer(message.Done, ""))
}

// confirmLeadership answers a LEADER that names this node. It asks a majority, because this node may have been paused, and have
// missed an election.
func (n *Node) confirmLeadership(r *owner.Replica, m *message.Message, reply func(*message.Message)) {
	n.query(m, reply, memberTimeout, func(ctx context.Context) (any, error) {
		if err := r.CatchUp(ctx); err != nil {
			return nil, message.Errorf(message.Unavailable, "node %s could not confirm its leadership of company %s with a majority; try again", n.cfg.ID, m.Company)
		}
		if !r.Leads() {
			return nil, message.Errorf(message.NotLeader, "node %s is no longer the leader of company %s", n.cfg.ID, m.Company)
		}
		return nil, nil
	})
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

// answerSQL handles SQL, a query of the page table.
func answerSQL(n *Node, m *message.Message, reply func(*message.Message)) {
	text := string(m.Data)
	n.polled.Serve(host{n}, m, reply, tasks.Work{
		Timeout: queryTimeout,
		Run:     func(ctx context.Context) (any, error) { return n.table.Query(ctx, text, 0) },
		Progress: func() (p tasks.Progress) {
			p.Count, p.Text = n.table.Progress()
			return p
		},
	})
}
