package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// founder returns this node's entry among the founders of c, or nil. The founders are the initial members of the company's current
// generation. Recovering or restoring a company starts a new generation: a new Raft group, whose initial state is in a seed.
func (n *Node) founder(c *message.Company) *message.Founder {
	i := slices.IndexFunc(c.Founders, func(f message.Founder) bool {
		return f.Node == n.cfg.ID && f.Incarnation == n.cfg.Incarnation
	})
	if i < 0 {
		return nil
	}
	return &c.Founders[i]
}

// saveSeedIfNeeded reports whether a replica may be deleted now. If the company's new generation starts from that replica, it
// first saves the replica's state as a seed. If the deletion has already begun, the seed was saved earlier.
func (n *Node) saveSeedIfNeeded(c *message.Company, k replicaRecord) bool {
	if c == nil || k.Removed {
		return true
	}
	f := n.founder(c)
	if f == nil || f.From != k.Replica {
		return true
	}
	stillOwner := c.Owner(f.Replica) != nil
	if !stillOwner || n.identity.find(c.ID, f.Replica) != nil {
		return true
	}

	err := n.owners.WriteSeed(c.ID, f.Replica)
	n.startErrors.Store(replicaKey{c.ID, f.Replica}, err)
	if err != nil {
		n.cfg.Log.Error("failed to save a company's state for recovery", "company", c.ID, "replica", k.Replica, "error", err)
		return false
	}
	n.cfg.Log.Info("restarting company in a new generation", "company", c.ID, "generation", c.Generation, "replica", f.Replica, "from", k.Replica)
	return true
}

// unstarted returns the replicas with which this node has failed to found the current generations of these companies.
func (n *Node) unstarted(companies ...message.Company) (all []message.ReplicaStatus) {
	for _, c := range companies {
		f := n.founder(&c)
		r := n.owners.Replica(c.ID)
		if f == nil || c.Owner(f.Replica) == nil {
			continue
		}
		if started := r != nil && r.Replica >= f.Replica; started {
			continue
		}
		if err, _ := n.startErrors.Load(replicaKey{c.ID, f.Replica}); err != nil {
			all = append(all, message.ReplicaStatus{
				Company: c.ID,
				Replica: f.Replica,
				State:   fmt.Sprintf("it failed to start, and keeps trying: %v", err),
			})
		}
	}
	return all
}

// sealTimeout limits one attempt to write a company's whole state to a Raft snapshot.
const sealTimeout = 10 * time.Minute

// ensureSealed reports whether r is independent of its seed, so that other replicas may join from it. If not, it starts taking the
// Raft snapshot that replaces the seed.
func (n *Node) ensureSealed(r *owner.Replica) bool {
	s := replicaKey{r.ID, r.Replica}
	n.assignMu.Lock()
	k := n.identity.find(r.ID, r.Replica)
	seeded := k != nil && k.Seeded
	busy := n.sealing[s]
	if seeded {
		n.sealing[s] = true
	}
	n.assignMu.Unlock()
	if !seeded || busy {
		return !seeded
	}

	n.spawn(func() {
		ctx, cancel := wait.Within(n.ctx, sealTimeout)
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

// releaseSeed deletes a seed once a Raft snapshot contains it. It updates the identity file first, because a restart would
// otherwise look for the seed.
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

// removeSeed deletes a replica's seed, whether it is a file or a pinned snapshot of the heap.
func (n *Node) removeSeed(id message.CompanyID, replica uint64) error {
	if err := n.snapshots.UnpinSeed(id, replica); err != nil {
		return err
	}
	return n.owners.RemoveSeed(id, replica)
}

// inCurrentGeneration reports whether a local replica may act for its company. While this node was down, the company may have
// started a new generation without it. Several such nodes that restart together form a majority of the old generation: they would
// elect a leader and serve stale data. A replica therefore acts only after its node has seen a directory that records the current
// start, because that directory contains every decision from before the start. Replicas of the directory may always act: they are
// needed to answer this question, and company 0 never starts a new generation.
func (n *Node) inCurrentGeneration(r *owner.Replica) bool {
	if r.ID == 0 {
		return true
	}
	c := n.directory.Load().Company(r.ID)
	return n.startRecorded() && c != nil && c.Generation <= r.Generation
}

// rejectReusedGeneration refuses the hold of a restore, and returns true, if r has already issued versions from the generation that
// the restore would start. An older client or format leaves a company in that state when it restores another cluster's snapshot.
// The node first makes the directory skip that generation, so the client's next attempt succeeds.
func (n *Node) rejectReusedGeneration(r *owner.Replica, m *message.Message, reply func(*message.Message)) bool {
	if m.Op != message.SNAP || m.Value != message.SnapHold || m.Length != 0 { // only the hold of a restore has no time limit
		return false
	}

	var used uint64
	service.View(r, func(c *company.Company) { used = c.VersionGeneration() })
	if used < n.directory.Load().NextGeneration(r.ID) {
		return false
	}

	host{n}.Slow(m, reply, service.QueryTimeout, func(ctx context.Context) (*message.Message, error) {
		skip := message.New(message.RESTORE)
		skip.Value = message.RestoreCancel
		skip.Length = used + 1
		if _, err := n.heap.Forward(ctx, 0, skip); err != nil {
			return nil, err
		}

		d, err := n.freshDirectory(ctx)
		if err != nil {
			return nil, err
		}
		if d.Format() < message.MinGenerationFormat {
			return nil, message.Errorf(message.Unsupported, "company %s has versions from another cluster's backup, so in data format %d a restore would issue lock tokens and versions a second time; nothing was changed; run `upgrade`, then restore again", r.ID, d.Format())
		}
		return nil, message.Errorf(message.Stale, "company %s has already issued versions of generation %d; nothing was changed; try again", r.ID, used)
	})
	return true
}

// awaitStartRecorded waits until the cached directory records this start of the node, or until ctx is done.
func (n *Node) awaitStartRecorded(ctx context.Context) {
	for !n.startRecorded() {
		select {
		case <-time.After(busyInterval):
		case <-ctx.Done():
			return
		}
	}
}
