package registers

import (
	"slices"
	"time"

	"dmalloc/client/internal/rtt"
	"dmalloc/internal/core/registers"
	"dmalloc/message"
)

// ranking is the order in which an operation asks the replicas of a register. It affects only latency, never what counts as
// a quorum.
type ranking struct {
	groups    [][]message.Member // each replica group, in that order
	ranks     []rank             // scratch space for the group that is being sorted
	timeouts  []time.Duration
	quorumRTT time.Duration // the expected time of a round: the timeout of the slowest replica in the fastest quorum
}

type rank uint8

const (
	rankHome rank = iota
	rankHealthy
	rankFar
	rankSuspected
	rankCount
)

// farThreshold is the least extra latency for which a replica is ranked after nearer ones. Below it, spreading the load
// matters more.
const farThreshold = 5 * time.Millisecond

// rank sorts the replicas by expected latency: the home node if Config.HomeFirst is set, then healthy replicas, those that
// are far compared with the nearest, and suspected ones. Replicas of equal rank rotate from one operation to the next, to
// spread the load.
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
			o.quorumRTT = max(o.quorumRTT, o.timeouts[registers.Quorum(n)-1])
		}
	}
}

// rankOf classifies one node. The caller holds sharedState.mu.
func (r *coordinator) rankOf(n message.NodeID, now time.Time, near time.Duration) rank {
	stats := r.rc.shared.nodes[n]
	switch {
	case stats.suspectUntil.After(now) || r.rc.shared.cfg.Suspected != nil && r.rc.shared.cfg.Suspected(n):
		return rankSuspected
	case n == r.rc.shared.cfg.Home && r.rc.shared.cfg.HomeFirst:
		return rankHome
	case stats.rtt.Min() > near && now.Sub(stats.lastReply) < suspicionPeriod: // an old estimate is measured again
		return rankFar
	}
	return rankHealthy
}

// inFirstQuorum reports whether m is asked before the hedge, because it is in the first quorum of one of the groups.
func (o *ranking) inFirstQuorum(m message.Member, all bool) bool {
	for _, g := range o.groups {
		need := registers.Quorum(len(g))
		if all {
			need = len(g)
		}
		if slices.Contains(g[:min(need, len(g))], m) {
			return true
		}
	}
	return false
}

// nearest appends the first replica of each group.
func (o *ranking) nearest(into []message.Member) []message.Member {
	for _, g := range o.groups {
		if len(g) > 0 {
			into = append(into, g[0])
		}
	}
	return into
}

// replicaStats is what a client has observed of one node.
type replicaStats struct {
	suspectUntil time.Time    // until then it is asked last
	rtt          rtt.Estimate // time from a request to its reply
	lastReply    time.Time    // when rtt was last updated
}

// observeReply records the latency of a reply. A successful reply (ok) also clears the suspicion of the node.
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

// suspect ranks a node last for suspicionPeriod.
func (s *sharedState) suspect(n message.NodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	stats := s.nodes[n]
	stats.suspectUntil = time.Now().Add(suspicionPeriod)
	s.nodes[n] = stats
}
