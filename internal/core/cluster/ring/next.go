package ring

import (
	"cmp"
	"slices"

	"dmalloc/message"
)

// This file is the planner. The directory's leader calls it repeatedly, and proposes the one change that it returns. Each call
// builds a new planner from the directory, and tries the rules in order. A rule is a method that returns a Change and true, or
// false if it has nothing to do.
//
// Most changes are a MOVE, whose meaning depends on its node (to) and its replica ID (from):
//
//	to      from   meaning
//	a node  0      add a replica on that node
//	a node  an ID  replace that replica with a new one on that node (cancelTrim has a special case)
//	NoNode  an ID  remove that replica, or cancel its join
//
// Company 0 is the directory. Its replicas do not count toward a node's load, so several rules treat c.ID == 0 separately.

// MaxConcurrentMoves limits the number of companies that change owners concurrently, because a replica that is catching up uses the
// other owners' disks and network.
const MaxConcurrentMoves = 2

// Change is the next proposal of the directory's leader. Op is NONE if there is nothing to do.
type Change struct {
	Op      message.Op
	Move    message.Move           // for MOVE
	Company message.Company        // for FOUND: the ID and the owners' nodes, preferred leader first
	Nodes   []message.NodeID       // for REGCHANGE: the nodes that will store the registers
	Epoch   uint64                 // for REGCHANGE and REGLAYOUT: the directory epoch on which the plan is based
	Node    message.NodeID         // for GONE
	Layout  message.RegisterLayout // for REGLAYOUT
	Needs   Usage                  // for NEEDS
}

// Next returns the next change that brings d closer to the desired placement. dead reports whether a node has been dead long
// enough to be replaced. Each change reduces the defect that prompted it, so the sequence terminates (RING5).
//
// Next tries these rules in order of priority:
//
//  1. Cancel a change that cannot finish (cancelJoin, cancelTrim).
//  2. Replace owners on dead nodes, then those on leaving nodes, and then add missing ones. The company most at risk comes first
//     (replace).
//  3. Remove surplus owners (trim).
//  4. Change the layout of the registers, and move them to the usable nodes (layOutRegisters, moveRegisters).
//  5. Even out the number of replicas on the nodes (balance).
//  6. Separate replicas that share a zone or host (separate).
//  7. Add a company if the cluster has grown (addCompany).
//  8. Remove a leaving node that has no replicas left (finishRemoval).
//
// Next assumes that all data fits; see Liveness.Used.
func Next(d *message.Directory, dead func(message.NodeID) bool) Change {
	return NextWith(d, Liveness{Dead: dead})
}

// NextWith is like Next, but takes everything that is known about the nodes' liveness and the companies' usage.
func NextWith(d *message.Directory, b Liveness) Change {
	p := newPlanner(d, b)
	if len(p.usable) == 0 {
		return Change{}
	}
	change, _ := p.first(
		(*planner).cancelJoin,
		(*planner).cancelTrim,
		(*planner).replace,
		(*planner).trim,
		(*planner).layOutRegisters,
		(*planner).moveRegisters,
		(*planner).balance,
		(*planner).separate,
		(*planner).addCompany,
		(*planner).finishRemoval,
	)
	return change
}

// move returns a MOVE as the result of a rule.
func (p *planner) move(c *message.Company, to message.NodeID, from uint64) (Change, bool) {
	return p.moveOf(c, to, from), true
}

// moveOf returns the MOVE of c's replica from to the node to. If from is 0, it only adds a replica; if to is NoNode, it only
// removes one.
func (p *planner) moveOf(c *message.Company, to message.NodeID, from uint64) Change {
	return Change{Op: message.MOVE, Move: message.Move{Company: c.ID, Node: to, From: from, Epoch: p.d.Epoch}}
}

// place returns the change that gives c a new replica on the best node with space for it. instead is as in choose. by says
// whether the change is automatic, and must leave headroom, or was requested by a user. If there are candidates, but none has the
// space, place marks c as unplaced. As long as some candidate is up, it does not fall back to nodes that are down.
func (p *planner) place(c *message.Company, instead uint64, by origin) (Change, bool) {
	best, exists := p.choose(c, instead)
	if !exists || p.unplaced[c.ID] {
		return Change{}, false
	}

	candidates := slices.Clone(p.usable)
	if !p.down(best) {
		candidates = slices.DeleteFunc(candidates, p.down)
	}
	for exists {
		change, fits := p.admit(p.moveOf(c, best, instead), by) // the MOVE, or a NEEDS that makes space for it
		if fits {
			return change, true
		}
		candidates = slices.DeleteFunc(candidates, func(n message.NodeID) bool { return n == best })
		best, exists = p.chooseFrom(candidates, c, instead)
	}
	p.unplaced[c.ID] = true
	return Change{}, false
}

