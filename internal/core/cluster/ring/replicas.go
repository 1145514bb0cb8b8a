package ring

import (
	"cmp"
	"slices"

	"dmalloc/message"
)

// This file has what it takes to change the number of replicas, as the command `replicas` does. The client calls CheckReplicas,
// and then records the new number in the directory. The rules of the planner (next.go) do the rest, one change at a time:
//
//	replace           adds the owners that a company lacks (in next.go)
//	trim              removes an owner from a company that has too many
//	cancelTrim        takes such a removal back, if other owners fail before it has finished
//	layOutRegisters   gives the registers the layout that WantedLayout computes

// CheckReplicas returns an error if the companies cannot have n owners each. running reports whether a node is up. If needs is
// not nil, the caller must record it with the change; see [Fit]. The errors are fragments, which the caller puts after "cannot
// change the number of replicas to N:".
func CheckReplicas(
	d *message.Directory,
	n int,
	running func(message.NodeID) bool,
	used Usage,
) (needs Usage, err error) {
	// Excluding NoNode excludes none, so up has all nodes that stay in the cluster and are running.
	up := slices.DeleteFunc(stayingWithout(d, message.NoNode), func(id message.NodeID) bool { return !running(id) })
	switch {
	case n < 1 || n > message.MaxReplicas:
		return nil, message.Errorf(message.InvalidArgument, "expected 1 to %d", message.MaxReplicas)
	case OnEveryNode(d.Settings):
		return nil, message.Errorf(message.InvalidArgument, "with --learn, every node has a replica; add or remove nodes instead")
	case n > len(up):
		return nil, message.Errorf(message.InvalidArgument, "each needs a running node, and the cluster has %d; add or restart nodes first", len(up))
	case d.Chosen && n > len(d.Registers.Members): // Chosen: a user has chosen the nodes that store the registers
		return nil, message.Errorf(message.InvalidArgument, "the registers are confined to %d of the nodes; give them more with `reg spread` first", len(d.Registers.Members))
	}

	// Refuse to reduce the number while an owner is down. trim removes unreachable owners first, but the planner may not have
	// noticed the failure yet. It would then remove a live owner, and keep the one that is down.
	for _, x := range d.Present() {
		if n < CompanyFactor(d) && !running(x.ID) && len(owned(d, x.ID)) > 0 {
			return nil, message.Errorf(message.InvalidArgument, "node %s has replicas, but is unreachable; first restart it, or run `node remove %[1]s`", x.ID)
		}
	}

	next := d.Clone()
	next.Replicas = n
	needs, why := Fit(d, settle(next), used) // settle predicts the directory after the planner's moves
	if why != "" {
		return nil, message.Errorf(message.OutOfMemory, "%s; first add nodes, restart them with a larger --memory, or delete data", why)
	}
	return needs, nil
}

// trim removes an owner from a company that has too many: preferably an unreachable one, then the most crowded, then the busiest.
func (p *planner) trim() (Change, bool) {
	if p.moves >= MaxConcurrentMoves {
		return Change{}, false
	}

	absent := func(n message.NodeID) bool { return !p.isUsable[n] || p.down(n) || p.away(n) }
	unreliable := func(o message.Owner) bool { return p.excluded(o.Node) || p.down(o.Node) }
	for _, c := range p.byRisk() { // the companies that have a majority
		// The last argument of wantedAmong is the number of available nodes. MaxReplicas sets no limit, so a company does not
		// lose owners merely because few nodes are usable now.
		if !p.canBeginMove(c) || len(c.Owners) <= wantedAmong(p.d, c.ID, message.MaxReplicas) {
			continue
		}
		// The directory may be meant to shrink because fewer owners can be spread better over the zones (directorySize). That
		// plan can count on nodes that are not running. So compute the size again without those, and shrink only if that agrees.
		if c.ID == 0 && !OnEveryNode(p.d.Settings) && len(c.Owners) <= directorySize(p.d, CompanyFactor(p.d), absent) {
			continue
		}

		// In each comparison, the greater owner is the better one to remove.
		worst := slices.MaxFunc(c.Owners, func(a, b message.Owner) int {
			return cmp.Or(
				compareBool(p.away(a.Node), p.away(b.Node)),
				compareBool(unreliable(a), unreliable(b)),
				cmp.Compare(p.crowding(c, a.Node, a.Replica), p.crowding(c, b.Node, b.Replica)),
				compareBool(a != c.Owners[0], b != c.Owners[0]),   // the preferred leader stays
				cmp.Compare(p.cost(c, a.Node), p.cost(c, b.Node)), // by load, or for the directory by position on the circle
			)
		})
		return p.move(c, message.NoNode, worst.Replica)
	}
	return Change{}, false
}

