package drill

import (
	"slices"
	"time"

	"dmalloc/message"
)

// This file plans the kinds that change the membership: Join, Leave and Replace. In a planner, Nodes is the initial size of the
// cluster, and nodes is its size after the steps so far.

const (
	maxJoined         = 3               // nodes beyond the initial cluster size
	minRemainingNodes = 3               // a plan never shrinks the cluster below this
	maxReplaceAfter   = 5 * time.Second // the longest --replace-after that a drill waits for
)

// minNodes returns the smallest cluster size that a plan may leave: enough for all replicas of a company and of a signed register.
func (p Plan) minNodes() int { return max(minRemainingNodes, p.Replicas, 3*p.Liars+1) }

// replaces reports whether the cluster replaces a dead node soon enough for a drill to wait for it.
func (p Plan) replaces() bool { return p.ReplaceAfter > 0 && p.ReplaceAfter <= maxReplaceAfter }

// checkMembershipKind rejects Leave or Replace if the cluster or the plan's length does not allow it.
func (p Plan) checkMembershipKind(k Kind) error {
	minLength := p.ReplaceAfter + minReplaceTime + 2*time.Second // for Replace; faults begin within a second
	switch {
	case k == Leave && p.Nodes <= p.minNodes() && !slices.Contains(p.Kinds, Join):
		return message.Errorf(message.InvalidArgument,
			"leave removes a node, but at least %d of the %d nodes must remain; use more nodes, or add the fault kind join",
			p.minNodes(), p.Nodes)
	case k == Replace && !p.replaces():
		after := "is never"
		if p.ReplaceAfter > 0 {
			after = "is " + p.ReplaceAfter.String()
		}
		return message.Errorf(message.InvalidArgument,
			"replace waits for other nodes to replace a dead node, but this cluster's --replace-after %s; "+
				"start the cluster with --replace-after between 1s and %v", after, maxReplaceAfter)
	case k == Replace && p.Length < minLength:
		return message.Errorf(message.InvalidArgument,
			"%v is too short for replace with --replace-after %v; use %v or longer", p.Length, p.ReplaceAfter, minLength)
	case k == Replace && p.Nodes <= p.Replicas:
		return message.Errorf(message.InvalidArgument,
			"replace needs a spare node, but there are %d nodes for %d replicas; use more nodes", p.Nodes, p.Replicas)
	}
	return nil
}

// substitute swaps Join and Leave if the drawn one is impossible at the current cluster size and the plan allows the other.
func (g *planner) substitute(row kindSpec) kindSpec {
	opposite := map[Kind]Kind{Join: Leave, Leave: Join}[row.kind] // "" for any other kind, which has weight 0
	if g.possible(row) || weight(g.Kinds, opposite) == 0 {
		return row
	}
	all := kindSpecs()
	return all[slices.IndexFunc(all, func(r kindSpec) bool { return r.kind == opposite })]
}

// possible reports whether the cluster has the nodes, and the plan the time, for a kind.
func (g *planner) possible(row kindSpec) bool {
	switch row.kind {
	case Join:
		return g.nodes < g.Nodes+maxJoined
	case Leave:
		return g.nodes > g.minNodes()
	case Replace:
		return g.at+g.ReplaceAfter+minReplaceTime+2*g.pace.margin <= g.Length
	}
	return true
}

// join adds a node. It takes no node out, and may overlap other faults.
func (g *planner) join(duration time.Duration) {
	g.nodes++
	g.event(g.at, Command{Verb: "node add"})
	g.markOngoing(duration, 0, false) // no node out, not exclusive
}

// leave usually removes the newest node, so that the clients keep their home nodes. No other node may be out meanwhile.
func (g *planner) leave(duration time.Duration) {
	v := g.victim()
	if g.rng.IntN(4) > 0 {
		v.Role = Newest
		v.Company = 0
	}
	g.nodes--
	g.event(g.at, Command{Verb: "node remove", Nodes: []NodeRef{v}})
	g.markOngoing(duration, 0, true) // no node out, but exclusive
}

// Bounds on how long a node stays dead beyond --replace-after, while the others notice and copy its data.
const (
	minReplaceTime = time.Second
	maxReplaceTime = 3 * time.Second
)

// replace keeps a node dead until the cluster has reassigned its replicas. It ignores the drawn duration, because the time that
// this takes depends on ReplaceAfter.
func (g *planner) replace(time.Duration) {
	v := g.victim()
	duration := g.ReplaceAfter + g.between(minReplaceTime, maxReplaceTime)
	duration = min(duration, g.timeLeft()).Truncate(time.Millisecond)
	g.outage(v, Command{Verb: "kill"}, Command{Verb: "revive"}, duration, true) // true: no other node may be out meanwhile
}
