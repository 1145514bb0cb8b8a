package repair

import (
	"context"
	"errors"
	"fmt"

	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/company/owner/tanlog"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

var errDeleted = errors.New("its company has removed it")

// reload starts a withdrawn replica again from its own files, and waits until it has applied as much as before (REPAIR1). After an
// error, withdrawn is the replica that remains to be repaired. The error's code is Corrupt if its files are damaged.
func (s *Service) reload(ctx context.Context, r *owner.Replica) (withdrawn *owner.Replica, _ error) {
	if err := r.Suspend(ctx); err != nil {
		return r, err
	}
	if err := r.CheckFiles(); err != nil {
		if damage, ok := errors.AsType[*tanlog.DamageError](err); ok { // its own text is for a node that cannot start
			err = message.Errorf(message.Corrupt, "data file %s is corrupt: at offset %d, %s", damage.File, damage.Offset, damage.Why)
		}
		return r, err
	}

	s.setUnconfirmed(r.ID, true) // before the start, because a comparison follows at once
	if err := s.cfg.Restart(r); err != nil {
		s.setUnconfirmed(r.ID, false) // r was not reloaded, so it has not been outvoted again
		return r, err
	}
	next := s.host.Replica(r.ID)
	if next == nil || next == r || next.Replica != r.Replica {
		return r, errDeleted
	}

	for {
		switch w := next.Withdrawal(); {
		case w != nil:
			return next, fmt.Errorf("it is damaged again, in %s", w.What)
		case !next.Replaying():
			return nil, nil
		case s.host.Replica(r.ID) != next:
			return r, errDeleted
		case !wait.Sleep(ctx, pollInterval):
			return r, ctx.Err()
		}
	}
}