// cancelJoin cancels the join of a replica whose node is no longer usable. The replica may already be a voter, so it stays listed
// until Raft has removed it, and only then does another one join.
//
// There are two special cases:
//   - A join that replaces a lost replica on the same node continues if no other node is available, unless that node is being
//     removed.
//   - A join that adds a missing owner is canceled even if its node is only down, provided that another node is up.
func (p *planner) cancelJoin() (Change, bool) {
	for _, c := range p.byRisk() {
		for _, o := range c.Owners {
			if o.Joining && !o.Leaving && p.shouldCancelJoin(c, o) {
				return p.move(c, message.NoNode, o.Replica)
			}
		}
	}
	return Change{}, false
}

// shouldCancelJoin applies the conditions of cancelJoin to the joining replica o.
func (p *planner) shouldCancelJoin(c *message.Company, o message.Owner) bool {
	if !p.excluded(o.Node) && !p.down(o.Node) {
		return false
	}

	// replaces is the replica that o replaces: o.Instead, or else the replica on o's own node, whose disk was lost. It is 0 if o
	// adds a missing owner.
	replaces := o.Instead
	for _, old := range c.Owners {
		if replaces == 0 && old.Node == o.Node && !old.Joining {
			replaces = old.Replica
		}
	}
	addsOwner := replaces == 0

	alternative, hasAlternative := p.choose(c, o.Replica)
	if !p.excluded(o.Node) { // it is only down
		return addsOwner && hasAlternative && !p.down(alternative)
	}

	// The node is excluded, so the join is canceled. The exception is a join that replaces a replica on the same node, has no
	// alternative, and whose node is not leaving.
	old := c.Owner(replaces)
	changesNode := old != nil && old.Node != o.Node
	return hasAlternative || changesNode || addsOwner || p.d.Nodes[o.Node].Leaving
}

// replace repairs a company that has an owner on a dead or leaving node, or too few owners.
//
// A join that waits for a stopped node transfers nothing, so it does not count toward MaxConcurrentMoves for other repairs. It
// does count for further joins on stopped nodes, because those would all start at once when the nodes return.
func (p *planner) replace() (Change, bool) {
	if p.moves-p.waiting >= MaxConcurrentMoves {
		return Change{}, false
	}

	// Replace the owners on dead nodes first, and then those on leaving ones. A company changes one owner at a time.
	all := p.byRisk()
	leaving := func(n message.NodeID) bool { return p.d.Nodes[n].Leaving }
	for _, lost := range []func(message.NodeID) bool{p.dead, leaving} {
		for _, c := range all {
			if !p.canBeginMove(c) {
				continue
			}
			for _, o := range c.Owners {
				if !lost(o.Node) {
					continue
				}
				change, ok := p.replaceOwner(c, o)
				if ok {
					return change, true
				}
			}
		}
	}

	// Add missing owners.
	for _, c := range all {
		if !p.canBeginMove(c) || len(c.Owners) >= p.wanted(c) {
			continue
		}
		to, exists := p.choose(c, 0)
		if !exists || (p.moves >= MaxConcurrentMoves && p.stopped(to)) {
			continue
		}
		change, ok := p.place(c, 0, p.originOfAdditions())
		if ok {
			return change, true
		}
	}
	return Change{}, false
}

// replaceOwner returns the change that takes a replica off a dead or leaving node.
func (p *planner) replaceOwner(c *message.Company, o message.Owner) (Change, bool) {
	leaving := p.d.Nodes[o.Node].Leaving
	by := automatic
	if leaving {
		by = requested
	}
	change, ok := p.place(c, o.Replica, by)
	if ok {
		return change, true
	}

	// No replacement is possible, so the replica can only be removed. A leaving node gives it up if too few nodes remain, but
	// never for lack of space. A dead replica is removed if that makes the company more tolerant of failures.
	dispensable := leaving && !p.unplaced[c.ID] && p.keepsMajorityWithout(c, o)
	harmful := p.dead(o.Node) && p.gainsByShrinking(c)
	if dispensable || harmful {
		return p.move(c, message.NoNode, o.Replica)
	}
	return Change{}, false
}

// originOfAdditions says why companies lack owners. If a user has set their number with `replicas` and no node has failed, the
// additions are requested. Otherwise they are automatic.
func (p *planner) originOfAdditions() origin {
	failed := func(n message.Node) bool { return !n.Gone && p.dead(n.ID) }
	if p.d.Replicas == 0 || slices.ContainsFunc(p.d.Nodes, failed) { // Replicas is 0 until a user sets it
		return automatic
	}
	return requested
}

// keepsMajorityWithout reports whether c still has a live majority after o is removed.
func (p *planner) keepsMajorityWithout(c *message.Company, o message.Owner) bool {
	live, voters := p.countVoters(c)
	if !p.dead(o.Node) {
		live--
	}
	return voters > 1 && live > (voters-1)/2
}

