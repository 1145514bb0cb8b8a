package repair

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// requestTimeout limits a query to another owner, and a change of the directory.
const requestTimeout = 3 * time.Second

// replace asks the directory for a new replica in place of a withdrawn one, and waits until the company has all its voters again.
// The company's leader removes the old replica and adds the new one (ring.NextStep), and this node then deletes and creates the
// files, as for any other move. After an error, withdrawn is the replica that remains to be repaired.
func (s *Service) replace(ctx context.Context, r *owner.Replica) (withdrawn *owner.Replica, _ error) {
	if !s.leaving(r) {
		if err := s.requestReplacement(ctx, r); err != nil {
			return r, err
		}
	}
	s.setStage(r.ID, message.Replacing)

	for wait.Sleep(ctx, pollInterval) {
		next := s.host.Replica(r.ID)
		switch {
		case next == r && !s.leaving(r):
			return r, errors.New("the replacement was canceled")
		case next == r:
			continue
		case next != nil && next.Withdrawal() != nil:
			s.setUnconfirmed(r.ID, false)
			return next, fmt.Errorf("the new replica is damaged too, in %s", next.Withdrawal().What)
		}

		d := s.host.Directory()
		if c := d.Company(r.ID); !c.Changing() && len(c.Owners) >= ring.Wanted(d, r.ID) {
			s.setUnconfirmed(r.ID, false)
			return nil, nil
		}
	}
	return r, ctx.Err()
}

// leaving reports whether the directory has removed a replica, or is about to.
func (s *Service) leaving(r *owner.Replica) bool {
	c := s.host.Directory().Company(r.ID)
	if c == nil || r.Replica >= c.Next { // this copy of the directory is too old to list it
		return false
	}
	o := c.Owner(r.Replica)
	return o == nil || o.Leaving || ring.Renewing(c, r.Replica)
}

// requestReplacement commits the MOVE that replaces a replica, if the other owners can do without it (REPAIR2).
func (s *Service) requestReplacement(ctx context.Context, r *owner.Replica) error {
	ctx, cancel := wait.Within(ctx, 3*requestTimeout)
	defer cancel()
	d, err := s.host.FreshDirectory(ctx)
	if err != nil {
		return fmt.Errorf("read the directory: %w", err)
	}
	c := d.Company(r.ID)
	if c == nil || c.Owner(r.Replica) == nil {
		return errDeleted
	}

	if intact, voters := s.countIntact(ctx, c, r); intact <= voters/2 {
		return fmt.Errorf("only %d of the company's %d voters are intact and up to date, which is no majority", intact, voters)
	}

	move := message.Move{Company: r.ID, From: r.Replica, Node: s.host.ID(), Epoch: d.Epoch}
	if c.Owner(r.Replica).Joining { // a join can only be canceled, and the planner then begins another
		move.Node = message.NoNode
	} else if !directory.CanRenew(d) {
		return errors.New("the cluster has not been upgraded yet")
	}
	if err := s.host.Heap().RPC.Change(ctx, message.MOVE, move); err != nil {
		return err
	}
	_, err = s.host.FreshDirectory(ctx) // so that leaving sees the move
	return err
}

// countIntact returns how many voters a company has, and how many of them serve and have applied as much as r.
func (s *Service) countIntact(ctx context.Context, c *message.Company, r *owner.Replica) (intact, voters int) {
	ctx, cancel := wait.Within(ctx, requestTimeout)
	defer cancel()
	index := r.Status().Applied

	answers := make(chan bool, len(c.Owners))
	for _, o := range c.Owners {
		if o.Joining {
			continue
		}
		voters++
		go func() { answers <- o.Replica != r.Replica && s.hasApplied(ctx, c.ID, o, index) }()
	}
	for range voters {
		if <-answers {
			intact++
		}
	}
	return intact, voters
}

// hasApplied reports whether another owner confirms that it has applied an entry. A withdrawn one refuses.
func (s *Service) hasApplied(ctx context.Context, id message.CompanyID, o message.Owner, index uint64) bool {
	m := message.New(message.APPLIED)
	m.Company = id
	m.Value = o.Replica
	m.Index = index
	a, err := s.host.AskOnce(ctx, o.Node, m)
	return err == nil && a.Status == message.Done && a.Index >= index
}
