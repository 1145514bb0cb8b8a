package naming

import (
	"context"

	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// freeUntagged frees named allocations in a cluster of format 5, whose companies know nothing about names. The address can be
// reused as soon as the free is applied, so the leader removes the names first, and restores them if the free is refused. This is
// not atomic: a leader that dies in between leaves an allocation without its name.
//
// names are the directory's entries for the allocations that m frees, and possible is the prediction of freedNames that m will
// succeed. next executes m.
func (s *Server) freeUntagged(
	names []message.Name,
	possible bool,
	m *message.Message,
	reply service.Reply,
	next service.Handler,
) {
	// replyAfter removes or restores names in the background, and then sends the reply a. It ignores failures, because the answer
	// stands either way.
	replyAfter := func(a *message.Message, names []message.Name, remove bool) {
		if len(names) == 0 {
			reply(a)
			return
		}
		started := s.spawn(m.Company, func(ctx context.Context) {
			_, _ = s.setNames(ctx, names, remove)
			reply(a)
		})
		if !started {
			reply(a)
		}
	}

	switch {
	case m.Op == message.PREPARE: // nothing is freed before COMMITPREPARED
		next(m, reply)

	case !possible: // a transaction whose check fails must not touch the names
		next(m, func(a *message.Message) {
			if a.Status != message.Done {
				reply(a)
				return
			}
			replyAfter(a, names, removeNames) // the state changed after the prediction
		})

	default:
		// Remove the names, free the allocations, and put the names back if the free is refused.
		s.beforeLogging(m, reply, func(ctx context.Context) {
			removed, err := s.setNames(ctx, names, removeNames)
			if err != nil {
				replyAfter(cannotEndName(m, names[0], err), names, restoreNames)
				return
			}
			next(m, func(a *message.Message) {
				if m.Op == message.COMMITPREPARED || !stillAllocated(a) { // a COMMITPREPARED is repeated until it succeeds
					reply(a)
					return
				}
				replyAfter(a, removed, restoreNames)
			})
		})
	}
}

// The values of the argument remove of setNames.
const (
	removeNames  = true
	restoreNames = false
)

// setNames removes names from the directory, or adds them. It returns those that it has changed.
func (s *Server) setNames(ctx context.Context, names []message.Name, remove bool) (changed []message.Name, err error) {
	for _, e := range names {
		err := s.host.Heap().SetName(ctx, e, remove)
		switch message.CodeOf(err) {
		case message.Done:
			changed = append(changed, e)
		case message.NotAllocated, message.Taken: // another request has changed it first
		default:
			return changed, err
		}
	}
	return changed, nil
}

// stillAllocated reports whether an answer proves that a request to free left the allocation in place.
func stillAllocated(a *message.Message) bool {
	switch a.Status {
	case message.Done, message.AlreadyFree:
		return false
	case message.NotLeader, message.Busy, message.Leased, message.InUse:
		return true
	// Without an index, the outcome is unknown. With data, the free is applied, and only waits for acknowledgments.
	case message.Retry:
		return a.Index != 0 && len(a.Data) == 0
	}
	return a.Index != 0 // only a reply from the log has an index, and the log has refused the request
}
