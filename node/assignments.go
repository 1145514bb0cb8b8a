package node

import (
	"context"
	"slices"
	"time"

	"dmalloc/internal/client/membership"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file makes the node's replicas match the directory. In each round of the reconcile loop, it deletes the replicas that
// their companies have removed, and starts those that the directory assigns to this node. n.owners runs the replicas. n.identity
// (the identity file) has a replicaRecord for each one, which is saved before the replica's files are created or deleted.
//
// A record passes through these states, so that the node can continue after a crash at any point:
//
//	no record ─▶ recorded   startReplica is about to create the replica's log
//	          ─▶ Started    the log exists, and the replica must never be created again (markStarted)
//	          ─▶ Removed    dropReplica is about to delete the files
//	          ─▶ no record  identity.Dropped remembers the replica's ID, so that a stale directory cannot start it again
//
// The node starts a replica as soon as the directory lists it. Before it deletes one, the replica's company must also confirm the
// removal (checkMembership), unless a restore or a recovery has replaced the whole generation.

// dropTimeout limits one attempt to delete a replica. The next tick tries again.
const dropTimeout = 3 * time.Second

// startRetryDelay is the delay before a replica that failed to start is tried again.
const startRetryDelay = time.Second

// memberTimeout limits a query about a company's membership.
const memberTimeout = 2 * time.Second

// replicaKey identifies a replica.
type replicaKey struct {
	company message.CompanyID
	replica uint64
}

// assignmentState is what the node remembers, besides its identity file, while it starts and deletes replicas.
type assignmentState struct {
	mu           wait.Mutex               // serializes changes to the node's replicas; guards the maps, and the identity's records
	removable    map[replicaKey]bool      // local replicas that their companies have confirmed to be non-members
	failedStarts map[replicaKey]time.Time // when a replica last failed to start
	sealing      map[replicaKey]bool      // replicas whose initial state is being saved in a Raft snapshot

	checkingMembership wait.SingleTask // the task of checkMembership
}

// reconcileAssignments starts the replicas that the directory assigns to this incarnation of the node, and deletes those that it
// no longer lists.
func (n *Node) reconcileAssignments() {
	n.assign.mu.Lock()
	defer n.assign.mu.Unlock()

	d := n.directory.Load()
	me := d.Node(n.cfg.ID)
	if me == nil || me.Incarnation != n.cfg.Incarnation { // d's assignments are not meant for this data directory
		return
	}

	n.saveFormat(d.Format())
	n.dropUnassigned(d)
	for i := range d.Companies {
		c := &d.Companies[i]
		n.owners.SetReplicaNodes(c.ID, c.Owners) // tells Raft which node has each replica
		for _, o := range c.Owners {
			if o.Node == n.cfg.ID {
				n.startIfDue(c, o)
			}
		}
	}
}

// startIfDue starts an assigned replica, unless it has been deleted here, or has just failed to start. The caller holds n.assign.mu.
func (n *Node) startIfDue(c *message.Company, o message.Owner) {
	id := replicaKey{c.ID, o.Replica}
	dropped := o.Replica <= n.identity.Dropped[c.ID] // Dropped has the highest ID of a replica that was deleted here
	if dropped || time.Since(n.assign.failedStarts[id]) < startRetryDelay {
		return
	}

	delete(n.assign.failedStarts, id)
	if err := n.startAssigned(c, o); err != nil {
		n.assign.failedStarts[id] = time.Now()
		n.recovery.SetStartError(c.ID, o.Replica, err) // for the node's status, and the text of redirects
		n.cfg.Log.Error("failed to join a company", "company", c.ID, "replica", o.Replica, "error", err)
	}
}

// saveFormat records a newer data format in the identity file, so that older programs refuse the files.
func (n *Node) saveFormat(format int) {
	if format <= n.identity.Version {
		return
	}
	old := n.identity.Version
	n.identity.Version = format
	if err := n.identity.save(n.cfg.Dir); err != nil {
		n.identity.Version = old // retry at the next tick
		n.cfg.Log.Warn("failed to save the cluster's new data format", "format", format, "error", err)
	}
}

// startAssigned starts the assigned replica o of c, unless a replica of the same company is already running here. It returns nil
// both when the replica runs and when there is nothing to do yet. After an error, the caller tries again later.
func (n *Node) startAssigned(c *message.Company, o message.Owner) error {
	record := n.identity.find(c.ID, o.Replica)
	if r := n.owners.Replica(c.ID); r != nil {
		if record != nil && r.Replica == o.Replica { // it is running, but saving that fact may have failed
			return n.markStarted(c.ID, o.Replica)
		}
		return nil
	}
	olderReplica := func(k replicaRecord) bool { return k.Company == c.ID && k.Replica != o.Replica }
	if slices.ContainsFunc(n.identity.Replicas, olderReplica) {
		return nil // delete the old replica first: Dragonboat exits if one process has two replicas of a group
	}

	assignment := owner.Assignment{Company: c.ID, Generation: c.Generation, Replica: o.Replica}
	founder := n.recovery.Founder(c) // this node's entry among the founders of c's generation, or nil
	// A replica starts either as a founder of the company's generation, or as a learner that joins an existing Raft group. One
	// that already has a log is not started here, but by openOwners when the node starts.
	switch {
	case record != nil && (record.Removed || record.Started): // it has run here before, and must not be created again
		return nil
	case founder != nil && founder.Replica == o.Replica:
		assignment.Voting = true
		assignment.Founders = c.Founders
		// After a recovery, From is the local replica whose state it takes over. After a restore, Image names the snapshot's data.
		assignment.HasInitialState = founder.From != 0 || c.Image != ""
		if c.Image != "" {
			stored, err := n.snapshots.RetainInitialState(c, o.Replica)
			if !stored { // without an error, the snapshot service fetches the data, and then wakes the reconcile loop
				return err
			}
			n.snapshots.AttachInitialState(&assignment)
		} else if assignment.HasInitialState && !n.owners.HasInitialState(c.ID, o.Replica) { // the company must not start empty
			return message.Errorf(message.Corrupt, "the initial state of company %s is missing; restore %s from a backup", c.ID, owner.InitialStatePath(n.cfg.Dir, c.ID, o.Replica))
		}
		n.transfers.SchedulePreferred(c.ID) // if this replica wins the election, it hands the leadership to the first owner
		return n.startReplica(assignment)
	case o.Joining:
		assignment.Join = true
		return n.startReplica(assignment)
	}
	return nil
}

// dropUnassigned deletes the local replicas that have been removed, possibly while this node was down. A replica counts as removed
// if the directory no longer lists it or is renewing it, and its company confirms that it is not a member.
func (n *Node) dropUnassigned(d *message.Directory) {
	var unconfirmed []replicaKey
	for _, k := range slices.Clone(n.identity.Replicas) { // a copy, because dropReplica deletes from the list
		if !k.Removed && !unlisted(d, k) && !renewing(d, k) { // k.Removed: an earlier call of dropReplica was interrupted
			continue
		}

		// An old generation has no leader that could confirm the removal.
		c := d.Company(k.Company)
		oldGeneration := c != nil && k.Generation < c.Generation
		key := replicaKey{k.Company, k.Replica}
		confirmed := k.Removed || oldGeneration || n.assign.removable[key] // checkMembership sets removable, for a later round
		if !confirmed {
			unconfirmed = append(unconfirmed, key)
			continue
		}

		if !n.saveInitialStateIfNeeded(c, k) { // a recovery needs this replica's state, and saving it has failed
			continue
		}
		if err := n.dropReplica(k); err != nil {
			n.cfg.Log.Warn("failed to leave a company", "company", k.Company, "replica", k.Replica, "error", err)
		}
	}
	n.checkMembership(unconfirmed)
}

// unlisted reports whether the directory once listed a replica and no longer does. Replica IDs are never reused, so that is final.
// It returns false for an ID that d has not assigned yet, because that only shows that d is stale.
func unlisted(d *message.Directory, k replicaRecord) bool {
	c := d.Company(k.Company)
	return c != nil && k.Replica < c.Next && c.Owner(k.Replica) == nil // Next is the first replica ID that is not assigned yet
}

// renewing reports whether a new replica on this node is to take the place of a damaged one.
func renewing(d *message.Directory, k replicaRecord) bool {
	c := d.Company(k.Company)
	return c != nil && ring.Renewing(c, k.Replica)
}

// checkMembership asks the companies in the background whether these replicas are still members, and marks the others as
// removable. The directory alone is not trusted, because deleting a voter could cost a company its majority or acknowledged
// writes. A company without a leader does not answer, so the replicas that it may need are kept.
func (n *Node) checkMembership(replicas []replicaKey) {
	if len(replicas) == 0 {
		return
	}
	n.assign.checkingMembership.Start(n.spawn, func() { // does nothing while the previous check is running
		for _, s := range replicas {
			ctx, cancel := wait.Within(n.ctx, memberTimeout)
			member, err := membership.HasReplica(ctx, n.heap.RPC, s.company, s.replica)
			cancel()
			if err == nil && !member {
				n.assign.mu.Lock()
				n.assign.removable[s] = true
				n.assign.mu.Unlock()
			}
		}
	})
}

// answerMember handles MEMBER. It reports whether the replica whose ID is m.Value is in the company's committed membership.
func answerMember(n *Node, m *message.Message, reply func(*message.Message)) {
	r := n.owners.Replica(m.Company)
	if r == nil {
		n.redirect(m, reply)
		return
	}
	if !r.Leads() || !n.recovery.InCurrentGeneration(r) { // only the leader of the current generation may answer
		reply(r.NotLeader(m))
		return
	}
	n.query(m, reply, memberTimeout, func(ctx context.Context) (any, error) { return r.IsMember(ctx, m.Value) })
}

// dropReplica stops a replica and deletes its files. It records the removal first, so that a restart completes it.
func (n *Node) dropReplica(k replicaRecord) error {
	if record := n.identity.find(k.Company, k.Replica); !record.Removed {
		record.Removed = true
		if err := n.identity.save(n.cfg.Dir); err != nil {
			return err
		}
	}

	if k.Company != 0 { // the page table (for SQL) shows only the companies of the heap
		n.table.Detach(k.Company)
	}

	ctx, cancel := wait.Within(n.ctx, dropTimeout)
	defer cancel()
	if err := n.owners.Drop(ctx, k.Company, k.Generation, k.Replica); err != nil {
		return err
	}
	n.forgetLeader(k.Company)
	if err := n.removeInitialState(k.Company, k.Replica); err != nil {
		return err
	}

	n.identity.markDropped(k.Company, k.Replica)
	delete(n.assign.removable, replicaKey{k.Company, k.Replica})
	return n.identity.save(n.cfg.Dir)
}

// beingDeleted returns the replicas whose deletion has begun.
func (id *identity) beingDeleted() (all []owner.Assignment) {
	for _, k := range id.Replicas {
		if k.Removed {
			all = append(all, owner.Assignment{Company: k.Company, Generation: k.Generation, Replica: k.Replica})
		}
	}
	return all
}

// addedLater reports whether this node was added after the cluster was created.
func (n *Node) addedLater() bool { return int64(n.cfg.ID) >= int64(n.cfg.Settings.Nodes) }

// Left returns a channel that is closed when this node has left the cluster permanently. It then holds no data and may exit.
func (n *Node) Left() <-chan struct{} { return n.left }
