package registers

import (
	"slices"
	"time"

	"dmalloc/internal/client/rtt"
	"dmalloc/internal/core/registers"
	"dmalloc/message"
)

// ranking is the order in which an operation asks the replicas of a register. It affects only latency, never what counts as
// a quorum.
type ranking struct {
	groups   [][]message.Member // each replica group, in that order
	ranks    []rank             // scratch space for the group that is being sorted
	timeouts []time.Duration    // likewise
	// quorumRTT is the expected time of a round: the timeout of the slowest replica in the fastest quorum. A replica's timeout is
	// derived from its measured round-trip times.
	quorumRTT time.Duration
}

// rank classifies a replica. Lower ranks are asked first.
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
	order := &r.order
	groups := r.groups()
	for len(order.groups) < len(groups) {
		order.groups = append(order.groups, nil)
	}
	order.groups = order.groups[:len(groups)]
	order.quorumRTT = 0

	shared := r.rc.shared
	shared.mu.Lock()
	defer shared.mu.Unlock()
	for i, g := range groups {
		// Classify each replica, relative to the nearest one.
		order.ranks = order.ranks[:0]
		order.timeouts = order.timeouts[:0]
		nearest := rtt.Max
		for _, m := range g {
			timeout := shared.nodes[m.Node].rtt.Timeout(0, rtt.Max)
			order.timeouts = append(order.timeouts, timeout)
			nearest = min(nearest, timeout)
		}
		for _, m := range g { // a replica is far if it takes more than twice as long as the nearest, plus farThreshold
			order.ranks = append(order.ranks, r.rankOf(m.Node, now, 2*nearest+farThreshold))
		}

		// Collect the replicas rank by rank, each time starting at this operation's offset.
		rotation := int(r.number % uint64(max(len(g), 1)))
		sorted := order.groups[i][:0]
		for want := range rankCount {
			for j := range g {
				at := (j + rotation) % len(g)
				if order.ranks[at] == want {
					sorted = append(sorted, g[at])
				}
			}
		}
		order.groups[i] = sorted

		// The fastest quorum of this group has replied when its slowest replica has.
		slices.Sort(order.timeouts)
		if n := len(g); n > 0 {
			order.quorumRTT = max(order.quorumRTT, order.timeouts[registers.Quorum(n)-1])
		}
	}
}

// rankOf classifies one node. It is far if its round-trip time exceeds farLimit. The caller holds sharedState.mu.
func (r *coordinator) rankOf(n message.NodeID, now time.Time, farLimit time.Duration) rank {
	cfg := &r.rc.shared.cfg
	stats := r.rc.shared.nodes[n]
	switch {
	case stats.suspectUntil.After(now):
		return rankSuspected
	case cfg.Suspected != nil && cfg.Suspected(n):
		return rankSuspected
	case n == r.rc.rpc.Config.Home && r.rc.rpc.Config.HomeFirst:
		return rankHome
	case stats.rtt.Min() > farLimit && now.Sub(stats.lastReply) < suspicionPeriod:
		// A node with an older estimate counts as healthy, so that it is asked and measured again.
		return rankFar
	}
	return rankHealthy
}

// inFirstQuorum reports whether m is asked before the hedge, because it is in the first quorum of one of the groups. If all is
// set, as for a write under `--acks all`, a quorum is the whole group.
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
	if took <= rtt.Max { // a longer time indicates a frozen node or a cut link, not the latency of the path
		stats.rtt = stats.rtt.Add(took)
		stats.lastReply = at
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
