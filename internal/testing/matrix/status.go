package matrix

import (
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// status checks what `status` says about the nodes, the companies and the registers (see look in views.go). A call l.claim(said,
// isTrue, isFalse, ...) requires that the report makes a statement if it is certainly true, and does not make it if it is
// certainly false.
//
// l.during is the timeline while the command ran, and l.recent also has the few seconds before. l.available and l.unavailable,
// like l.reachable and l.unreachable, report only what is certain, so both of a pair may be false.
func (l *look) status() {
	var s health.Report
	if !l.ask("status", 2*time.Second, &s) {
		return
	}
	for _, n := range s.Nodes {
		low := func(m *moment) bool { return m.faults[fault{lowDisk, n.ID, n.ID}] }
		warned := strings.Contains(strings.Join(s.Warnings, "\n"), "node "+n.ID.String()+" has only")
		l.claim(n.Answers, l.reachable(n.ID), l.unreachable(n.ID), "node %s answers", n.ID)
		l.claim(warned, n.Answers && l.during.always(low), l.during.never(low), "the disk of node %s is nearly full", n.ID)
		// Revive has the sets of nodes that the report advises to restart. A node that answers must be in none of them.
		l.claim(slices.Contains(slices.Concat(s.Revive...), n.ID), false, n.Answers, "node %s must be restarted", n.ID)
	}
	for _, c := range s.Companies {
		l.companyStatus(s, c)
	}

	// The report must not promise more tolerated failures than any group of register replicas has to spare. That can be checked
	// only if the report is based on the latest directory.
	d := l.during.last().directory
	if d.Epoch != s.Cluster.Epoch || len(d.Registers.Members) == 0 {
		return
	}
	for shard := range ring.Shards {
		group := ring.Groups(d.Registers, shard)[0] // the current replicas, as opposed to those after a move
		down := countOf(group, func(m message.Member) bool { return l.unreachable(m.Node) })
		spare := (len(group)-1)/2 - down
		truthful := s.Cluster.Tolerates <= spare || s.State == health.Unavailable
		if !l.require(truthful, "register shard %d tolerates %d failures", shard, spare) {
			break
		}
	}
}

// companyStatus checks what the report s says about one company.
func (l *look) companyStatus(s health.Report, c health.Company) {
	l.leads(c.ID, c.Leader) // checks that this is the true leader
	l.distinct(c.Owners)
	l.claim(c.State == health.Unavailable, l.unavailable(c.ID), l.available(c.ID), "company %s is unavailable", c.ID)
	// The state of the cluster must be at least as bad as that of the company.
	reflected := c.State == health.Healthy || s.State == c.State || s.State == health.Unavailable
	l.require(reflected, "the cluster is in a better state than company %s", c.ID)
	// The report must not promise more tolerated failures than the company has to spare. With acks "all", it tolerates none.
	fragile := l.recent.always(func(m *moment) bool {
		return m.spare(c.ID) < s.Cluster.Tolerates || m.directory.Settings.Acks == "all"
	})
	l.claim(s.Cluster.Tolerates > 0, false, fragile, "company %s tolerates %d failures", c.ID, s.Cluster.Tolerates)

	// Check what it says about each owner. Missing lists those that do not answer, and CutOff those that answer but do not reach
	// the leader. An owner whose replica is broken is exempt from the second check.
	for _, id := range c.Owners {
		var cut, connected bool // certainly cut off from the leader, or certainly not; both stay false if that is unknown
		leader, ok := l.recent.leader(c.ID)
		working := ok && l.available(c.ID) && l.reachable(id)
		if working && !slices.Contains(c.Broken, id) {
			cut = l.recent.never(func(m *moment) bool { return m.mayReach(id, *leader.Leader) })
			connected = l.recent.always(func(m *moment) bool { return m.reaches(id, *leader.Leader) })
		}
		l.claim(slices.Contains(c.CutOff, id), cut, connected, "node %s is cut off from the leader of company %s", id, c.ID)
		l.claim(slices.Contains(c.Missing, id), l.unreachable(id), l.reachable(id), "company %s misses node %s", c.ID, id)
		l.claim(c.State == health.Healthy, false, cut || l.unreachable(id), "company %s is healthy without node %s", c.ID, id)
	}

	// If the majority is missing, each set of nodes that the report advises to restart must bring it back.
	tolerated := (len(c.Owners) - 1) / 2
	if len(c.Broken) == 0 && len(c.Missing) > tolerated {
		helps := func(set []message.NodeID) bool {
			return countOf(c.Missing, func(id message.NodeID) bool { return !slices.Contains(set, id) }) <= tolerated
		}
		helpful := countOf(slices.Concat(s.Revive, c.Revive), helps)
		wanted := max(1, len(s.Revive)) + max(1, len(c.Revive)) // every set must help, and neither list may be empty
		l.require(helpful == wanted, "its advice does not give company %s a majority", c.ID)
	}
}

// distinct checks that a view lists no owner twice.
func (l *look) distinct(owners []message.NodeID) {
	unique := slices.Compact(slices.Sorted(slices.Values(owners)))
	l.require(len(unique) == len(owners), "it lists an owner twice in %v", owners)
}
