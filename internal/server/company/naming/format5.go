package naming

import (
	"context"

	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// freeUntagged frees named allocations in a cluster of format 5, whose companies know nothing about names. The address can be
// reused as soon as the free is applied, so the leader removes the names first, and restores them if the free is refused. This is
// not atomic: a leader that dies in between leaves an allocation without its name.
func (s *Server) freeUntagged(names []message.Name, possible bool, m *message.Message, reply service.Reply, next service.Handler) {
	setAll := func(ctx context.Context, names []message.Name, remove bool) (changed []message.Name, err error) {
		for _, e := range names {
			switch err := s.host.Heap().SetName(ctx, e, remove); message.CodeOf(err) {
			case message.Done:
				changed = append(changed, e)
			case message.NotAllocated, message.Taken: // somebody else was faster
			default:
				return changed, err
			}
		}
		return changed, nil
	}
	// replyAfter changes the names on a best-effort basis, because the answer stands either way.
	replyAfter := func(a *message.Message, names []message.Name, remove bool) {
		if len(names) == 0 || !s.spawn(m.Company, func(ctx context.Context) {
			_, _ = setAll(ctx, names, remove)
			reply(a)
		}) {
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
			replyAfter(a, names, true) // the state changed after the prediction
		})
	default:
		s.beforeLogging(m, reply, func(ctx context.Context) {
			removed, err := setAll(ctx, names, true)
			if err != nil {
				replyAfter(cannotEndName(m, names[0], err), names, false)
				return
			}
			next(m, func(a *message.Message) {
				if m.Op == message.COMMITPREPARED || !stillAllocated(a) { // a COMMITPREPARED is repeated until it succeeds
					reply(a)
					return
				}
				replyAfter(a, removed, false)
			})
		})
	}
}

// stillAllocated reports whether an answer proves that a request to free left the allocation in place.
func stillAllocated(a *message.Message) bool {
	switch a.Status {
	case message.Done, message.AlreadyFree:
		return false
	case message.NotLeader, message.Busy, message.Leased, message.InUse:
		return true
	case message.Retry: // with data, the change is applied and waits for acknowledgements
		return a.Index != 0 && len(a.Data) == 0
	}
	return a.Index != 0 // the log has refused it
}
