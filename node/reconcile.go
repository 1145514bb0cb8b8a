package node

import (
	"cmp"
	"context"
	"slices"
	"time"

	"dmalloc/election"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/company"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/observe/events"
	"dmalloc/internal/sys/coalesce"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	reconcileInterval     = 500 * time.Millisecond
	busyInterval          = 50 * time.Millisecond // while a membership change is in progress
	idleGCTicks           = 6                     // ticks between checks for idle garbage
	membershipAuditTicks  = 6                     // ticks between membership checks of a company that is not changing
	directoryRefreshTicks = 4                     // ticks between fetches of a directory that may be stale
	resolveAfter          = 2 * time.Second       // how long a transaction may stay unfinished before the leader resolves it
	resolveTimeout        = time.Second           // for all transactions of one company in one tick, because other companies wait
)

// announceStart records this start of the node in the directory. It fails the node if its files are an old copy (NODE1).
func (n *Node) announceStart() {
	me := n.self()
	me.Signs = n.receipts.Key().Public()
	if err := n.checkRecord(); err != nil {
		n.fail(err)
		return
	}

	for n.ctx.Err() == nil {
		ctx, cancel := wait.Within(n.ctx, 5*time.Second)
		err := n.heap.Change(ctx, message.BOOT, me)
		cancel()
		switch message.CodeOf(err) {
		case message.Done:
			n.refreshUntilStartRecorded()
			if me.Zone != "" && n.directory.Load().Format() < message.ZonesFormat {
				n.cfg.Log.Warn("the zone has no effect until you run `upgrade`", "zone", me.Zone)
			}
			close(n.announced)
			_ = n.heap.ListKey(n.ctx) // otherwise the first write of a signed register does this, and needs the directory's leader
			return
		case message.Corrupt:
			n.fail(err)
			return
		case message.NoSuchNode:
			n.refreshDirectory() // it may show that this node has been removed
		}
		select {
		case <-time.After(200 * time.Millisecond):
		case <-n.ctx.Done():
		}
	}
}

// checkRecord passes the last start of this node that the directory has recorded to Config.CheckLastStart.
func (n *Node) checkRecord() error {
	for n.cfg.CheckLastStart != nil && n.ctx.Err() == nil {
		ctx, cancel := wait.Within(n.ctx, 5*time.Second)
		d, err := n.heap.Decided(ctx)
		cancel()
		if err == nil {
			return n.cfg.CheckLastStart(*cmp.Or(d.Node(n.cfg.ID), &message.Node{ID: n.cfg.ID}))
		}
		wait.Sleep(n.ctx, 20*time.Millisecond)
	}
	return nil
}

// refreshUntilStartRecorded fetches the directory until it records this start. Until then, the node does not act for its
// companies.
func (n *Node) refreshUntilStartRecorded() {
	for !n.startRecorded() && n.ctx.Err() == nil {
		n.refreshDirectory()
		ctx, cancel := context.WithTimeout(n.ctx, busyInterval)
		n.awaitStartRecorded(ctx)
		cancel()
	}
}

// reconcileLoop does the node's periodic work. It keeps the cached directory fresh, and starts and deletes replicas to match it.
// For the companies that this node leads, it reconciles the Raft membership, and resolves transactions whose coordinator has gone
// silent.
func (n *Node) reconcileLoop() {
	timer := time.NewTimer(reconcileInterval)
	defer timer.Stop()
	state := reconcileState{
		pending:  map[message.CompanyID]map[company.PendingKey]time.Time{},
		orphaned: map[message.CompanyID]map[nodeSession]time.Time{},
		idleGC:   newIdleCollector(),
		events:   events.NewRecorder(n.cfg.Log),
	}
	n.adjustMemory()

	for state.tick = 1; ; state.tick++ {
		round := make(chan struct{})
		select {
		case <-n.ctx.Done():
			return
		case <-timer.C:
		case <-n.wake:
		case round = <-n.rounds:
		}

		n.reconcileNode(&state)
		timer.Reset(coalesce.Until(reconcileInterval))
		if n.changeInProgress() {
			timer.Reset(busyInterval)
		}
		for _, r := range n.owners.Replicas() {
			n.reconcileReplica(&state, r)
		}
		close(round)
	}
}

// reconcileState is what reconcileLoop keeps from one round to the next.
type reconcileState struct {
	tick   int // the number of the round, from 1
	idleGC *idleCollector
	events *events.Recorder

	// These have an entry for each company that this node leads.
	pending  map[message.CompanyID]map[company.PendingKey]time.Time // when each unfinished transaction is due
	orphaned map[message.CompanyID]map[nodeSession]time.Time        // when each exited process with runs was first noticed
}

