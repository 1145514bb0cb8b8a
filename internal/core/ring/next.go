package ring

import (
	"cmp"
	"slices"

	"dmalloc/message"
)

// MovesAtOnce is how many companies change their owners at a time: who catches up costs the others disk and network.
const MovesAtOnce = 2

// Change is what the directory's leader proposes next: nothing, where Op is NONE.
type Change struct {
	Op      message.Op
	Move    message.Move     // of MOVE
	Company message.Company  // of FOUND: its id and its owners' nodes, the one that leads first
	Nodes   []message.NodeID // of REGCHANGE: who shall keep the registers
	Epoch   uint64           // of REGCHANGE: of the directory that it was planned for
	Node    message.NodeID   // of GONE
}

// Next is the next change that brings a directory nearer to where it should be. dead says who has been dead for so
// long that others take its place. It ends: each change makes less of what it looks for (RING5).
//
//	owners of dead nodes, then of leaving ones, then those that are missing; the most endangered company first
//	registers on the nodes that are there; balance; another company; a node that holds nothing goes
func Next(d *message.Directory, dead func(message.NodeID) bool) Change {
	return NextBeside(d, Beliefs{Dead: dead})
}

// Beliefs are what the planner knows beside the directory. What is nil says no.
type Beliefs struct {
	Dead  func(message.NodeID) bool    // for so long that others take its place
	Down  func(message.NodeID) bool    // dead or never heard from: it keeps its replicas, but others get new ones first
	Away  func(message.NodeID) bool    // now: it founds nothing. Its disk may be lost, and the directory not know it yet
	Stuck func(message.CompanyID) bool // a change gets nowhere there: others need not wait for it
}

