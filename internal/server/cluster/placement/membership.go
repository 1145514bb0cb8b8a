package placement

import (
	"context"
	"maps"
	"slices"
	"time"

	"dmalloc/election"
	"dmalloc/internal/client/membership"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// ReconcileMembership moves the Raft membership of a company that this node leads toward the owners in the directory. Even when no
// change is in progress, Raft may have a member that the directory does not list, or whose disk was lost. If audit is set, it
// checks for those as well.
func (s *Service) ReconcileMembership(r *owner.Replica, audit bool) {
	d := s.host.Directory()
	c := d.Company(r.ID)
	if c == nil || (!c.Changing() && !audit) {
		return
	}
	if s.hasSuspectOwner(c) {
		return
	}
	if s.knownToBeSettled(r, d, c) {
		return // reading the membership would wake an idle company
	}

	ctx, cancel := wait.Within(s.host.Context(), membershipTimeout)
	defer cancel()
	for ctx.Err() == nil {
		if more := s.stepMembership(ctx, r, d, c); !more {
			return
		}
	}
}

// membershipTimeout limits the membership changes of one company in one round.
const membershipTimeout = 3 * time.Second

// knownToBeSettled reports whether the membership that a replica last saw matches the directory. It contacts no other node.
func (s *Service) knownToBeSettled(r *owner.Replica, d *message.Directory, c *message.Company) bool {
	members, known := r.KnownMembers(d)
	if !known || c.Changing() {
		return false
	}
	noneCaughtUp := func(uint64) bool { return false }
	return ring.NextStep(c, members, r.Replica, noneCaughtUp, s.host.Dead).Kind == ring.Settled
}

// stepMembership takes the step that ring.NextStep chooses. It reports whether another may follow in this round.
func (s *Service) stepMembership(ctx context.Context, r *owner.Replica, d *message.Directory, c *message.Company) bool {
	members, configChangeID, err := r.Members(ctx, d)
	if err != nil {
		return false
	}
	applied := r.Status().Applied
	// caughtUp reports whether a learner has applied enough of the log to become a voter. The heartbeat makes Raft resume a
	// replication that has stalled.
	caughtUp := func(replica uint64) bool {
		for _, o := range c.Owners {
			if o.Replica == replica {
				r.SendHeartbeat(o, d.Node(o.Node).Incarnation)
				return r.CatchUpTarget() <= membership.Applied(ctx, s.host.Heap().RPC, o.Node, r.ID, replica)
			}
		}
		return false
	}
	step := ring.NextStep(c, members, r.Replica, caughtUp, s.host.Dead)

	switch step.Kind {
	case ring.Settled, ring.Wait:
		return false
	case ring.Record, ring.Forget: // Raft has promoted or removed a replica, and the directory must learn of it
		s.recordMembership(ctx, r, step, members)
		return false
	case ring.Handover: // this leader is to be removed; the new leader continues the change
		if s.cfg.Transfers.CanTransferTo(ctx, r.ID, step, applied, configChangeID) {
			s.cfg.Transfers.Start(r, message.Owner{Node: step.Node, Replica: step.Replica}, election.Rebalance)
		}
		return false
	case ring.Join:
		if !r.CompactForJoin() { // a long log is first replaced by a snapshot
			return false // retry at a later tick
		}
	}

	// The step is Join, Promote or Remove.
	err = r.ChangeMembership(ctx, step, d.Node(step.Node).Incarnation, configChangeID)
	if err != nil && err != owner.ErrHeld { // under the fault `raft hold`, the change waits for the user's steps
		s.host.Log().Warn("failed to reconcile a company's membership", "company", r.ID, "step", step, "error", err)
	}
	return err == nil
}

// hasSuspectOwner reports whether the failure detector is undecided about one of a company's owners. No replica is removed then.
func (s *Service) hasSuspectOwner(c *message.Company) bool {
	return slices.ContainsFunc(c.Owners, func(o message.Owner) bool {
		return s.host.Suspect(o.Node)
	})
}

// recordMembership reports the outcome for a replica, and the company's current voters, to the directory.
func (s *Service) recordMembership(ctx context.Context, r *owner.Replica, step ring.Step, members ring.Members) {
	move := message.Move{
		Company: r.ID,
		Node:    step.Node,
		Replica: step.Replica,
		Voters:  slices.Sorted(maps.Keys(members.Voting)),
	}
	if step.Kind == ring.Forget { // the replica was removed, and has no node any more
		move.Node = message.NoNode
	}
	// After a failure, the next round chooses the same step again.
	if err := s.host.Heap().RPC.Change(ctx, message.REPLACE, move); err != nil {
		return
	}

	if step.Kind == ring.Record {
		s.cfg.Stats.MovesDone.Add(1)
		s.cfg.Transfers.SchedulePreferred(r.ID)
	}
	s.cfg.Refresh()
}