// reconcileNode is the first part of a round: the work that concerns the whole node.
func (n *Node) reconcileNode(state *reconcileState) {
	n.loadLocalDirectory()
	if n.directoryMayBeStale() && (state.tick%directoryRefreshTicks == 1 || n.changeInProgress()) {
		n.refreshDirectory()
	}
	state.events.Observe(n.eventView())

	n.adjustMemory()
	if state.tick%idleGCTicks == 0 && n.cfg.SetGCLimits != nil { // without SetGCLimits, the node shares its process with other code
		state.idleGC.collectIfIdle()
	}

	n.reconcileAssignments()
	n.moveRegisters()
	n.reportRegisters()
	n.planPlacement()
	n.balanceLeaders()
	n.claimLeadership()
	n.services.Tick()
}

// reconcileReplica is the second part of a round: the work for one local replica. Most of it falls to the company's leader.
func (n *Node) reconcileReplica(state *reconcileState, r *owner.Replica) {
	sealed := n.ensureSealed(r)
	if n.inCurrentGeneration(r) {
		n.announceGeneration(r) // on followers too, because they may have to take over soon
	}
	if !r.Leads() {
		delete(state.pending, r.ID)
		delete(state.orphaned, r.ID)
		delete(n.preferredPending, r.ID)
		return
	}
	if !n.inCurrentGeneration(r) {
		n.transferToServingOwner(r)
		return
	}

	if sealed {
		audit := state.tick%membershipAuditTicks == 0 && !r.Held()
		n.reconcileMembership(r, audit)
	}
	if r.Held() { // the rest would wait for the user's steps, or add entries between them
		return
	}

	n.lessor.EndAbandonedHold(r, n.snapshots.LastAwaited)
	n.transferToPreferred(r)
	n.transferFromSlowDisk(r)
	n.reconcileCapacity(r)
	if r.ID != 0 {
		state.pending[r.ID] = n.resolveTransactions(r, state.pending[r.ID])
		state.orphaned[r.ID] = n.settleOrphanedRuns(r, state.orphaned[r.ID])
		n.names.Sweep(r)
		r.CompactValues()
	}
}

// awaitRound makes reconcileLoop run, and waits for the end of that round.
func (n *Node) awaitRound(ctx context.Context) {
	round := make(chan struct{})
	select {
	case n.rounds <- round:
		<-round
	case <-ctx.Done():
	}
}

// wakeReconciler makes reconcileLoop run without waiting for its next tick.
func (n *Node) wakeReconciler() {
	wait.Signal(n.wake)
}

// changeInProgress reports whether the directory shows a membership change, or this node is rejoining and has no replicas yet.
func (n *Node) changeInProgress() bool {
	for _, c := range n.directory.Load().Companies {
		if c.Changing() {
			return true
		}
	}
	if len(n.directory.Load().Registers.Next) > 0 {
		return true
	}
	return n.cfg.Join && !n.addedLater() && len(n.owners.Replicas()) == 0
}

// refreshDirectory fetches the directory from the other nodes, and adopts it if it is newer. It waits for about a second.
func (n *Node) refreshDirectory() {
	ctx, cancel := wait.Within(n.ctx, time.Second)
	defer cancel()
	n.refreshDirectoryContext(ctx)
}

func (n *Node) refreshDirectoryContext(ctx context.Context) {
	n.askUnlistedNodes(ctx)
	if d, err := n.heap.Directory(ctx); err == nil {
		n.adoptDirectory(d)
	}
}

// freshDirectory fetches the current directory. If that fails, it returns the cached one with the error.
func (n *Node) freshDirectory(ctx context.Context) (*message.Directory, error) {
	if r := n.owners.Replica(0); r != nil && r.Leads() && r.CatchUp(ctx) == nil { // saves encoding and decoding the directory
		n.loadLocalDirectory()
		return n.directory.Load(), nil
	}
	d, err := n.heap.Decided(ctx)
	if err == nil {
		n.adoptDirectory(d)
	}
	return n.directory.Load(), err
}

// reconcileMembership moves the Raft membership of a company that this node leads toward the owners in the directory. Even when no
// change is in progress, Raft may have a member that the directory does not list, or whose disk was lost. If audit is set, it
// checks for those as well.
func (n *Node) reconcileMembership(r *owner.Replica, audit bool) {
	d := n.directory.Load()
	c := d.Company(r.ID)
	if c == nil || (!c.Changing() && !audit) {
		return
	}
	if n.hasSuspectOwner(c) {
		return
	}
	if n.knownToBeSettled(r, d, c) {
		return // reading the membership would wake an idle company
	}

	ctx, cancel := wait.Within(n.ctx, membershipTimeout)
	defer cancel()
	for ctx.Err() == nil {
		if more := n.stepMembership(ctx, r, d, c); !more {
			return
		}
	}
}

