package node

import (
	"context"
	"slices"
	"time"

	"dmalloc/internal/client/commit"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/company"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A transaction that spans companies uses two-phase commit, which its client drives. If the client dies, the transaction stays
// unfinished (pending) in some companies, and their leaders finish it here.

const (
	resolveAfter   = 2 * time.Second // how long a transaction may stay unfinished before the leader resolves it
	resolveTimeout = time.Second     // for all transactions of one company in one tick, because other companies wait
)

// resolveTransactions completes or aborts the transactions of a company that have been unfinished for resolveAfter, or
// whose renewable reservation has lapsed. due holds the time at which each transaction is due, and the caller passes the result as
// due at the next tick.
//
// One transaction can use up the time of a whole tick: its home (the company that coordinates it) may be down, or it may wait for
// another transaction. So the one that has been due for longest goes first, and an attempt moves it to the end of that order.
func (n *Node) resolveTransactions(
	r *owner.Replica,
	due map[company.PendingKey]time.Time,
) map[company.PendingKey]time.Time {
	var all []company.Pending
	err := r.View(func(m owner.Machine) {
		if h, ok := m.(*owner.Heap); ok {
			all = h.Pending()
		}
	})
	renewed := n.renewals.take(r.ID)
	if err != nil || len(all) == 0 {
		return nil
	}

	// A known transaction keeps its time, unless its client has renewed it. Finished ones drop out of the map.
	now := n.now()
	next := map[company.PendingKey]time.Time{}
	for _, p := range all {
		patience := resolveAfter
		if p.Txn.Renewable() {
			patience = message.ReservationTTL
		}
		at, known := due[p.Key()]
		if !known || renewed[p.Txn.Client] {
			at = now.Add(wait.Extend(n.ctx, patience))
		}
		next[p.Key()] = at
	}
	slices.SortStableFunc(all, func(a, b company.Pending) int { return next[a.Key()].Compare(next[b.Key()]) })

	ctx, cancel := wait.Within(n.ctx, resolveTimeout)
	defer cancel()
	for _, p := range all {
		if now.Before(next[p.Key()]) || ctx.Err() != nil {
			break
		}

		next[p.Key()] = now // still due at the next tick, but after those that were not tried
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
	case len(p.Others) > 0: // this company is its home and has committed it; the other companies still need the commit
		return commit.Conclude(ctx, n.heap.RPC, r.ID, p.Txn, p.Others)
	case p.State == message.Reserved: // it is prepared here, so ask its home for the outcome, and commit or abort
		return commit.Settle(ctx, n.heap.RPC, r.ID, p.HomeCompany, p.Txn)
	default: // a freed allocation still has parts in other companies
		// The first block is the one in this company. multistep.Since makes the command fail if the heap is restored meanwhile.
		return n.heap.Memory.ReleaseParts(multistep.Since(ctx, r.ID, r.Generation), r.ID, p.Address, p.Txn, p.Blocks[1:])
	}
}
