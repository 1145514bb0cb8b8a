package node

import (
	"context"
	"slices"
	"time"

	"dmalloc/internal/server/owner"
	"dmalloc/message"
)

// dropTimeout is how long deleting a replica may take before it is tried again at the next tick.
const dropTimeout = 3 * time.Second

// startRetryDelay is how long a replica that could not be started waits for the next attempt.
const startRetryDelay = time.Second

// memberTimeout is how long a company is asked whether it counts a replica.
const memberTimeout = 2 * time.Second

// replicaKey names a replica.
type replicaKey struct {
	company message.CompanyID
	replica uint64
}

// reconcileAssignments starts the replicas that the directory gives this incarnation of this node, and ends those that it does
// not list any more.
func (n *Node) reconcileAssignments() {
	n.assignMu.Lock()
	defer n.assignMu.Unlock()
	d := n.directory.Load()
	me := d.Node(n.cfg.ID)
	if me == nil || me.Incarnation != n.cfg.Incarnation {
		return
	}
	n.saveFormat(d.Format())
	n.dropUnassigned(d)
	for i := range d.Companies {
		c := &d.Companies[i]
		n.owners.Know(c.ID, c.Owners)
		for _, o := range c.Owners {
			id := replicaKey{c.ID, o.Replica}
			if o.Node != n.cfg.ID || o.Replica <= n.identity.Dropped[c.ID] || time.Since(n.failedStarts[id]) < startRetryDelay {
				continue
			}
			delete(n.failedStarts, id)
			if err := n.startAssigned(c, o); err != nil {
				n.failedStarts[id] = time.Now()
				n.cfg.Log.Error("failed to join a company", "company", c.ID, "replica", o.Replica, "error", err)
			}
		}
	}
}

// saveFormat keeps that the cluster has a newer format, so that an older program refuses the files.
func (n *Node) saveFormat(format int) {
	if format <= n.identity.Version {
		return
	}
	old := n.identity.Version
	n.identity.Version = format
	if err := n.identity.save(n.cfg.Dir); err != nil {
		n.identity.Version = old // and again at the next look
		n.cfg.Log.Warn("failed to save the cluster's new data format", "format", format, "error", err)
	}
}

// startAssigned starts a replica, unless one of its company runs here. One that could not be started, or of which it could
// not be kept that it was, is tried again after a while: its company waits for it.
func (n *Node) startAssigned(c *message.Company, o message.Owner) error {
	record := n.identity.find(c.ID, o.Replica)
	if r := n.owners.Replica(c.ID); r != nil {
		if record != nil && r.Replica == o.Replica {
			return n.markStarted(c.ID, o.Replica)
		}
		return nil
	}
	if slices.ContainsFunc(n.identity.Replicas, func(k replicaRecord) bool { return k.Company == c.ID && k.Replica != o.Replica }) {
		return nil // that one is to be deleted first: Dragonboat ends the process where two of a group meet
	}
	assignment := owner.Seat{Company: c.ID, Generation: c.Generation, Replica: o.Replica}
	founder := n.founder(c)
	switch {
	case record != nil && (record.Removed || record.Started):
		return nil
	case founder != nil && founder.Replica == o.Replica:
		assignment.Voting, assignment.Founders, assignment.Seeded = true, c.Founders, founder.From != 0 || c.Image != ""
		if c.Image != "" {
			pinned, err := n.snapshots.PinSeed(c, o.Replica)
			if !pinned {
				return err
			}
			n.snapshots.AttachSeed(&assignment)
		} else if assignment.Seeded && !n.checkSeed(c.ID, o.Replica) {
			return nil
		}
		n.preferredPending[c.ID] = true
		return n.startReplica(assignment)
	case o.Joining:
		assignment.Join = true
		return n.startReplica(assignment)
	}
	return nil
}

