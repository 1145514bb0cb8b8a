package node

import (
	"cmp"
	"slices"
	"time"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/company"
	"dmalloc/internal/server/cluster/starts"
	"dmalloc/internal/server/company/owner"
	"dmalloc/message"
)

// This file opens the Raft logs and starts replicas. When the node starts, openOwners starts those that the identity file lists.
// Later, the reconcile loop starts those that the directory assigns (assignments.go). Both call startReplica.
//
// The initial directory is the one with which the cluster was created. Every node computes it from the settings, so it is known
// before any replica runs. It lists only the first owners of the first companies.

// openLog opens the Raft logs, and connects package owner to the rest of the node. It starts no replica.
func (n *Node) openLog() (err error) {
	owner.LogTo(n.cfg.Log)
	record, err := starts.Open(n.cfg.Dir, n.identity.Boot)
	if err != nil {
		return err
	}

	// After a restart, the directory does not show an upgrade until its log is replayed. Format below therefore returns at least
	// the data format that the identity file has recorded.
	stored := n.identity.Version
	n.owners, err = owner.Open(owner.Config{
		Node:        n.cfg.ID,
		Incarnation: n.cfg.Incarnation,
		Settings:    n.cfg.Settings,
		Log:         n.cfg.Log,

		// Storage.
		Dir:           n.cfg.Dir,
		Disk:          &n.faults.disk,
		AwaitDisk:     n.cfg.AwaitDisk,
		DiskLow:       n.resources.DiskLow,
		HasJournal:    n.identity.Journal,
		Starts:        record,
		Leaving:       n.identity.beingDeleted(),
		BeforeCompact: n.receipts.Sync,
		SnapshotGate:  n.compare,

		// The network.
		Carrier:      host{n},
		Inbox:        &n.inbox,
		Ask:          host{n}.send,
		BatchReplies: n.transport.BatchReplies,

		// Time.
		Now:          n.now,
		Uptime:       n.cfg.Uptime,
		Latency:      n.latency,
		Stalls:       n.stalls,
		AlignTimers:  n.cfg.AlignTimers,
		StartupGrace: n.startupGrace(),

		// What the replicas ask the node.
		Held:         n.faults.held.Load(),
		Format:       func() int { return max(stored, n.directory.Load().Format()) },
		VersionFloor: func() uint64 { return n.directory.Load().VersionFloor },
		Weight:       n.packer.Weight,
		IncarnationOf: func(id message.NodeID) uint64 {
			return cmp.Or(n.directory.Load().Node(id), &message.Node{}).Incarnation
		},

		// What the replicas tell the node.
		Observer:         host{n},
		Failed:           n.fail,
		Progress:         n.cfg.Progress,
		OnLeader:         n.onLeaderChange,
		OnWithdrawal:     n.repairs.Wake,
		OnVote:           n.statusWatch.RecordVote,
		OnBallot:         n.raftState.Count,
		Recorder:         n.recorder,
		ObserveReadIndex: n.stats.ReadIndex.Add,
		ObserveStages:    n.audit.Stages,
		ObserveEntry: func(wait, commit time.Duration) {
			n.stats.Queue.Add(wait)
			n.stats.Commit.Add(commit)
		},
	})
	return err
}

// openOwners starts the replicas that the identity file lists. On a new node, those are its replicas in the initial directory.
func (n *Node) openOwners(initial *message.Directory) error {
	// The Raft logs get their shared journal at the first start. Record that before anything is written to the journal, because
	// later starts must refuse to run without it.
	if !n.identity.Journal {
		n.identity.Journal = true
		if err := n.identity.save(n.cfg.Dir); err != nil {
			return err
		}
	}

	// Tell Raft where the replicas are, and check that no log is missing.
	for _, c := range initial.Companies {
		n.owners.SetReplicaNodes(c.ID, c.Owners)
	}
	for _, k := range n.identity.Replicas {
		if k.Started && !k.Removed && !n.owners.HasLog(k.Company, k.Generation, k.Replica) {
			return message.Errorf(message.Corrupt, "node %s has lost the Raft log of company %s; run `revive %s --wipe`", n.cfg.ID, k.Company, n.cfg.ID)
		}
	}

	all := n.storedAssignments(initial)

	if err := n.owners.Prepare(all...); err != nil { // creates or opens all logs concurrently
		return err
	}
	if n.founding.Load() { // a new cluster: all logs exist now, so record that with one save, instead of one in each markStarted
		for _, s := range all {
			n.identity.find(s.Company, s.Replica).Started = true
		}
		if err := n.identity.save(n.cfg.Dir); err != nil {
			return err
		}
	}
	for _, s := range all {
		if err := n.startReplica(s); err != nil {
			return err
		}
	}
	return nil
}