// membershipTimeout limits the membership changes of one company in one round.
const membershipTimeout = 3 * time.Second

// knownToBeSettled reports whether the membership that a replica last saw matches the directory.
func (n *Node) knownToBeSettled(r *owner.Replica, d *message.Directory, c *message.Company) bool {
	members, known := r.KnownMembers(d)
	if !known || c.Changing() {
		return false
	}
	noneCaughtUp := func(uint64) bool { return false }
	return ring.NextStep(c, members, r.Replica, noneCaughtUp, n.dead).Kind == ring.Settled
}

// stepMembership takes the step that ring.NextStep chooses. It reports whether another may follow in this round.
func (n *Node) stepMembership(ctx context.Context, r *owner.Replica, d *message.Directory, c *message.Company) bool {
	members, configChangeID, err := r.Members(ctx, d)
	if err != nil {
		return false
	}
	applied := r.Status().Applied
	caughtUp := func(replica uint64) bool {
		for _, o := range c.Owners {
			if o.Replica == replica {
				r.SendHeartbeat(o, d.Node(o.Node).Incarnation)
				return r.CatchUpTarget() <= n.heap.Applied(ctx, o.Node, r.ID, replica)
			}
		}
		return false
	}
	step := ring.NextStep(c, members, r.Replica, caughtUp, n.dead)

	switch step.Kind {
	case ring.Settled, ring.Wait:
		return false
	case ring.Record, ring.Forget:
		n.recordMembership(ctx, r, step, members)
		return false
	case ring.Handover: // the new leader continues the change
		if n.canTransferTo(ctx, r.ID, step, applied, configChangeID) {
			n.transferLeadership(r, message.Owner{Node: step.Node, Replica: step.Replica}, election.Rebalance)
		}
		return false
	case ring.Join:
		if !r.CompactForJoin() {
			return false // retry at a later tick
		}
	}

	err = r.ChangeMembership(ctx, step, d.Node(step.Node).Incarnation, configChangeID)
	if err != nil && err != owner.ErrHeld {
		n.cfg.Log.Warn("failed to reconcile a company's membership", "company", r.ID, "step", step, "error", err)
	}
	return err == nil
}

// resolveTransactions completes or aborts the transactions of a company that have been unfinished for resolveAfter. due holds
// when each is due, and the result replaces it at the next tick. They take turns, because one may use up the time of a tick: its home
// may be down, or it may wait for another of them.
func (n *Node) resolveTransactions(
	r *owner.Replica,
	due map[company.PendingKey]time.Time,
) map[company.PendingKey]time.Time {
	var all []company.Pending
	r.View(func(m owner.Machine) {
		if h, ok := m.(*owner.Heap); ok {
			all = h.Pending()
		}
	})
	if len(all) == 0 {
		return nil
	}

	now := n.now()
	next := map[company.PendingKey]time.Time{}
	for _, p := range all {
		next[p.Key()] = cmp.Or(due[p.Key()], now.Add(wait.Extend(n.ctx, resolveAfter)))
	}
	slices.SortStableFunc(all, func(a, b company.Pending) int { return next[a.Key()].Compare(next[b.Key()]) })

	ctx, cancel := wait.Within(n.ctx, resolveTimeout)
	defer cancel()
	for _, p := range all {
		if now.Before(next[p.Key()]) || ctx.Err() != nil {
			break
		}

		next[p.Key()] = now
		if err := n.resolve(ctx, r, p); err != nil {
			n.cfg.Log.Warn("failed to resolve a transaction", "company", r.ID, "txn", p.Txn.String(), "error", err)
			continue
		}
		n.stats.Settled.Add(1)
	}
	return next
}

// resolve finishes one transaction of r's company, with the code that its client would have run.
func (n *Node) resolve(ctx context.Context, r *owner.Replica, p company.Pending) error {
	switch {
	case len(p.Others) > 0: // this company is its home, and has the decision that the others need
		return n.heap.Conclude(ctx, r.ID, p.Txn, p.Others)
	case p.State == message.Reserved: // it is undecided here
		return n.heap.Settle(ctx, r.ID, p.HomeCompany, p.Txn)
	default: // a freed allocation still has parts in other companies
		return n.heap.ReleaseParts(multistep.Since(ctx, r.ID, r.Generation), r.ID, p.Address, p.Txn, p.Blocks[1:])
	}
}