// dropUnassigned ends replicas that this node has, the directory does not list, and their companies do not count: they were
// removed, also while this node was away.
func (n *Node) dropUnassigned(d *message.Directory) {
	var unconfirmed []replicaKey
	for _, k := range slices.Clone(n.identity.Replicas) {
		if !k.Removed && !unlisted(d, k) {
			continue
		}
		// Nobody leads what a company was before it began anew, so nobody is asked then.
		c := d.Company(k.Company)
		oldGeneration := c != nil && k.Generation < c.Generation
		if s := (replicaKey{k.Company, k.Replica}); !k.Removed && !oldGeneration && !n.removable[s] {
			unconfirmed = append(unconfirmed, s)
			continue
		}
		if !n.saveSeedIfNeeded(c, k) {
			continue
		}
		if err := n.dropReplica(k); err != nil {
			n.cfg.Log.Warn("failed to leave a company", "company", k.Company, "replica", k.Replica, "error", err)
		}
	}
	n.checkMembership(unconfirmed)
}

// unlisted says whether the directory had a replica and does not list it any more. Ids are given once, so it never comes
// back. One that the directory does not know yet is left alone: then it is the directory here that is old.
func unlisted(d *message.Directory, k replicaRecord) bool {
	c := d.Company(k.Company)
	return c != nil && k.Replica < c.Next && c.Owner(k.Replica) == nil
}

// checkMembership asks the companies of these replicas whether they count them. To delete one that has a vote could cost the
// company its majority or what it acknowledged, so the directory's word alone is not enough. A company without a
// leader does not answer, and what it may need is kept.
func (n *Node) checkMembership(replicas []replicaKey) {
	if len(replicas) == 0 || !n.checkingMembership.CompareAndSwap(false, true) {
		return
	}
	started := n.spawn(func() {
		defer n.checkingMembership.Store(false)
		for _, s := range replicas {
			ctx, cancel := context.WithTimeout(n.ctx, memberTimeout)
			member, err := n.heap.Member(ctx, s.company, s.replica)
			cancel()
			if err == nil && !member {
				n.assignMu.Lock()
				n.removable[s] = true
				n.assignMu.Unlock()
			}
		}
	})
	if !started {
		n.checkingMembership.Store(false)
	}
}

// answerMember says whether the company counts a replica, as a majority has it.
func answerMember(n *Node, m *message.Message, reply func(*message.Message)) {
	r := n.owners.Replica(m.Company)
	if r == nil {
		n.redirect(m, reply)
		return
	}
	if !r.Leads() || !n.inCurrentGeneration(r) {
		reply(r.NotLeader(m))
		return
	}
	n.query(m, reply, memberTimeout, func(ctx context.Context) (any, error) { return r.Counts(ctx, m.Value) })
}

// dropReplica ends a replica and deletes its files. That it does is kept first, so that a start goes on with it.
func (n *Node) dropReplica(k replicaRecord) error {
	if record := n.identity.find(k.Company, k.Replica); !record.Removed {
		record.Removed = true
		if err := n.identity.save(n.cfg.Dir); err != nil {
			return err
		}
	}
	if k.Company != 0 {
		n.table.Detach(k.Company)
	}
	ctx, cancel := context.WithTimeout(n.ctx, dropTimeout)
	defer cancel()
	if err := n.owners.Drop(ctx, k.Company, k.Generation, k.Replica); err != nil {
		return err
	}
	n.forgetLeader(k.Company)
	if err := n.removeSeed(k.Company, k.Replica); err != nil {
		return err
	}
	n.identity.markDropped(k.Company, k.Replica)
	delete(n.removable, replicaKey{k.Company, k.Replica})
	return n.identity.save(n.cfg.Dir)
}

// beingDeleted are the replicas whose deletion has begun.
func (id *identity) beingDeleted() (all []owner.Seat) {
	for _, k := range id.Replicas {
		if k.Removed {
			all = append(all, owner.Seat{Company: k.Company, Generation: k.Generation, Replica: k.Replica})
		}
	}
	return all
}

// addedLater says whether this node came after the cluster was made.
func (n *Node) addedLater() bool { return int64(n.cfg.ID) >= int64(n.cfg.Settings.Nodes) }

// startRecorded says whether a node that came later is known to be there as it is now.
func (n *Node) startRecorded() bool {
	me := n.directory.Load().Node(n.cfg.ID)
	return me != nil && me.Boot == n.identity.Boot && me.Incarnation == n.cfg.Incarnation
}

// Left is closed when this node has left the cluster for good: it holds nothing, and its process may end.
func (n *Node) Left() <-chan struct{} { return n.left }