// storedAssignments returns the replicas to start, according to the identity file.
func (n *Node) storedAssignments(initial *message.Directory) (all []owner.Assignment) {
	for _, k := range slices.Clone(n.identity.Replicas) { // a copy, because forget deletes from the list
		if k.Removed {
			continue // reconcileAssignments deletes it
		}

		c := initial.Company(k.Company)
		// A replica that has no log yet, and did not join an existing group, is about to found its company.
		founds := !n.owners.HasLog(k.Company, k.Generation, k.Replica) && !k.Joined
		if founds && (c == nil || k.Generation > 0) {
			// The initial directory does not list the other founders of this company or generation. Drop the record, and leave
			// the start to reconcileAssignments, which has the current directory.
			n.identity.forget(k.Company, k.Replica)
			continue
		}

		assignment := n.assignmentOf(k)
		if founds {
			for _, o := range c.Owners {
				assignment.Founders = append(assignment.Founders, message.Founder{Node: o.Node, Replica: o.Replica})
			}
		}
		all = append(all, assignment)
	}
	return all
}

// assignmentOf returns the assignment for a replica that the identity file lists, without its founders.
func (n *Node) assignmentOf(k replicaRecord) owner.Assignment {
	assignment := owner.Assignment{
		Company:         k.Company,
		Generation:      k.Generation,
		Replica:         k.Replica,
		Voting:          !k.Joined,              // a replica that has joined always starts as a learner: see replicaRecord.Joined
		Join:            k.Joined && !k.Started, // it was about to join when the node stopped
		HasInitialState: k.HasInitialState,
	}
	if k.HasInitialState {
		n.snapshots.AttachInitialState(&assignment) // if that state comes from a snapshot of the heap
	}
	return assignment
}

// newMachine returns the state machine of a company, in the state before its first log entry.
func (n *Node) newMachine(id message.CompanyID) owner.Machine {
	initial := ring.Plan(n.cfg.Settings, n.cfg.Hosts)
	if id == 0 { // the directory
		// Settings that may change between starts must not be part of the replicated state.
		initial.Settings.ReplaceAfter = 0
		initial.Settings.Cache = 0
		initial.Settings.WriteBack = false
		initial.Settings.Runs = 0
		initial.Settings.Acks = message.AcksMajority.String()
		return owner.NewDirectory(initial)
	}

	cfg := company.Config{ID: id} // a company that was founded later gets its capacity from its log
	if c := initial.Company(id); c != nil {
		cfg = company.Config{ID: c.ID, Base: c.Base, Limit: c.Limit, Capacity: c.Capacity}
	}
	cfg.Arena = n.arena()
	cfg.Cluster = n.cfg.Settings.Cluster
	cfg.Thresholds = &n.cfg.Settings.Thresholds
	return owner.NewHeap(cfg)
}

// startReplica starts a replica. It records the replica in the identity file first, and marks it as started afterward.
func (n *Node) startReplica(s owner.Assignment) error {
	state := n.newMachine(s.Company)

	if n.identity.find(s.Company, s.Replica) == nil {
		n.identity.Replicas = append(n.identity.Replicas, replicaRecord{
			Company:         s.Company,
			Generation:      s.Generation,
			Replica:         s.Replica,
			Joined:          s.Join,
			HasInitialState: s.HasInitialState,
		})
		if err := n.identity.save(n.cfg.Dir); err != nil {
			n.identity.forget(s.Company, s.Replica) // an unrecorded replica must not start
			return err
		}
	}

	foundsGeneration := s.Generation > 0 && len(s.Founders) > 0
	if s.HasInitialState || foundsGeneration {
		n.recovery.BeginGeneration(s.Company, s.Replica) // it serves nothing until all nodes know the new generation
	}
	n.documents.ResetFeed(s.Company) // the feed of document changes may belong to an earlier replica on this node
	r, err := n.owners.Start(s, state)
	if err != nil {
		return err
	}
	if s.Company != 0 { // a company of the heap, not the directory
		n.table.Attach(s.Company, pageTableSource{r})
		n.receipts.Adopt(r) // takes over the tree of receipts that an initial state may have brought
	}
	return n.markStarted(s.Company, s.Replica)
}

// markStarted records that a replica has a log. From then on, the node refuses to start if that log is missing.
func (n *Node) markStarted(id message.CompanyID, replica uint64) error {
	k := n.identity.find(id, replica)
	if k.Started {
		return nil
	}
	k.Started = true
	err := n.identity.save(n.cfg.Dir)
	if err != nil {
		k.Started = false // retry at the next tick
	}
	return err
}
