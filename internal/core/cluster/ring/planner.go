package ring

import (
	"cmp"
	"slices"

	"dmalloc/message"
)

// This file has what the rules of the planner (next.go) know about a cluster, and how they choose a node.
//
// The rules test a node with these predicates:
//
//	away      unreachable right now
//	down      the last choice for a new replica: dead, never heard from, or with a nearly full disk
//	stopped   both down and away
//	dead      unreachable for so long that its replicas are replaced
//	excluded  gets no more replicas: dead, leaving, gone, or given up by a user (Lost)
//	usable    has started, and is not excluded. It may still be away or down.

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

// stopped reports whether a node is down because it does not respond, and not only because its disk is full. That includes a node
// that has just been added.
func (p *planner) stopped(id message.NodeID) bool { return p.down(id) && p.away(id) }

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

// wanted returns the target number of owners of c.
func (p *planner) wanted(c *message.Company) int {
	return wantedAmong(p.d, c.ID, len(p.usable))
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
