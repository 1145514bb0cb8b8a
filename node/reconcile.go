package node

import (
	"context"
	"time"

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
)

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
		// round is closed when this round ends. If awaitRound has asked for the round, it supplies the channel. Otherwise nobody
		// waits, and this one is only a placeholder.
		round := make(chan struct{})
		select {
		case <-n.ctx.Done():
			return
		case <-timer.C:
		case <-n.wake:
		case round = <-n.rounds:
		}

		n.reconcileNode(&state)
		timer.Reset(coalesce.Until(reconcileInterval)) // aligned with the process's other timers, so that it wakes less often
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
	n.checkDirectories()
	n.loadLocalDirectory()
	if n.directoryMayBeStale() && (state.tick%directoryRefreshTicks == 1 || n.changeInProgress()) {
		n.refreshDirectory()
	}
	state.events.Observe(n.eventView()) // logs what has changed since the last round

	n.adjustMemory()
	if state.tick%idleGCTicks == 0 && n.cfg.SetGCLimits != nil { // without SetGCLimits, the node shares its process with other code
		state.idleGC.collectIfIdle()
	}

	n.reconcileAssignments()
	n.services.Tick() // in the order of services.go: the registers, placement, the balancer, the master, and then the features
}

// reconcileReplica is the second part of a round: the work for one local replica. Most of it falls to the company's leader.
func (n *Node) reconcileReplica(state *reconcileState, r *owner.Replica) {
	sealed := n.ensureSealed(r) // r no longer depends on an initial state, so other replicas may join from it
	if n.recovery.InCurrentGeneration(r) {
		// After a restore or a recovery, make sure that all nodes know the new generation. Followers do this too, because they may
		// have to take over soon.
		n.recovery.Announce(r)
	}
	if !r.Leads() { // forget what only a leader keeps
		delete(state.pending, r.ID)
		delete(state.orphaned, r.ID)
		n.transfers.CancelPreferred(r.ID)
		return
	}
	if !n.recovery.InCurrentGeneration(r) {
		n.transfers.ToServingOwner(r) // this node leads but may not serve, so let another owner lead
		return
	}

	if sealed && !n.compare.AwaitsOwner(r.ID) {
		audit := state.tick%membershipAuditTicks == 0 && !r.Held() // check even if the directory shows no change
		n.placement.ReconcileMembership(r, audit)
	}
	if r.Held() { // under `raft hold`, the rest would wait for the user's steps, or add entries between them
		return
	}

	n.lessor.EndAbandonedFreeze(r, n.snapshots.LastAwaited) // for a snapshot whose client no longer waits
	n.transfers.ToPreferred(r)                              // moves the leadership of a new or moved company to its first owner
	n.transfers.FromSlowDisk(r)                             // gives up the leadership if this node's disk is slow
	n.placement.ReconcileCapacity(r)
	if r.ID != 0 { // a company of the heap, not the directory
		state.pending[r.ID] = n.resolveTransactions(r, state.pending[r.ID])
		state.orphaned[r.ID] = n.settleOrphanedRuns(r, state.orphaned[r.ID])
		n.names.Sweep(r) // finishes the changes of names that were left half done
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
	if len(n.directory.Load().Registers.Next) > 0 { // the registers are moving to a new set of members
		return true
	}
	// A node that was one of the first members but is now joining has lost its disk, and waits to get replicas again.
	return n.cfg.Join && !n.addedLater() && len(n.owners.Replicas()) == 0
}
