package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dmalloc/internal/server/owner"
	"dmalloc/message"
)

// founder is this node among those with whom a company began, nil if it is none of them.
func (n *Node) founder(c *message.Company) *message.Founder {
	i := slices.IndexFunc(c.Founders, func(f message.Founder) bool {
		return f.Node == n.cfg.ID && f.Incarnation == n.cfg.Incarnation
	})
	if i < 0 {
		return nil
	}
	return &c.Founders[i]
}

// saveSeedIfNeeded says whether a replica that is to be deleted may be: where the company begins anew from it, what it holds is
// kept first. One whose deletion has begun was kept before.
func (n *Node) saveSeedIfNeeded(c *message.Company, k replicaRecord) bool {
	if c == nil || k.Removed {
		return true
	}
	f := n.founder(c)
	if f == nil || f.From != k.Replica || c.Owner(f.Replica) == nil || n.identity.find(c.ID, f.Replica) != nil {
		return true
	}
	if err := n.owners.WriteSeed(c.ID, f.Replica); err != nil {
		n.cfg.Log.Error("failed to save a company's state for recovery", "company", c.ID, "replica", k.Replica, "error", err)
		return false
	}
	n.cfg.Log.Info("restarting company in a new generation", "company", c.ID, "generation", c.Generation, "replica", f.Replica, "from", k.Replica)
	return true
}

// checkSeed says whether the founder of a later generation may start: what the replica held that it takes the place
// of is kept. Without that it would begin with nothing.
func (n *Node) checkSeed(id message.CompanyID, replica uint64) bool {
	if !n.owners.HasSeed(id, replica) {
		n.cfg.Log.Error("cannot restart company in a new generation: its initial state is not on this node", "company", id, "replica", replica)
		return false
	}
	return true
}

// sealTimeout is how long writing all that a company holds may take before it is tried again.
const sealTimeout = 10 * time.Minute

// ensureSealed says whether others may join a company from a replica here: nothing of it is in a seed only. It sees to that.
func (n *Node) ensureSealed(r *owner.Replica) bool {
	s := replicaKey{r.ID, r.Replica}
	n.assignMu.Lock()
	k := n.identity.find(r.ID, r.Replica)
	seeded, busy := k != nil && k.Seeded, n.sealing[s]
	if seeded {
		n.sealing[s] = true
	}
	n.assignMu.Unlock()
	if !seeded || busy {
		return !seeded
	}
	n.spawn(func() {
		ctx, cancel := context.WithTimeout(n.ctx, sealTimeout)
		defer cancel()
		err := r.Seal(ctx)
		if err == nil {
			err = n.releaseSeed(r)
		}
		if err != nil && n.ctx.Err() == nil {
			n.cfg.Log.Warn("failed to take the first Raft snapshot of a new generation", "company", r.ID, "error", err)
		}
		n.assignMu.Lock()
		delete(n.sealing, s)
		n.assignMu.Unlock()
		n.wakeReconciler()
	})
	return false
}

// releaseSeed deletes a seed that a snapshot holds. That it is not needed is kept first: a start would miss it.
func (n *Node) releaseSeed(r *owner.Replica) error {
	n.assignMu.Lock()
	defer n.assignMu.Unlock()
	k := n.identity.find(r.ID, r.Replica)
	if k == nil {
		return nil
	}
	k.Seeded = false
	if err := n.identity.save(n.cfg.Dir); err != nil {
		k.Seeded = true
		return err
	}
	return n.removeSeed(r.ID, r.Replica)
}

// removeSeed deletes what a replica here began with, wherever that is.
func (n *Node) removeSeed(id message.CompanyID, replica uint64) error {
	if err := n.snapshots.UnpinSeed(id, replica); err != nil {
		return err
	}
	return n.owners.RemoveSeed(id, replica)
}

// inCurrentGeneration says whether a replica here may act for its company. While this node was down, the company may have begun anew without
// it. Two or three such nodes that come back together are a majority of the old company: they would elect a leader and serve
// what has gone on elsewhere. So a replica acts only when its node has seen a directory that knows of this very start, because
// that directory has every decision from before the start. The directory's own replicas always may: they answer that question,
// and no company 0 begins anew.
func (n *Node) inCurrentGeneration(r *owner.Replica) bool {
	if r.ID == 0 {
		return true
	}
	c := n.directory.Load().Company(r.ID)
	return n.startRecorded() && c != nil && c.Generation <= r.Generation
}

// servingReplica is this node's replica of a company that a request may be given to; nil where there is none, or where the
// refusal was sent.
func (n *Node) servingReplica(m *message.Message, reply func(*message.Message)) *owner.Replica {
	r := n.owners.Replica(m.Company)
	if r == nil || m.Company == 0 {
		n.redirect(m, reply)
		return nil
	}
	if !n.inCurrentGeneration(r) {
		reply(m.Answer(message.NotLeader, fmt.Sprintf("node %s has just started, and is waiting for the directory to confirm that it is still an owner of company %s; this requires a majority of the directory's owners", n.cfg.ID, m.Company)))
		return nil
	}
	if n.awaitsCapacity(r) {
		n.wakeReconciler()
		a := r.NotLeader(m)
		a.Text = fmt.Sprintf("company %s has just been founded and is not ready yet; nothing was changed; try again", r.ID)
		reply(a)
		return nil
	}
	if n.rejectUnannounced(r, m, reply) || !n.fence.Admits(r, m, reply) {
		return nil
	}
	return r
}

// awaitStartRecorded waits until this node has seen a directory that knows of its start.
func (n *Node) awaitStartRecorded(ctx context.Context) {
	for !n.startRecorded() {
		select {
		case <-time.After(busyInterval):
		case <-ctx.Done():
			return
		}
	}
}
