package registers

import (
	"slices"
	"time"

	"dmalloc/client/internal/rtt"
	"dmalloc/internal/core/register"
	"dmalloc/message"
)

// ranking is in which order the replicas of a register are asked, and how long they take. Who comes first is a
// matter of time only, never of what a quorum is.
type ranking struct {
	groups    [][]message.Member // each in the order of asking
	ranks     []rank             // of the group that is being sorted
	timeouts  []time.Duration
	quorumRTT time.Duration // no quorum is faster as a rule than the last of its fastest replicas
}

type rank uint8

const (
	rankHome rank = iota
	rankHealthy
	rankFar
	rankSuspected
	rankCount
)

// farThreshold is how much later a replica answers at least that is asked behind nearer ones: for less, sharing the work
// is worth more.
const farThreshold = 5 * time.Millisecond

// rank sorts the replicas by how soon they are believed to answer: the home node, if nobody can be nearer, the well,
// those that are far, compared with the nearest, and those in doubt. Among equals it turns from one operation to the
// next, so that all share the work.
func (r *coordinator) rank(now time.Time) {
	o, s := &r.order, r.rc.shared
	groups := r.groups()
	for len(o.groups) < len(groups) {
		o.groups = append(o.groups, nil)
	}
	o.groups, o.quorumRTT = o.groups[:len(groups)], 0
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, g := range groups {
		o.ranks, o.timeouts = o.ranks[:0], o.timeouts[:0]
		near := rtt.Max
		for _, m := range g {
			t := s.nodes[m.Node].rtt.Timeout(0, rtt.Max)
			o.timeouts = append(o.timeouts, t)
			near = min(near, t)
		}
		for _, m := range g {
			o.ranks = append(o.ranks, r.rankOf(m.Node, now, 2*near+farThreshold))
		}
		rotation := int(r.number % uint64(max(len(g), 1)))
		sorted := o.groups[i][:0]
		for want := range rankCount {
			for j := range g {
				if at := (j + rotation) % len(g); o.ranks[at] == want {
					sorted = append(sorted, g[at])
				}
			}
		}
		o.groups[i] = sorted
		slices.Sort(o.timeouts)
		if n := len(g); n > 0 {
			o.quorumRTT = max(o.quorumRTT, o.timeouts[register.Quorum(n)-1])
		}
	}
}

// rankOf is with the lock of what is known of nodes held.
func (r *coordinator) rankOf(n message.NodeID, now time.Time, near time.Duration) rank {
	stats := r.rc.shared.nodes[n]
	switch {
	case stats.suspectUntil.After(now) || r.rc.shared.cfg.Suspected != nil && r.rc.shared.cfg.Suspected(n):
		return rankSuspected
	case n == r.rc.shared.cfg.Home && r.rc.shared.cfg.HomeFirst:
		return rankHome
	case stats.rtt.Min() > near && now.Sub(stats.lastReply) < suspicionPeriod: // what was long ago is tried again
		return rankFar
	}
	return rankHealthy
}

// inFirstQuorum says whether a member is among those that are asked first: as many of each group as a quorum takes.
func (o *ranking) inFirstQuorum(m message.Member, all bool) bool {
	for _, g := range o.groups {
		need := register.Quorum(len(g))
		if all {
			need = len(g)
		}
		if slices.Contains(g[:min(need, len(g))], m) {
			return true
		}
	}
	return false
}

// nearest are the first of each group.
func (o *ranking) nearest(into []message.Member) []message.Member {
	for _, g := range o.groups {
		if len(g) > 0 {
			into = append(into, g[0])
		}
	}
	return into
}

// replicaStats is what a client has seen of a node that keeps registers.
type replicaStats struct {
	suspectUntil time.Time    // until when it is asked last
	rtt          rtt.Estimate // from a request to its answer
	lastReply    time.Time    // of the last answer
}

// observeReply takes in an answer of a node and how long it took. well says that it did what it was asked.
func (s *sharedState) observeReply(n message.NodeID, took time.Duration, at time.Time, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	stats := s.nodes[n]
	if took <= rtt.Max {
		stats.rtt, stats.lastReply = stats.rtt.Add(took), at
	}
	if ok {
		stats.suspectUntil = time.Time{}
	}
	s.nodes[n] = stats
}

// suspect has a node asked last for a while.
func (s *sharedState) suspect(n message.NodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	stats := s.nodes[n]
	stats.suspectUntil = time.Now().Add(suspicionPeriod)
	s.nodes[n] = stats
}
