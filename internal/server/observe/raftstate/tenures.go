package raftstate

import (
	"slices"
	"time"

	"dmalloc/election"
	"dmalloc/internal/sys/coalesce"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// sampleInterval is how often the history learns when each leader was last heard.
const sampleInterval = 500 * time.Millisecond

// Observe records Raft's report of a company's leader, which is NoNode if there is none. It reports whether the history has
// changed.
func (s *Server) Observe(id message.CompanyID, term uint64, leader message.NodeID) (changed bool) {
	s.Update(func(h *election.History) bool {
		old, oldTerm, hadLeader := h.WhoIs(id) // the latest leader in the history
		ended := term > oldTerm || (term == oldTerm && leader == message.NoNode)
		if hadLeader && ended { // close the old leader's tenure, at the time when it was last heard
			s.sample(h, id)
			h.End(id, s.witness(old)) // this node ends it as the leader itself, or as a follower
		}

		now := s.cfg.Now().UnixMilli()
		changed = h.Observe(id, term, leader, now)
		if changed && leader == s.host.ID() {
			h.Won(id, term, leader, now) // a single voter wins without ballots, so its campaign is not recorded yet
		}
		return changed
	})
	return changed
}

// witness returns the role in which this node observes a leader.
func (s *Server) witness(leader message.NodeID) string {
	if leader == s.host.ID() {
		return election.ByLeader
	}
	return election.ByFollower
}

// sampleLoop is separate from saveLoop, because a slow disk must not look like a silent leader.
func (s *Server) sampleLoop() {
	for wait.Sleep(s.host.Context(), coalesce.Until(sampleInterval)) {
		s.Update(s.sampleAll)
	}
}

// election returns the effective election timeout.
func (s *Server) election() time.Duration { return s.cfg.Election + s.cfg.Slack() }

// maxSilence returns the longest silence of a leader that is not an interruption.
func (s *Server) maxSilence() time.Duration {
	return max(message.HealthyLag, s.election()+sampleInterval)
}

// sampleAll calls sample for every possible company.
func (s *Server) sampleAll(h *election.History) (changed bool) {
	for id := range message.CompanyID(message.MaxCompany + 1) {
		changed = s.sample(h, id) || changed
	}
	return changed
}

// sample tells the history when this node last heard a company's leader or, as the leader, a majority. Only Raft messages of the
// leader's term count: other traffic from its node, as after a restart, does not show that it leads.
func (s *Server) sample(h *election.History, id message.CompanyID) (changed bool) {
	leader, term, ok := h.WhoIs(id)
	r := s.host.Replica(id)
	if !ok || r == nil {
		return false
	}

	h.MaxSilenceMS = s.maxSilence().Milliseconds()
	// heard says when each other replica was last heard, on the monotonic clock of package coalesce, whose current reading is
	// clock. A follower hears only its leader, so the latest of these times is the one it wants.
	heard := r.LastHeard(term)
	now, clock := s.cfg.Now(), coalesce.Now()
	var last time.Duration
	for _, at := range heard {
		last = max(last, at)
	}
	if c := s.host.Directory().Company(id); c != nil && leader == s.host.ID() {
		// The leader takes the latest time at which a majority, including itself, had been heard.
		voters := []time.Duration{clock}
		for _, o := range c.Owners {
			if o.Replica != r.Replica && !o.Joining {
				voters = append(voters, heard[o.Replica])
			}
		}
		slices.Sort(voters)
		last = voters[(len(voters)-1)/2] // a majority of the times is at or after this one
	}
	lastHeard := now.Add(last - clock) // as a wall-clock time
	return h.Heard(id, s.witness(leader), lastHeard.UnixMilli(), now.UnixMilli())
}

// Unheard returns the voters that this node, as the leader that x describes, does not hear from. A voter is overdue if it has
// been silent for too long. A new leader cannot tell that yet, so Unheard also lists the voters that have never replied to this
// leader and that the failure detector suspects.
func (s *Server) Unheard(x *message.ReplicaStatus, suspected func(message.NodeID) bool) (nodes []message.NodeID) {
	// Idle followers reply every 8/3 election timeouts, and two replies may be lost. That makes 8 timeouts, and 9 leaves a
	// margin.
	limit := max(message.HealthyLag, 9*s.cfg.Election, 2*s.election())
	r, c := s.host.Replica(x.Company), s.host.Directory().Company(x.Company)
	if r == nil || c == nil || r.Held() { // under the fault `raft hold`, silence is expected
		return nil
	}

	heard := r.LastHeard(x.Term)
	for _, o := range c.Owners {
		at, replied := heard[o.Replica]
		overdue := x.SinceMS >= limit.Milliseconds() && coalesce.Now()-at > limit // SinceMS: how long this node has led
		otherVoter := o.Replica != r.Replica && !o.Joining
		if !otherVoter {
			continue
		}
		if overdue || (!replied && suspected(o.Node)) {
			nodes = append(nodes, o.Node)
		}
	}
	return nodes
}
