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
// The rules test a node with these predicates:
//
//	away      unreachable right now
//	down      the last choice for a new replica: dead, never heard from, or with a nearly full disk
//	stopped   both down and away
//	dead      unreachable for so long that its replicas are replaced
//	excluded  gets no more replicas: dead, leaving, gone, or given up by a user (Lost)
//	usable    has started, and is not excluded. It may still be away or down.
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

// Liveness is what the planner knows in addition to the directory. A nil function always reports false.
type Liveness struct {
	// Dead reports that a node has been dead long enough for its replicas to be replaced.
	Dead func(message.NodeID) bool
	// Down reports that a node is dead, was never heard from, or has a nearly full disk. It keeps its replicas, but is the last
	// choice for new ones.
	Down func(message.NodeID) bool
	// Away reports that a node is unreachable right now. It founds no company, because it may have lost its disk without the
	// directory knowing.
	Away func(message.NodeID) bool
	// Stuck reports that a company's move is not progressing, so other moves need not wait for it.
	Stuck func(message.CompanyID) bool
	// Used returns the usage of all companies, or nil if that is unknown now. If the function itself is nil, all data fits.
	Used func() Usage
}

func (b Liveness) withDefaults() Liveness {
	nobody := func(message.NodeID) bool { return false }
	if b.Dead == nil {
		b.Dead = nobody
	}
	if b.Down == nil {
		b.Down = nobody
	}
	if b.Away == nil {
		b.Away = nobody
	}
	if b.Stuck == nil {
		b.Stuck = func(message.CompanyID) bool { return false }
	}
	return b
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

// planner holds a directory and the statistics that newPlanner derives from it.
type planner struct {
	d         *message.Directory
	dead      func(message.NodeID) bool
	down      func(message.NodeID) bool
	away      func(message.NodeID) bool
	usable    []message.NodeID        // in ID order
	isUsable  map[message.NodeID]bool // the same nodes, as a set
	load      map[message.NodeID]int  // by node, the companies >= 1 that it will own once all moves have finished
	preferred map[message.NodeID]int  // by node, how many of those have it as first owner (preferred leader)
	moves     int                     // moves that are in progress and not stuck
	waiting   int                     // how many of those add an owner on a stopped node, and so transfer nothing
	position  map[message.NodeID]int  // by node, its index on the circle

	// admit (space.go) uses the next three to decide whether a new replica fits on its node.
	measure  func() Usage               // Liveness.Used
	measured bool                       // measure has been called
	used     Usage                      // the result of measure
	unplaced map[message.CompanyID]bool // set by place: the companies that need a new replica, for which no node has space
}

func newPlanner(d *message.Directory, b Liveness) *planner {
	b = b.withDefaults()
	dead := func(id message.NodeID) bool {
		// A node that a user has given up (Lost) counts as dead as soon as it is unreachable.
		return b.Dead(id) || (d.Nodes[id].Lost && b.Away(id))
	}
	p := &planner{
		d:         d,
		dead:      dead,
		down:      b.Down,
		away:      b.Away,
		isUsable:  map[message.NodeID]bool{},
		load:      map[message.NodeID]int{},
		preferred: map[message.NodeID]int{},
		position:  map[message.NodeID]int{},
		measure:   b.Used,
		unplaced:  map[message.CompanyID]bool{},
	}

	var candidates []message.Node
	for _, n := range d.Nodes {
		if !p.excluded(n.ID) && p.hasStarted(n) {
			p.usable = append(p.usable, n.ID)
			p.isUsable[n.ID] = true
			candidates = append(candidates, n)
		}
	}
	for i, n := range circle(candidates) {
		p.position[n] = i
	}

	// Count the moves in progress, and the load that each node will have after them.
	waitsForStoppedNode := func(o message.Owner) bool { return o.Joining && o.Instead == 0 && p.stopped(o.Node) }
	for i := range d.Companies {
		c := &d.Companies[i]
		if p.moveInProgress(c) && !b.Stuck(c.ID) {
			p.moves++
			if slices.ContainsFunc(c.Owners, waitsForStoppedNode) {
				p.waiting++
			}
		}
		if c.ID == 0 {
			continue
		}
		for at, o := range finalOwners(c) {
			p.load[o.Node]++
			if at == 0 {
				p.preferred[o.Node]++
			}
		}
	}
	return p
}

// hasStarted reports whether a node counts as started. The cluster's initial nodes, whose Key is 0, always do. A node that was
// admitted later must have recorded a start, or be a member of the registers.
func (p *planner) hasStarted(n message.Node) bool {
	return n.Key == 0 || n.Boot > 0 || p.isRegisterMember(n.ID)
}

// excluded reports whether a node must not receive any more replicas.
func (p *planner) excluded(id message.NodeID) bool {
	n := &p.d.Nodes[id]
	return n.Gone || n.Leaving || n.Lost || p.dead(id)
}

// isRegisterMember reports whether a node is in the current or the next register configuration.
func (p *planner) isRegisterMember(id message.NodeID) bool {
	return storesRegisters(p.d, id)
}

// finalOwners returns the owners that c will have once its membership change has finished.
func finalOwners(c *message.Company) []message.Owner {
	var owners []message.Owner
	for _, o := range c.Owners {
		if o.Leaving || o.Joining {
			continue
		}
		// If a joining replica replaces o, it takes o's position.
		for _, j := range c.Owners {
			if j.Joining && !j.Leaving && (j.Instead == o.Replica || j.Node == o.Node) {
				o = message.Owner{Node: j.Node, Replica: j.Replica}
			}
		}
		owners = append(owners, o)
	}

	// Add the joining replicas that replace nothing.
	for _, j := range c.Owners {
		sameReplica := func(o message.Owner) bool { return o.Replica == j.Replica }
		if j.Joining && !j.Leaving && !slices.ContainsFunc(owners, sameReplica) {
			owners = append(owners, j)
		}
	}
	return owners
}

// countVoters returns the number of c's voters that are not dead, and the number of all its voters.
func (p *planner) countVoters(c *message.Company) (live, voters int) {
	for _, o := range c.Owners {
		if !o.Joining {
			voters++
			if !p.dead(o.Node) {
				live++
			}
		}
	}
	return live, voters
}

// hasMajority reports whether c has a live majority, which every membership change needs.
func (p *planner) hasMajority(c *message.Company) bool {
	live, voters := p.countVoters(c)
	return live > voters/2
}

// canBeginMove reports whether c may start a membership change: it has none in progress, and a majority of its voters is running.
//
// That asks more than hasMajority, for which a stopped node counts until it is dead. If two of three owners stop within seconds, one
// is dead before the other. Its replacement could not join, but would take a share of its node's memory, and would still displace
// the old replica after both owners had returned.
func (p *planner) canBeginMove(c *message.Company) bool {
	running := 0
	for _, o := range c.Owners {
		if !p.dead(o.Node) && !p.stopped(o.Node) {
			running++
		}
	}
	return !c.Changing() && running > len(c.Owners)/2
}

// moveInProgress reports whether c has a membership change that can make progress: c has a majority, and no joining replica is on
// a dead node.
func (p *planner) moveInProgress(c *message.Company) bool {
	joinsOnDeadNode := func(o message.Owner) bool { return o.Joining && p.dead(o.Node) }
	return c.Changing() && p.hasMajority(c) && !slices.ContainsFunc(c.Owners, joinsOnDeadNode)
}

// stopped reports whether a node is down because it does not respond, and not only because its disk is full. That includes a node
// that has just been added.
func (p *planner) stopped(id message.NodeID) bool { return p.down(id) && p.away(id) }

// wanted returns the target number of owners of c.
func (p *planner) wanted(c *message.Company) int {
	return wantedAmong(p.d, c.ID, len(p.usable))
}

// choose returns the best node for a new replica of c. instead is the ID of the replica that it replaces, or 0. choose prefers,
// in this order, a node that is not down, the least Crowding, and the lowest load. For the directory, the position on the circle
// takes the place of the load.
func (p *planner) choose(c *message.Company, instead uint64) (message.NodeID, bool) {
	return p.chooseFrom(p.usable, c, instead)
}

// chooseFrom is like choose, but considers only the given nodes.
func (p *planner) chooseFrom(nodes []message.NodeID, c *message.Company, instead uint64) (message.NodeID, bool) {
	others := p.sites(c, instead) // the zones and hosts of the owners that stay
	taken := c.OwnerNodes()
	better := func(a, b message.NodeID) bool {
		return cmp.Or(
			compareBool(p.down(a), p.down(b)),
			cmp.Compare(Crowding(p.d.Site(a), others), Crowding(p.d.Site(b), others)),
			cmp.Compare(p.cost(c, a), p.cost(c, b)),
			cmp.Compare(a, b),
		) < 0
	}

	best, found := message.NoNode, false
	for _, n := range nodes {
		if !slices.Contains(taken, n) && (!found || better(n, best)) {
			best, found = n, true
		}
	}
	return best, found
}

// cost ranks the nodes for a replica of c: by position on the circle for the directory, and otherwise by load.
func (p *planner) cost(c *message.Company, n message.NodeID) int {
	if c.ID == 0 {
		return p.position[n]
	}
	return p.load[n]
}

// compareBool orders false before true.
func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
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

// byRisk returns the companies that have a majority, starting with those that can tolerate the fewest further failures.
func (p *planner) byRisk() []*message.Company {
	all := make([]*message.Company, 0, len(p.d.Companies))
	for i := range p.d.Companies {
		if c := &p.d.Companies[i]; p.hasMajority(c) {
			all = append(all, c)
		}
	}
	// spare is the number of further failures that would cost c its majority.
	spare := func(c *message.Company) int {
		live, voters := p.countVoters(c)
		return live - voters/2
	}
	slices.SortStableFunc(all, func(a, b *message.Company) int { return cmp.Compare(spare(a), spare(b)) })
	return all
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

// moveRegisters keeps the registers on the usable nodes. It lets a reconfiguration in progress finish first, unless that is
// waiting for a dead node.
func (p *planner) moveRegisters() (Change, bool) {
	r := p.d.Registers
	if len(r.Members) == 0 {
		return Change{}, false
	}

	wanted := r.Members  // the members that the registers have, or are moving to
	if len(r.Next) > 0 { // a reconfiguration is in progress
		wanted = r.Next
		if !slices.ContainsFunc(r.Next, func(m message.Member) bool { return p.dead(m.Node) }) {
			return Change{}, false
		}
	}

	nodes := p.registerNodes(wanted)
	if p.d.Settings.Signed {
		nodes = p.padSigned(nodes)
	}
	// Propose the change only if it would alter the list of nodes.
	same := len(wanted) == len(nodes)
	for i := range wanted {
		same = same && wanted[i].Node == nodes[i]
	}
	return Change{Op: message.REGCHANGE, Nodes: nodes, Epoch: p.d.Epoch}, !same
}

// registerNodes returns the nodes that should store the registers. now has the members that the registers have or are moving to.
//
// Normally the result is all usable nodes. If a user has chosen the members (Chosen), it is the first of these that is not empty:
//
//  1. The nodes of now that stay in the cluster. During a reconfiguration dead ones are dropped too, because every operation then
//     also needs a quorum of the new members.
//  2. The current members that stay in the cluster, dead or not.
//  3. All usable nodes.
func (p *planner) registerNodes(now []message.Member) []message.NodeID {
	if !p.d.Chosen {
		return p.usable
	}
	changing := len(p.d.Registers.Next) > 0
	stay := p.staying(now, func(n message.NodeID) bool { return !changing || !p.dead(n) })
	if len(stay) == 0 {
		stay = p.staying(p.d.Registers.Members, func(message.NodeID) bool { return true })
	}
	if len(stay) == 0 {
		return p.usable
	}
	return stay
}

// padSigned adds nodes until signed registers have their full number of replicas. A dead member is better than smaller quorums.
func (p *planner) padSigned(nodes []message.NodeID) []message.NodeID {
	// The candidates are, in order: the usable nodes, the next and the present members, and any node that stays in the cluster.
	all := func(message.NodeID) bool { return true }
	more := slices.Concat(p.usable, p.staying(p.d.Registers.Next, all), p.staying(p.d.Registers.Members, all))
	for _, n := range p.d.Nodes {
		if !n.Gone && !n.Leaving {
			more = append(more, n.ID)
		}
	}

	nodes = slices.Clone(nodes)
	for _, n := range more {
		if len(nodes) < FullMembers(p.d) && !slices.Contains(nodes, n) {
			nodes = append(nodes, n)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// staying returns the nodes of the members that are neither gone nor leaving and that satisfy may.
func (p *planner) staying(members []message.Member, may func(message.NodeID) bool) (stay []message.NodeID) {
	for _, m := range members {
		if n := p.d.Nodes[m.Node]; !n.Gone && !n.Leaving && may(m.Node) {
			stay = append(stay, m.Node)
		}
	}
	return stay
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