// gainsByShrinking reports whether removing c's dead voters makes its quorum smaller, so that it tolerates one more failure.
// Otherwise they are kept, because they may return. For example, with one dead voter the quorum of 5 voters stays at 3, but that
// of 4 voters drops from 3 to 2.
func (p *planner) gainsByShrinking(c *message.Company) bool {
	live, voters := p.countVoters(c)
	return live > voters/2 && live/2 < voters/2
}

// balance moves a replica to a node that has at least two fewer, and has space for it.
func (p *planner) balance() (Change, bool) {
	if p.moves >= MaxConcurrentMoves {
		return Change{}, false
	}
	// A relocation is a possible move of the replica from, of company c, to the node to. Its gap is how many more companies the
	// old node owns than the new one, and its gain is by how much it reduces Crowding.
	//
	// skews reports whether a move is bad for the balance of preferred leaders. If the old node has more of them than the new
	// one, it is best to move a replica that is a preferred leader. Otherwise it is best to move one that is not.
	skews := func(r relocation) bool {
		movesLeader := r.from == r.c.Owners[0]
		shouldMoveLeader := p.preferred[r.from.Node] > p.preferred[r.to]
		return movesLeader != shouldMoveLeader
	}
	bestFirst := func(a, b relocation) int {
		return cmp.Or(
			b.gap-a.gap,
			b.gain-a.gain,
			compareBool(skews(a), skews(b)),
			cmp.Compare(a.c.ID, b.c.ID),
			cmp.Compare(a.to, b.to),
		)
	}

	// List the moves that would even out the load.
	var all []relocation
	for i := range p.d.Companies {
		c := &p.d.Companies[i]
		if c.ID == 0 || !p.canBeginMove(c) {
			continue
		}
		for _, o := range c.Owners {
			for r := range p.relocations(c, o, p.usable) {
				// With a gap of 1, the two nodes would only swap their loads, and the replica would move back and forth.
				if r.gap >= 2 && p.isUsable[o.Node] && !p.down(r.to) {
					all = append(all, r)
				}
			}
		}
	}

	// Take the best one for which the target has space.
	for len(all) > 0 {
		best := slices.MinFunc(all, bestFirst)
		change, fits := p.admit(p.moveOf(best.c, best.to, best.from.Replica), automatic)
		if fits {
			return change, true
		}
		all = slices.DeleteFunc(all, func(r relocation) bool { return r.c == best.c && r.to == best.to })
	}
	return Change{}, false
}

// addCompany creates another company when the cluster has grown. If the cluster was created with a non-default number of
// companies, the difference from the default is preserved. A cluster for learning (--learn) keeps the companies that it has.
//
// The founders must be reachable, because a company would never start if a majority of its founders had already lost their disks.
// addCompany waits if too few nodes are reachable, or if their other companies cannot spare the memory for the new one.
func (p *planner) addCompany() (Change, bool) {
	s := p.d.Settings
	usual := Companies(s.Nodes, s.Memory) // the default number for the cluster's initial size
	wanted := min(Companies(len(p.usable), s.Memory)+s.Companies-usual, message.MaxCompany)
	if s.Learn || len(p.d.Companies)-1 >= wanted || p.moves > 0 { // minus 1, because the directory does not count
		return Change{}, false
	}

	present := slices.DeleteFunc(slices.Clone(p.usable), p.away)
	c := message.Company{ID: message.CompanyID(len(p.d.Companies))}
	for len(c.Owners) < p.wanted(&c) {
		n, ok := p.chooseFrom(present, &c, 0)
		if !ok {
			return Change{}, false
		}
		c.Owners = append(c.Owners, message.Owner{Node: n, Replica: uint64(len(c.Owners)) + 1})
	}

	// The first owner is the preferred leader, so it should be the node that leads the fewest companies.
	slices.SortStableFunc(c.Owners, func(a, b message.Owner) int {
		return cmp.Compare(p.preferred[a.Node], p.preferred[b.Node])
	})
	return p.admit(Change{Op: message.FOUND, Company: c}, automatic)
}

// finishRemoval finds a leaving node that holds no more replicas.
func (p *planner) finishRemoval() (Change, bool) {
	held := map[message.NodeID]bool{}
	for i := range p.d.Companies {
		for _, n := range p.d.Companies[i].OwnerNodes() {
			held[n] = true
		}
	}
	for _, list := range [][]message.Member{p.d.Registers.Members, p.d.Registers.Next} {
		for _, m := range list {
			held[m.Node] = true
		}
	}

	for _, n := range p.d.Nodes {
		if n.Leaving && !n.Gone && !held[n.ID] {
			return Change{Op: message.GONE, Node: n.ID}, true
		}
	}
	return Change{}, false
}