// cancelTrim cancels the removal of an owner that the majority now needs, because other owners have failed since. trim then
// removes one of the failed ones instead. If Raft has removed the owner anyway, NextStep reports that to the directory.
func (p *planner) cancelTrim() (Change, bool) {
	cannotVote := func(o message.Owner) bool { return o.Joining || p.dead(o.Node) || p.away(o.Node) }
	for _, c := range p.byRisk() {
		// For example, one of 4 voters is leaving, and two others are unreachable. Only 1 of the 3 that remain would be live.
		live := slices.DeleteFunc(slices.Clone(c.Owners), cannotVote)
		_, voters := p.countVoters(c)
		needsAllLive := len(live)-1 <= (voters-1)/2 // without one live voter, the other live ones would not be a majority
		for _, o := range live {
			canStay := o.Leaving && p.isUsable[o.Node] && !p.down(o.Node)
			if canStay && needsAllLive {
				return p.move(c, o.Node, o.Replica) // a move to the replica's own node cancels its removal
			}
		}
	}
	return Change{}, false
}

// WantedLayout returns the layout that the registers should have: the number of replicas, and the sites of the nodes by which
// these are spread. It has sites only if they can affect the placement, because each change of the layout starts a move.
func WantedLayout(d *message.Directory) message.RegisterLayout {
	// RegisterReplicas is 0 until a user sets it. The registers then keep their present number of replicas.
	l := message.RegisterLayout{Replicas: cmp.Or(d.RegisterReplicas, d.Registers.Replicas)}
	var all, present []Site
	for _, n := range d.Nodes {
		all = append(all, n.Site())
		if !n.Gone {
			present = append(present, n.Site())
		}
	}

	// Sites matter only if some nodes, but not all, share a zone or a host.
	sharesWithSome := func(s Site) bool {
		zone, host := sharing(s, present) // the nodes in its zone and on its host, including itself
		someShareZone := 1 < zone && zone < len(present)
		someShareHost := 1 < host && host < len(present)
		return someShareZone || someShareHost
	}
	// They also matter only if there are more nodes than replicas, because otherwise every node has every register.
	if l.Replicas < len(present) && slices.ContainsFunc(present, sharesWithSome) {
		l.Sites = all
	}
	return l
}

// layOutRegisters gives the registers the wanted layout. Operations need the new replicas from the start of the change, so it waits
// until every shard would have a quorum of them.
func (p *planner) layOutRegisters() (Change, bool) {
	r := p.d.Registers // a copy
	want := WantedLayout(p.d)
	signed := p.d.Settings.Signed
	if len(r.Members) == 0 || len(r.Next) > 0 || want.Equal(r.Layout()) { // no registers, a change in progress, or nothing to do
		return Change{}, false
	}
	if signed && len(r.Members) < want.Replicas { // signed registers need a member for every replica
		return Change{}, false
	}

	quorum := func(n int) int {
		if signed {
			return 2*n/3 + 1
		}
		return n/2 + 1
	}
	available := func(m message.Member) bool { return !p.dead(m.Node) && !p.away(m.Node) }
	// Give the copy r the wanted layout, and check that every shard would have a quorum of available replicas.
	r.Replicas = want.Replicas
	r.Sites = want.Sites
	_, few := ShardWithoutQuorum(r, quorum, available)
	return Change{Op: message.REGLAYOUT, Layout: want, Epoch: p.d.Epoch}, !few
}
