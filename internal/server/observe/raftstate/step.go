package raftstate

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"dmalloc/internal/core/stepping"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	stepTimeout   = time.Minute // a step may wait for a leader lease to expire
	directoryWait = 3 * time.Second
	directoryPoll = 10 * time.Millisecond
)

// answerStep handles STEP: see package stepping.
func (s *Server) answerStep(m *message.Message, reply service.Reply) {
	var q stepping.Request
	if err := json.Unmarshal(m.Data, &q); err != nil {
		reply(m.Fail(message.Errorf(message.InvalidArgument, "invalid STEP request: %v", err)))
		return
	}

	// A leader asks which term one of its followers has saved. That needs no step, so answer at once.
	if q.Do == stepping.Term {
		a := m.Answer(message.Done, "")
		replicaID := q.Count
		if r := s.host.Replica(m.Company); r != nil && r.Replica == replicaID {
			a.Term = r.SavedTerm()
		}
		reply(a)
		return
	}

	id := m.Company
	service.Query(s.host, m, reply, stepTimeout, func(ctx context.Context) (any, error) {
		r := s.awaitReplica(ctx, id, q.Epoch)
		if r == nil {
			return nil, message.Errorf(message.Unavailable, "node %s has no running replica of company %s", s.host.ID(), id)
		}
		return r.Step(ctx, q, s.cfg.Reconcile) // a step of `raft hold`; Reconcile lets it wait for membership changes
	})
}

// awaitReplica returns the node's replica of a company, or nil. The caller may know a newer directory than this node does. So
// awaitReplica waits briefly until the node's directory has reached epoch, and until a replica that it assigns to the node has
// started.
func (s *Server) awaitReplica(ctx context.Context, id message.CompanyID, epoch uint64) *owner.Replica {
	ctx, cancel := wait.Within(ctx, directoryWait)
	defer cancel()
	for {
		r, d := s.host.Replica(id), s.host.Directory()
		c := d.Company(id)
		if d.Epoch >= epoch {
			starting := r == nil && c != nil && slices.Contains(c.OwnerNodes(), s.host.ID())
			if !starting {
				return r
			}
		}
		if !wait.Sleep(ctx, directoryPoll) {
			return r
		}
	}
}
