package leadership

import (
	"context"
	"sync"
	"time"

	"dmalloc/election"
	"dmalloc/internal/client/membership"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// SchedulePreferred notes that a company is new or has moved, so that ToPreferred transfers it.
func (t *Transfers) SchedulePreferred(id message.CompanyID) { t.preferredPending[id] = true }

// CancelPreferred undoes SchedulePreferred, for a company that this node does not lead.
func (t *Transfers) CancelPreferred(id message.CompanyID) { delete(t.preferredPending, id) }

// ToPreferred transfers the leadership of a new or moved company to its preferred owner, the first in the directory.
// Otherwise the node that joined last would lead nothing. It does so only once, so that it does not undo `lead` or later
// elections.
func (t *Transfers) ToPreferred(r *owner.Replica) {
	c := t.host.Directory().Company(r.ID)
	if !t.preferredPending[r.ID] || c == nil || c.Changing() || t.host.ChangeInProgress() {
		return
	}

	first := c.Owners[0]
	switch {
	case ownedByMaster(t.host.Directory(), c): // the master claims the leadership itself
		delete(t.preferredPending, r.ID)
	case first.Node == t.host.ID() || t.cfg.Learn || t.host.NotAlive(first.Node): // it is there already, or must not or cannot move
		delete(t.preferredPending, r.ID)
	default: // transfer it if that owner has caught up; otherwise a later call tries again
		ctx, cancel := wait.Within(t.host.Context(), time.Second)
		defer cancel()
		applied := r.Status().Applied
		if membership.Applied(ctx, t.host.Heap().RPC, first.Node, r.ID, first.Replica) >= applied {
			t.Start(r, first, election.Rebalance) // a failure is harmless, because the company still has a leader
			delete(t.preferredPending, r.ID)
		}
	}
}

const (
	initialBalanceTimeout  = 500 * time.Millisecond // the time that a first start may spend on balancing leadership
	initialBalanceInterval = 25 * time.Millisecond
)

// BalanceInitial transfers the companies that this node leads to their preferred owners, the first ones in the directory.
// Elections have random winners, and leaders do more work than followers. It runs only once, in a new cluster. Afterward, `lead`,
// failures and membership changes move the leadership.
func (t *Transfers) BalanceInitial(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, max(initialBalanceTimeout, t.cfg.ElectionTimeout))
	defer cancel()
	for {
		mine := 0 // the companies that this node still has to give away
		var transfers sync.WaitGroup
		for _, r := range t.host.Replicas() {
			c := t.host.Directory().Company(r.ID)
			first := c.Owners[0]
			preferredElsewhere := first.Node != t.host.ID() && !first.Joining
			if r.Leads() && !ownedByMaster(t.host.Directory(), c) && preferredElsewhere {
				mine++
				transfers.Go(func() { _ = r.HandOver(ctx, first, election.Rebalance, t.cfg.SuspendCache) }) // the next round retries a failure
			}
		}

		transfers.Wait()
		select {
		case <-time.After(initialBalanceInterval):
		case <-ctx.Done():
			return
		}
		if mine == 0 {
			return
		}
	}
}