func (b Beliefs) withDefaults() Beliefs {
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

// NextBeside is Next for who knows more than who is dead.
func NextBeside(d *message.Directory, b Beliefs) Change {
	p := newPlanner(d, b)
	if len(p.usable) == 0 {
		return Change{}
	}
	for _, rule := range []func() (Change, bool){p.cancelJoin, p.replace, p.moveRegisters, p.balance, p.addCompany, p.finishRemoval} {
		if c, ok := rule(); ok {
			return c
		}
	}
	return Change{}
}

// planner is a directory as Next looks at it.
type planner struct {
	d         *message.Directory
	dead      func(message.NodeID) bool
	down      func(message.NodeID) bool
	away      func(message.NodeID) bool
	usable    []message.NodeID // neither gone nor leaving nor dead
	isUsable  map[message.NodeID]bool
	load      map[message.NodeID]int // companies >= 1 that a node will own when all moves have ended
	preferred map[message.NodeID]int // of which it is the first owner
	moves     int                    // under way, and not stuck
	position  map[message.NodeID]int // place on the circle
}

func newPlanner(d *message.Directory, b Beliefs) *planner {
	b = b.withDefaults()
	p := &planner{d: d, dead: b.Dead, down: b.Down, away: b.Away, isUsable: map[message.NodeID]bool{}, load: map[message.NodeID]int{}, preferred: map[message.NodeID]int{}, position: map[message.NodeID]int{}}
	var candidates []message.Node
	for _, n := range d.Nodes {
		if !p.excluded(n.ID) && (n.Key == 0 || n.Boot > 0 || p.isRegisterMember(n.ID)) { // one that was admitted must have come, too
			p.usable = append(p.usable, n.ID)
			p.isUsable[n.ID] = true
			candidates = append(candidates, n)
		}
	}
	for i, n := range circle(candidates) {
		p.position[n] = i
	}
	for i := range d.Companies {
		c := &d.Companies[i]
		if p.moveInProgress(c) && !b.Stuck(c.ID) {
			p.moves++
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

// lost says whether a node gets nothing any more.
func (p *planner) excluded(id message.NodeID) bool {
	n := &p.d.Nodes[id]
	return n.Gone || n.Leaving || p.dead(id)
}

// keeps says whether a node is a member of the registers.
func (p *planner) isRegisterMember(id message.NodeID) bool {
	is := func(m message.Member) bool { return m.Node == id }
	return slices.ContainsFunc(p.d.Registers.Members, is) || slices.ContainsFunc(p.d.Registers.Next, is)
}

// final are a company's owners when what is under way has ended.
func finalOwners(c *message.Company) []message.Owner {
	var owners []message.Owner
	for _, o := range c.Owners {
		if o.Leaving || o.Joining {
			continue
		}
		for _, j := range c.Owners {
			if j.Joining && !j.Leaving && (j.Instead == o.Replica || j.Node == o.Node) {
				o = message.Owner{Node: j.Node, Replica: j.Replica}
			}
		}
		owners = append(owners, o)
	}
	for _, j := range c.Owners {
		if j.Joining && !j.Leaving && !slices.ContainsFunc(owners, func(o message.Owner) bool { return o.Replica == j.Replica }) {
			owners = append(owners, j)
		}
	}
	return owners
}

// live counts the voters of a company, and those of them that are not dead.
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

// alive says whether a company has a majority: without one nothing can be changed.
func (p *planner) hasMajority(c *message.Company) bool {
	live, voters := p.countVoters(c)
	return live > voters/2
}

// busy says whether the nodes of a company have work with a change of its owners: it can be made, and nobody who joins
// is on a node that is dead.
func (p *planner) moveInProgress(c *message.Company) bool {
	return c.Changing() && p.hasMajority(c) && !slices.ContainsFunc(c.Owners, func(o message.Owner) bool { return o.Joining && p.dead(o.Node) })
}

// wanted is how many owners a company should have.
func (p *planner) wanted(c *message.Company) int {
	if c.ID == 0 {
		return min(DirectoryOwners, len(p.usable))
	}
	return min(max(p.d.Settings.Replicas, 1), len(p.usable), message.MaxReplicas)
}

// hosts are those of a company's owners, without one replica.
func (p *planner) hosts(c *message.Company, without uint64) map[string]bool {
	hosts := map[string]bool{}
	for _, o := range finalOwners(c) {
		if o.Replica != without {
			hosts[p.d.Nodes[o.Node].Host] = true
		}
	}
	return hosts
}

// choose is the best node to join a company instead of one of its replicas: one that is not down, on a host that the others
// are not on if there is one, and the emptiest. For the directory it is the next on the circle.
func (p *planner) choose(c *message.Company, instead uint64) (message.NodeID, bool) {
	return p.chooseFrom(p.usable, c, instead)
}

// chooseOf is choose among some of the usable nodes.
func (p *planner) chooseFrom(nodes []message.NodeID, c *message.Company, instead uint64) (message.NodeID, bool) {
	hosts, taken := p.hosts(c, instead), ownerNodes(c)
	best, found := message.NoNode, false
	better := func(a, b message.NodeID) bool {
		return cmp.Or(compareBool(p.down(a), p.down(b)), compareBool(hosts[p.d.Nodes[a].Host], hosts[p.d.Nodes[b].Host]),
			cmp.Compare(p.cost(c, a), p.cost(c, b)), cmp.Compare(a, b)) < 0
	}
	for _, n := range nodes {
		if !taken[n] && (!found || better(n, best)) {
			best, found = n, true
		}
	}
	return best, found
}

func (p *planner) cost(c *message.Company, n message.NodeID) int {
	if c.ID == 0 {
		return p.position[n]
	}
	return p.load[n]
}

// order puts false before true.
func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

func (p *planner) move(c *message.Company, to message.NodeID, from uint64) (Change, bool) {
	return Change{Op: message.MOVE, Move: message.Move{Company: c.ID, Node: to, From: from, Epoch: p.d.Epoch}}, true
}

// endangered are the companies in the order of their need: those that can lose the fewest owners first.
func (p *planner) byRisk() []*message.Company {
	all := make([]*message.Company, 0, len(p.d.Companies))
	for i := range p.d.Companies {
		if c := &p.d.Companies[i]; p.hasMajority(c) {
			all = append(all, c)
		}
	}
	spare := func(c *message.Company) int {
		live, voters := p.countVoters(c)
		return live - voters/2
	}
	slices.SortStableFunc(all, func(a, b *message.Company) int { return cmp.Compare(spare(a), spare(b)) })
	return all
}

// abandon gives up who joins on a node that cannot be used any more: it may vote already, so it stays in the list until
// its company does not count it, and only then another one joins. Where it takes somebody's place, nobody else is left and
// that one cannot stay, it is waited for. A company that lacks an owner does not wait for a node that is down, if another is up.
func (p *planner) cancelJoin() (Change, bool) {
	for _, c := range p.byRisk() {
		for _, o := range c.Owners {
			if !o.Joining || o.Leaving || !p.excluded(o.Node) && !p.down(o.Node) {
				continue
			}
			instead := o.Instead
			for _, old := range c.Owners {
				if instead == 0 && old.Node == o.Node && !old.Joining {
					instead = old.Replica
				}
			}
			next, other := p.choose(c, o.Replica)
			if !p.excluded(o.Node) && (instead != 0 || !other || p.down(next)) {
				continue
			}
			old := c.Owner(instead)
			if stays := old != nil && old.Node != o.Node && p.isUsable[old.Node]; other || stays || instead == 0 {
				return p.move(c, message.NoNode, o.Replica)
			}
		}
	}
	return Change{}, false
}

// replace finds a company that has an owner on a node that is dead or leaves, or too few owners.
func (p *planner) replace() (Change, bool) {
	if p.moves >= MovesAtOnce {
		return Change{}, false
	}
	all := p.byRisk()
	for _, lost := range []func(message.NodeID) bool{p.dead, func(n message.NodeID) bool { return p.d.Nodes[n].Leaving }} {
		for _, c := range all {
			if c.Changing() {
				continue
			}
			for _, o := range c.Owners {
				if !lost(o.Node) {
					continue
				}
				if to, ok := p.choose(c, o.Replica); ok {
					return p.move(c, to, o.Replica)
				}
				if p.d.Nodes[o.Node].Leaving && p.keepsMajorityWithout(c, o) || p.dead(o.Node) && p.gainsByShrinking(c) {
					return p.move(c, message.NoNode, o.Replica)
				}
			}
		}
	}
	for _, c := range all {
		if !c.Changing() && len(c.Owners) < p.wanted(c) {
			if to, ok := p.choose(c, 0); ok {
				return p.move(c, to, 0)
			}
		}
	}
	return Change{}, false
}

// spared says whether a company keeps a majority without an owner.
func (p *planner) keepsMajorityWithout(c *message.Company, o message.Owner) bool {
	live, voters := p.countVoters(c)
	if !p.dead(o.Node) {
		live--
	}
	return voters > 1 && live > (voters-1)/2
}

// lighter says whether a company gets by with a smaller majority without its dead voters. Then it can lose one more of the
// others; otherwise it gains nothing by giving them up, and a vote that may come back is kept: of 5 with one dead 3 are
// needed with it and without it, of 4 with one dead 3 with it and 2 without.
func (p *planner) gainsByShrinking(c *message.Company) bool {
	live, voters := p.countVoters(c)
	return live > voters/2 && live/2 < voters/2
}

// spread keeps the registers on the nodes that are there. A change that is under way ends first, unless it waits
// for a node that is lost.
func (p *planner) moveRegisters() (Change, bool) {
	r := p.d.Registers
	if len(r.Members) == 0 {
		return Change{}, false
	}
	wanted := r.Members
	if len(r.Next) > 0 {
		wanted = r.Next
		if !slices.ContainsFunc(r.Next, func(m message.Member) bool { return p.dead(m.Node) }) {
			return Change{}, false
		}
	}
	nodes := p.registerNodes(wanted)
	if p.d.Settings.Signed {
		nodes = p.padSigned(nodes)
	}
	same := len(wanted) == len(nodes)
	for i := range wanted {
		same = same && wanted[i].Node == nodes[i]
	}
	return Change{Op: message.REGCHANGE, Nodes: nodes, Epoch: p.d.Epoch}, !same
}

// keepers are who shall keep the registers: all that are there. Where a user chose, those that stay of the chosen. While
// members change every operation needs the new ones, too: of those the dead are left out, and where nobody is left the
// registers stay where they are.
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

// enough adds to the keepers of signed registers until each has all its replicas: a dead one is better than smaller quorums.
func (p *planner) padSigned(nodes []message.NodeID) []message.NodeID {
	all := func(message.NodeID) bool { return true }
	more := slices.Concat(p.usable, p.staying(p.d.Registers.Next, all), p.staying(p.d.Registers.Members, all))
	for _, n := range p.d.Nodes {
		if !n.Gone && !n.Leaving {
			more = append(more, n.ID)
		}
	}
	nodes = slices.Clone(nodes)
	for _, n := range more {
		if len(nodes) < p.d.Registers.Replicas && !slices.Contains(nodes, n) {
			nodes = append(nodes, n)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// staying are those of the members that do not leave, and that may stay.
func (p *planner) staying(members []message.Member, may func(message.NodeID) bool) (stay []message.NodeID) {
	for _, m := range members {
		if n := p.d.Nodes[m.Node]; !n.Gone && !n.Leaving && may(m.Node) {
			stay = append(stay, m.Node)
		}
	}
	return stay
}

// balance moves a replica from a node that has at least two more than another. No company gets onto fewer hosts.
func (p *planner) balance() (Change, bool) {
	if p.moves >= MovesAtOnce {
		return Change{}, false
	}
	type option struct {
		c            *message.Company
		from         message.Owner
		to           message.NodeID
		gap          int
		addsHost     bool // onto one host more
		skewsLeaders bool // the first owner's place goes where there are more of them, or stays where there are more
	}
	var best *option
	better := func(a, b *option) bool {
		return cmp.Or(cmp.Compare(b.gap, a.gap), compareBool(b.addsHost, a.addsHost), compareBool(a.skewsLeaders, b.skewsLeaders), cmp.Compare(a.c.ID, b.c.ID), cmp.Compare(a.to, b.to)) < 0
	}
	for i := range p.d.Companies {
		c := &p.d.Companies[i]
		if c.ID == 0 || c.Changing() || !p.hasMajority(c) {
			continue
		}
		owners := ownerNodes(c)
		for at, o := range c.Owners {
			hosts := p.hosts(c, o.Replica)
			for _, to := range p.usable {
				gap := p.load[o.Node] - p.load[to]
				if gap < 2 || owners[to] || !p.isUsable[o.Node] || p.down(to) {
					continue
				}
				had, has := !hosts[p.d.Nodes[o.Node].Host], !hosts[p.d.Nodes[to].Host]
				if had && !has {
					continue
				}
				x := &option{c, o, to, gap, has && !had, (at == 0) != (p.preferred[o.Node] > p.preferred[to])}
				if best == nil || better(x, best) {
					best = x
				}
			}
		}
	}
	if best == nil {
		return Change{}, false
	}
	return p.move(best.c, best.to, best.from.Replica)
}

// found begins another company when there are more nodes than at the beginning. Who gave the cluster another number
// of companies than usual keeps that difference. Founders are there: a company of whose founders a majority has lost its
// disk before it began would never begin. Where too few are there now it waits.
func (p *planner) addCompany() (Change, bool) {
	s := p.d.Settings
	usual := Companies(s.Nodes, s.Memory)
	wanted := min(Companies(len(p.usable), s.Memory)+s.Companies-usual, message.MaxCompany)
	if len(p.d.Companies)-1 >= wanted || p.moves > 0 {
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
	slices.SortStableFunc(c.Owners, func(a, b message.Owner) int { return cmp.Compare(p.preferred[a.Node], p.preferred[b.Node]) })
	return Change{Op: message.FOUND, Company: c}, true
}

// goes finds a node that was dismissed and holds nothing any more.
func (p *planner) finishRemoval() (Change, bool) {
	held := map[message.NodeID]bool{}
	for i := range p.d.Companies {
		for n := range ownerNodes(&p.d.Companies[i]) {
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
