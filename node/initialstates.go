package node

import (
	"time"

	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A replica that founds a new generation of its company starts from an initial state: see package recovery. The identity
// file records which replicas depend on an initial state, until a Raft snapshot has replaced it.

// saveInitialStateIfNeeded reports whether the local replica k of company c may be deleted now. If a recovery has chosen k's
// state as the start of the company's new generation, it first saves that state as an initial state. c is nil if the directory
// does not list the company.
func (n *Node) saveInitialStateIfNeeded(c *message.Company, k replicaRecord) bool {
	if c == nil || k.Removed { // if the deletion has already begun, the initial state was saved earlier
		return true
	}
	f := n.recovery.Founder(c) // this node's new replica, if any; From is the old replica whose state it takes over
	if f == nil || f.From != k.Replica {
		return true
	}
	stillOwner := c.Owner(f.Replica) != nil
	if !stillOwner || n.identity.find(c.ID, f.Replica) != nil { // the new replica will never start, or has been created already
		return true
	}

	err := n.owners.WriteInitialState(c.ID, f.Replica)
	n.recovery.SetStartError(c.ID, f.Replica, err) // for the node's status; nil clears an earlier error
	if err != nil {
		n.cfg.Log.Error("failed to save a company's state for recovery", "company", c.ID, "replica", k.Replica, "error", err)
		return false
	}
	n.cfg.Log.Info("restarting company in a new generation", "company", c.ID, "generation", c.Generation, "replica", f.Replica, "from", k.Replica)
	return true
}

// sealTimeout limits one attempt to write a company's whole state to a Raft snapshot.
const sealTimeout = 10 * time.Minute

// ensureSealed reports whether r is sealed: independent of its initial state, so that other replicas may join from it. If not,
// it starts taking the Raft snapshot that replaces the initial state, unless an earlier call is still taking it.
func (n *Node) ensureSealed(r *owner.Replica) bool {
	s := replicaKey{r.ID, r.Replica}
	n.assign.mu.Lock()
	k := n.identity.find(r.ID, r.Replica)
	dependent := k != nil && k.HasInitialState
	busy := n.assign.sealing[s]
	if dependent {
		n.assign.sealing[s] = true
	}
	n.assign.mu.Unlock()
	if !dependent || busy {
		return !dependent // sealed, or still being sealed
	}

	n.spawn(func() {
		ctx, cancel := wait.Within(n.ctx, sealTimeout)
		defer cancel()
		err := r.Seal(ctx)
		if err == nil {
			err = n.releaseInitialState(r)
		}
		if err != nil && n.ctx.Err() == nil {
			n.cfg.Log.Warn("failed to take the first Raft snapshot of a new generation", "company", r.ID, "error", err)
		}

		n.assign.mu.Lock()
		delete(n.assign.sealing, s)
		n.assign.mu.Unlock()
		n.wakeReconciler()
	})
	return false
}

// releaseInitialState deletes an initial state once a Raft snapshot contains it. It updates the identity file first, because a
// restart would otherwise look for the initial state.
func (n *Node) releaseInitialState(r *owner.Replica) error {
	n.assign.mu.Lock()
	defer n.assign.mu.Unlock()
	k := n.identity.find(r.ID, r.Replica)
	if k == nil { // the replica was deleted in the meantime, with its initial state
		return nil
	}
	k.HasInitialState = false
	if err := n.identity.save(n.cfg.Dir); err != nil {
		k.HasInitialState = true
		return err
	}
	return n.removeInitialState(r.ID, r.Replica)
}

// removeInitialState deletes a replica's initial state, whether it is a file or a retained snapshot of the heap.
func (n *Node) removeInitialState(id message.CompanyID, replica uint64) error {
	if err := n.snapshots.ReleaseInitialState(id, replica); err != nil {
		return err
	}
	return n.owners.RemoveInitialState(id, replica)
}
