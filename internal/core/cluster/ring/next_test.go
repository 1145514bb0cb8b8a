package ring

import (
	"encoding/json"
	"slices"
	"strconv"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/message"
)

// fakeDirectory stands in for the directory's Raft group. It applies the changes from Next immediately.
type fakeDirectory struct {
	d     *message.Directory
	dead  map[message.NodeID]bool
	moved int // replicas that were copied
}

func newFakeDirectory(nodes, replicas int, hosts []string) *fakeDirectory {
	s := message.Settings{Nodes: nodes, Replicas: replicas, Memory: 1 << 30}
	s.Companies = Companies(nodes, s.Memory)
	return &fakeDirectory{d: Plan(s, hosts), dead: map[message.NodeID]bool{}}
}

func (b *fakeDirectory) isDead(n message.NodeID) bool { return b.dead[n] }

func (b *fakeDirectory) planner() *planner {
	return newPlanner(b.d, Liveness{Dead: b.isDead})
}

func (b *fakeDirectory) add(host string) message.NodeID {
	id := message.NodeID(len(b.d.Nodes))
	b.d.Nodes = append(b.d.Nodes, message.Node{ID: id, Host: host, Key: uint64(id), Boot: 1})
	b.d.Epoch++
	return id
}

// apply starts a change in the directory.
func (b *fakeDirectory) apply(t fatal, c Change) {
	// Moves whose joining replica is dead do not count, although it may return later.
	if p := b.planner(); c.Op == message.MOVE && c.Move.Node != message.NoNode && p.moves >= MaxConcurrentMoves {
		t.Fatalf("a move starts while %d are in progress", p.moves)
	}
	b.d.Epoch++
	switch c.Op {
	case message.MOVE:
		x := b.d.Company(c.Move.Company)
		if c.Move.Epoch != b.d.Epoch-1 {
			t.Fatalf("%+v was not planned for epoch %d", c.Move, b.d.Epoch-1)
		}
		from := x.Owner(c.Move.From)
		if x.Changing() && (from == nil || !from.Joining) {
			t.Fatalf("%+v: company %d changes already", c.Move, x.ID)
		}
		if c.Move.Node == message.NoNode {
			from.Leaving = true
			return
		}
		if slices.Contains(x.OwnerNodes(), c.Move.Node) {
			t.Fatalf("%+v: two owners of company %d on one node: %+v", c.Move, x.ID, x.Owners)
		}
		o := message.Owner{Node: c.Move.Node, Replica: x.Next, Joining: true, Instead: c.Move.From}
		x.Next++
		if from != nil && from.Joining {
			t.Fatalf("%+v: replica %d of company %d may vote already", c.Move, from.Replica, x.ID)
		}
		x.Owners = append(x.Owners, o)
		b.moved++
	case message.FOUND:
		x := c.Company
		x.Next = uint64(len(x.Owners)) + 1
		b.d.Companies = append(b.d.Companies, x)
	case message.REGCHANGE:
		b.d.Registers.Next = nil
		for _, n := range c.Nodes {
			b.d.Registers.Next = append(b.d.Registers.Next, message.Member{Node: n})
		}
	case message.REGLAYOUT:
		b.d.Registers.Next = slices.Clone(b.d.Registers.Members)
		b.d.Registers.NextLayout = &c.Layout
	case message.GONE:
		b.d.Nodes[c.Node].Gone = true
	}
}

// finish completes the membership change of c, as its leader would, if c has a majority.
func (b *fakeDirectory) finish(c *message.Company) {
	if p := b.planner(); !p.hasMajority(c) {
		return
	}
	for _, o := range c.Owners {
		if o.Joining && b.dead[o.Node] && !o.Leaving {
			return
		}
	}
	b.d.Epoch++
	kept := finalOwners(c)
	for i := range kept {
		kept[i] = message.Owner{Node: kept[i].Node, Replica: kept[i].Replica}
	}
	c.Owners = kept
}

func (b *fakeDirectory) finishAll() {
	for i := range b.d.Companies {
		if c := &b.d.Companies[i]; c.Changing() {
			b.finish(c)
		}
	}
	if r := &b.d.Registers; len(r.Next) > 0 {
		layout := r.Target()
		r.Members, r.Next = r.Next, nil
		r.Replicas, r.Sites, r.NextLayout = layout.Replicas, layout.Sites, nil
	}
}

type fatal interface{ Fatalf(string, ...any) }

// settle applies and completes changes until none is left.
func (b *fakeDirectory) settle(t fatal) (changes int) {
	for ; ; changes++ {
		if changes > 2000 {
			t.Fatalf("RING5: no termination: %s", message.JSON(b.d))
		}
		c := Next(b.d, b.isDead)
		if c.Op == message.NONE {
			under := slices.ContainsFunc(b.d.Companies, func(c message.Company) bool { return c.Changing() }) || len(b.d.Registers.Next) > 0
			epoch := b.d.Epoch
			b.finishAll()
			if !under || epoch == b.d.Epoch && len(b.d.Registers.Next) == 0 && Next(b.d, b.isDead).Op == message.NONE {
				return changes
			}
			continue
		}
		b.apply(t, c)
		b.check(t)
	}
}

func (b *fakeDirectory) check(t fatal) {
	for i := range b.d.Companies {
		c := &b.d.Companies[i]
		nodes := map[message.NodeID]bool{}
		for _, o := range c.Owners {
			if nodes[o.Node] {
				t.Fatalf("RING5: company %d has two owners on node %d: %+v", c.ID, o.Node, c.Owners)
			}
			nodes[o.Node] = true
		}
	}
}

// loads returns the number of companies of each usable node.
func (b *fakeDirectory) loads() []int {
	var held []int
	p := b.planner()
	for _, n := range p.usable {
		held = append(held, p.load[n])
	}
	return held
}

// A sixth node costs two copied replicas for balance and none for the sixth company, which is empty.
func TestNextForASixthNode(t *testing.T) {
	b := newFakeDirectory(5, 3, nil)
	b.add("")
	b.settle(t)
	if held := b.loads(); len(b.d.Companies) != 7 || spread(held) != 0 {
		t.Errorf("%d companies, held %v", len(b.d.Companies), held)
	}
	if b.moved != 2 {
		t.Errorf("%d replicas were copied; 2 are enough", b.moved)
	}
	if p := b.planner(); spread([]int{p.preferred[0], p.preferred[1], p.preferred[2], p.preferred[3], p.preferred[4], p.preferred[5]}) != 0 {
		t.Errorf("first owners: %v", p.preferred)
	}
	if len(b.d.Registers.Members) != 6 || len(b.d.Companies[0].Owners) != 5 {
		t.Errorf("registers on %v, the directory on %v", b.d.Registers.Members, b.d.Companies[0].OwnerNodes())
	}
}

// Each replica of a dead node is replaced with one copy. The node gets replicas again when it returns.
func TestNextForADeadNode(t *testing.T) {
	b := newFakeDirectory(6, 3, nil)
	b.dead[2] = true
	b.settle(t)
	for i := range b.d.Companies {
		if c := &b.d.Companies[i]; slices.Contains(c.OwnerNodes(), 2) || len(c.Owners) != b.want(c) {
			t.Errorf("company %d is on %v", c.ID, c.OwnerNodes())
		}
	}
	if b.moved != 4 || spread(b.loads()) > 1 || len(b.d.Registers.Members) != 5 { // 3 companies and the directory
		t.Errorf("%d copied, held %v, registers on %v", b.moved, b.loads(), b.d.Registers.Members)
	}
	b.dead[2] = false
	b.moved = 0
	b.settle(t)
	if held := b.loads(); spread(held) > 1 || b.moved != 3 || len(b.d.Registers.Members) != 6 || len(b.d.Companies) != 7 {
		t.Errorf("held %v, %d copied", held, b.moved)
	}
}

func (b *fakeDirectory) want(c *message.Company) int { return b.planner().wanted(c) }

// A leaving node is drained and removed. If too few nodes remain, its replicas are not replaced.
func TestNextForALeavingNode(t *testing.T) {
	for _, nodes := range []int{6, 3, 2} {
		b := newFakeDirectory(nodes, 3, nil)
		b.d.Nodes[1].Leaving = true
		b.settle(t)
		if !b.d.Nodes[1].Gone {
			t.Fatalf("node 1 of %d stays: %s", nodes, message.JSON(b.d))
		}
		for i := range b.d.Companies {
			if c := &b.d.Companies[i]; slices.Contains(c.OwnerNodes(), 1) || len(c.Owners) != b.want(c) {
				t.Errorf("company %d is on %v", c.ID, c.OwnerNodes())
			}
		}
	}
}

// If no node can replace a dead owner, it is removed only if the company then tolerates one more failure. It becomes an owner
// again when it returns.
func TestNextWithoutAnotherNode(t *testing.T) {
	for _, row := range []struct {
		nodes int
		dead  []message.NodeID
		want  int // owners of the directory
	}{{3, []message.NodeID{1}, 3}, {4, []message.NodeID{1}, 3}, {5, []message.NodeID{1}, 5}, {5, []message.NodeID{1, 3}, 3}, {6, []message.NodeID{1}, 5}} {
		b := newFakeDirectory(row.nodes, 3, nil)
		for _, n := range row.dead {
			b.dead[n] = true
		}
		b.settle(t)
		c := b.d.Company(0)
		if live, _ := b.planner().countVoters(c); len(c.Owners) != row.want || live != min(5, row.nodes-len(row.dead)) {
			t.Errorf("of %d nodes %v are dead: the directory is on %v", row.nodes, row.dead, c.OwnerNodes())
		}
		b.dead = map[message.NodeID]bool{}
		b.settle(t)
		if c := b.d.Company(0); len(c.Owners) != min(5, row.nodes) {
			t.Errorf("of %d nodes %v were dead: the directory is on %v", row.nodes, row.dead, c.OwnerNodes())
		}
	}
}

// The join of an additional owner that dies is canceled even if no other node is available, because the company does not need it.
func TestNextForADeadJoiner(t *testing.T) {
	b := newFakeDirectory(4, 3, nil)
	b.dead[2] = true
	b.settle(t)
	delete(b.dead, 2)
	if c := Next(b.d, b.isDead); c.Op != message.MOVE || c.Move.Company != 0 || c.Move.Node != 2 {
		t.Fatalf("node 2 is back, and next is %+v", c)
	} else {
		b.apply(t, c)
	}
	b.dead[2] = true
	b.settle(t)
	if c := b.d.Company(0); len(c.Owners) != 3 || c.Changing() {
		t.Errorf("node 2 is dead again, and the directory is on %+v", c.Owners)
	}
}

// The only node that could take over from a leaving one dies for good. Removing it too lets both removals finish.
func TestNextForARemovedJoiner(t *testing.T) {
	b := newFakeDirectory(4, 3, nil)
	b.d.Nodes[0].Leaving = true
	c := Next(b.d, b.isDead)
	for ; c.Move.Node == message.NoNode; c = Next(b.d, b.isDead) {
		b.apply(t, c)
	}
	b.apply(t, c)
	b.dead[c.Move.Node], b.d.Nodes[c.Move.Node].Leaving = true, true
	if b.settle(t); !b.d.Nodes[0].Gone || !b.d.Nodes[c.Move.Node].Gone {
		t.Errorf("the removals have not finished: %s", message.JSON(b.d))
	}
}

// A node that is down, but not for long enough to be replaced, gets a new replica only if no other node can take it.
func TestNextAvoidsNodesThatAreDown(t *testing.T) {
	next := func(b *fakeDirectory, down ...message.NodeID) Change {
		return NextWith(b.d, Liveness{Down: func(n message.NodeID) bool { return slices.Contains(down, n) }})
	}
	recovered := func() *fakeDirectory { // company 1 is left with node 0
		b := newFakeDirectory(5, 3, nil)
		b.d.Company(1).Owners = b.d.Company(1).Owners[:1]
		return b
	}
	if c := next(recovered(), 1, 2); c.Op != message.MOVE || c.Move.Company != 1 || c.Move.Node != 3 {
		t.Errorf("nodes 1 and 2 are down, and next is %+v", c)
	}

	b := recovered()
	b.apply(t, next(b)) // before the failure detector has noticed
	joiner := b.d.Company(1).Owners[1]
	if c := next(b, joiner.Node); c.Op != message.MOVE || c.Move.Node != message.NoNode || c.Move.From != joiner.Replica {
		t.Errorf("node %s joins and is down, and next is %+v", joiner.Node, c)
	}
	if c := next(b, 1, 2, 3, 4); c.Op != message.NONE {
		t.Errorf("no other node is up, and next is %+v", c)
	}

	b = newFakeDirectory(5, 3, nil)
	wiped := b.d.Company(1)
	wiped.Owners = append(wiped.Owners, message.Owner{Node: 2, Replica: wiped.Next, Joining: true})
	if c := next(b, 2); c.Op != message.NONE {
		t.Errorf("node 2 restarts with an empty disk, and next is %+v", c)
	}

	b = newFakeDirectory(5, 3, nil)
	b.settle(t)
	if _, ok := newPlanner(b.d, Liveness{}).balance(); ok {
		t.Fatal("a new cluster is not balanced")
	}
	empty := b.add("")
	if c, ok := newPlanner(b.d, Liveness{}).balance(); !ok || c.Move.Node != empty {
		t.Fatalf("node %s is empty, and balance is %+v", empty, c)
	}
	if c, ok := newPlanner(b.d, Liveness{Down: func(n message.NodeID) bool { return n == empty }}).balance(); ok {
		t.Errorf("node %s is down, and balance is %+v", empty, c)
	}
}

// A node that is unreachable, however briefly, founds no company, because its disk may be lost. The planner waits if too few
// nodes remain.
func TestNextCreatesCompaniesOnReachableNodes(t *testing.T) {
	for _, row := range []struct {
		away []message.NodeID
		ok   bool
	}{{nil, true}, {[]message.NodeID{2}, true}, {[]message.NodeID{0, 1, 4}, true}, {[]message.NodeID{0, 1, 4, 5}, false}} {
		b := newFakeDirectory(5, 3, nil)
		b.settle(t)
		b.add("")
		p := newPlanner(b.d, Liveness{Away: func(n message.NodeID) bool { return slices.Contains(row.away, n) }})
		c, ok := p.addCompany()
		if ok != row.ok || ok && len(c.Company.Owners) != 3 {
			t.Errorf("nodes %v are away: %+v, %v", row.away, c, ok)
		}
		for _, o := range c.Company.Owners {
			if slices.Contains(row.away, o.Node) {
				t.Errorf("nodes %v are away, and the founders are %v", row.away, c.Company.OwnerNodes())
			}
		}
	}
}

// The company most at risk is repaired first.
func TestNextRepairsTheCompanyAtMostRiskFirst(t *testing.T) {
	b := newFakeDirectory(8, 5, nil)
	b.d.Companies[3].Owners = b.d.Companies[3].Owners[:2] // on nodes 2 and 3: it tolerates no further failure
	b.dead[7] = true
	for len(b.d.Companies[1].Owners) < 5 {
		t.Fatal("company 1 lacks owners")
	}
	if c := Next(b.d, b.isDead); c.Op != message.MOVE || !slices.Contains(b.d.Company(c.Move.Company).OwnerNodes(), 7) {
		t.Fatalf("dead nodes come first: %+v", c)
	}
	b.dead = map[message.NodeID]bool{2: true, 4: true}
	b.d.Companies[3].Owners = Plan(b.d.Settings, nil).Companies[3].Owners[:3] // on 2 3 4: no majority
	if c := Next(b.d, b.isDead); c.Op != message.MOVE || c.Move.Company == 3 {
		t.Fatalf("a company without a majority cannot be repaired: %+v", c)
	}
}

func TestNextPrefersAnotherHost(t *testing.T) {
	b := newFakeDirectory(6, 3, []string{"a", "b", "c", "a", "b", "c"})
	b.add("c")
	b.dead[2] = true
	b.settle(t)
	for _, c := range b.d.Companies[1:] {
		if exposure(b.d, c.OwnerNodes()) != 0 {
			t.Errorf("company %d is on %v", c.ID, c.OwnerNodes())
		}
	}
}

// RING5: planning terminates after any sequence of events. Then no replica is on a lost node, no company lacks owners, and the
// load is even unless host constraints prevent it.
func TestNextTerminates(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes := rapid.IntRange(1, 12).Draw(t, "nodes")
		several := rapid.Bool().Draw(t, "hosts")
		host := func(i int) string {
			if several {
				return strconv.Itoa(rapid.IntRange(0, 3).Draw(t, "host"))
			}
			return ""
		}
		hosts := make([]string, nodes)
		for i := range hosts {
			hosts[i] = host(i)
		}
		b := newFakeDirectory(nodes, rapid.IntRange(1, 5).Draw(t, "replicas"), hosts)
		for range rapid.IntRange(1, 12).Draw(t, "events") {
			id := message.NodeID(rapid.IntRange(0, len(b.d.Nodes)-1).Draw(t, "node"))
			switch rapid.IntRange(0, 5).Draw(t, "event") {
			case 0:
				b.add(host(len(b.d.Nodes)))
			case 1:
				if p := b.planner(); p.isUsable[id] && len(p.usable) > 1 {
					b.d.Nodes[id].Leaving = true
				}
			case 2:
				b.dead[id] = !b.d.Nodes[id].Gone
			case 3:
				delete(b.dead, id)
			case 4: // some time
				for range rapid.IntRange(1, 4).Draw(t, "changes") {
					if c := Next(b.d, b.isDead); c.Op != message.NONE {
						b.apply(t, c)
						b.check(t)
					}
				}
			case 5:
				i := rapid.IntRange(0, len(b.d.Companies)-1).Draw(t, "company")
				if c := &b.d.Companies[i]; c.Changing() {
					b.finish(c)
				}
			}
		}
		b.settle(t)
		b.dead = map[message.NodeID]bool{} // all come back
		b.settle(t)
		p := b.planner()
		for i := range b.d.Companies {
			c := &b.d.Companies[i]
			if len(c.Owners) != p.wanted(c) || c.Changing() {
				t.Fatalf("company %d has owners %+v, of %d usable nodes", c.ID, c.Owners, len(p.usable))
			}
		}
		for _, n := range b.d.Nodes {
			if n.Leaving && !n.Gone {
				t.Fatalf("node %d stays", n.ID)
			}
		}
		if held := b.loads(); !several && spread(held) > 1 {
			t.Fatalf("held %v", held)
		}
		if text, _ := json.Marshal(Next(b.d, b.isDead)); Next(b.d, b.isDead).Op != message.NONE {
			t.Fatalf("%s after the end", text)
		}
	})
}

// If a user chose the register members, new nodes are not added, but leaving nodes are still removed.
func TestNextKeepsChosenRegisters(t *testing.T) {
	b := newFakeDirectory(5, 3, nil)
	b.d.Chosen, b.d.Registers.Members = true, b.d.Registers.Members[1:3]
	b.add("")
	b.settle(t)
	if len(b.d.Registers.Members) != 2 {
		t.Errorf("members %v", b.d.Registers.Members)
	}
	b.d.Nodes[1].Leaving = true
	b.settle(t)
	if m := b.d.Registers.Members; len(m) != 1 || m[0].Node != 2 || !b.d.Nodes[1].Gone {
		t.Errorf("members %v", m)
	}
	b.d.Nodes[2].Leaving = true
	b.settle(t)
	if m := b.d.Registers.Members; len(m) != 4 {
		t.Errorf("members %v", m)
	}
}

// A chosen member that dies before the registers reach it is dropped, so it cannot block them forever. If no chosen member
// remains, the registers stay where they are.
func TestNextForDeadChosenRegisters(t *testing.T) {
	for _, row := range []struct{ chosen, want []message.NodeID }{
		{[]message.NodeID{2}, []message.NodeID{0, 1, 2, 3, 4}},
		{[]message.NodeID{1, 2}, []message.NodeID{1}},
	} {
		b := newFakeDirectory(5, 3, nil)
		b.dead[2] = true
		b.d.Chosen = true
		for _, n := range row.chosen {
			b.d.Registers.Next = append(b.d.Registers.Next, message.Member{Node: n})
		}
		p := b.planner()
		if c, ok := p.moveRegisters(); !ok || !slices.Equal(c.Nodes, row.want) {
			t.Errorf("chosen %v: %+v", row.chosen, c)
		}
	}
}

// Moves to dead nodes, and moves that are reported as stuck, do not count toward MaxConcurrentMoves.
func TestNextBesideStuckMoves(t *testing.T) {
	b := newFakeDirectory(8, 3, nil)
	begin := func() (joining []message.NodeID) {
		b.d = newFakeDirectory(8, 3, nil).d
		for id := message.CompanyID(3); id < 3+MaxConcurrentMoves; id++ { // on 2 3 4 and 3 4 5
			c := b.d.Company(id)
			b.apply(t, Change{Op: message.MOVE, Move: message.Move{Company: id, Node: message.NodeID(5 + id - 2), From: 2, Epoch: b.d.Epoch}})
			joining = append(joining, c.Owners[3].Node)
		}
		return joining
	}
	begin()
	b.dead = map[message.NodeID]bool{0: true}
	if c := Next(b.d, b.isDead); c.Op == message.MOVE {
		t.Fatalf("%+v while %d others are moved", c, MaxConcurrentMoves)
	}
	helps := func(c Change) bool {
		return c.Op == message.MOVE && b.d.Company(c.Move.Company).Owner(c.Move.From).Node == 0
	}
	if c := NextWith(b.d, Liveness{Dead: b.isDead, Stuck: func(id message.CompanyID) bool { return id == 3 }}); !helps(c) {
		t.Errorf("node 0 is dead, and one of two moves is stuck: %+v", c)
	}
	for _, n := range begin() {
		b.dead[n] = true
	}
	for i := range b.d.Companies { // the joins are canceled, but the leaders cannot complete the cancellation
		for j := range b.d.Companies[i].Owners {
			if o := &b.d.Companies[i].Owners[j]; o.Joining {
				o.Leaving = true
			}
		}
	}
	if c := Next(b.d, b.isDead); c.Op != message.MOVE {
		t.Errorf("no move started, although all joining replicas are on dead nodes: %+v", c)
	}
}

// Signed registers keep a dead member while no other node can take its place.
func TestNextKeepsAllReplicasOfSignedRegisters(t *testing.T) {
	b := newFakeDirectory(4, 3, nil)
	b.d.Settings.Signed, b.d.Registers.Replicas = true, 4
	b.dead[2] = true
	if b.settle(t); len(b.d.Registers.Members) != 4 {
		t.Fatalf("%+v", b.d.Registers)
	}
	b.add("")
	b.settle(t)
	if want := []message.Member{{Node: 0}, {Node: 1}, {Node: 3}, {Node: 4}}; !slices.Equal(b.d.Registers.Members, want) {
		t.Errorf("%+v", b.d.Registers)
	}
}

// The only node that could replace a dead one dies too. Its join must not block the removal of the first.
func TestRemovalWhileTheReplacementIsDead(t *testing.T) {
	b := newFakeDirectory(6, 5, nil)
	b.dead[0] = true
	join := Next(b.d, b.isDead)
	b.apply(t, join)
	b.dead[join.Move.Node], b.d.Nodes[0].Leaving = true, true
	if b.settle(t); HasReplica(b.d, 0) {
		t.Errorf("node 0 still owns the companies %v", owned(b.d, 0))
	}
}

// Joins that wait for a stopped node do not keep other companies from growing, but they do limit the joins on that node.
func TestGrowthPassesAStoppedNode(t *testing.T) {
	const nodes, stopped = 5, 2
	d := Plan(message.Settings{Nodes: nodes, Replicas: 3, Companies: 10, Memory: 1 << 30}, nil)
	d.Replicas = nodes
	is := func(n message.NodeID) bool { return n == stopped }
	for range 100 {
		next := NextWith(d, Liveness{Down: is, Away: is})
		if next.Op != message.MOVE {
			break
		}
		c := d.Company(next.Move.Company)
		c.Owners = append(c.Owners, message.Owner{Node: next.Move.Node, Replica: 10 + uint64(next.Move.Node), Joining: is(next.Move.Node)})
	}
	waiting := 0
	for _, c := range d.Companies[1:] {
		for n := range message.NodeID(nodes) {
			if !is(n) && !slices.Contains(c.OwnerNodes(), n) {
				t.Errorf("company %s has no replica on node %s: %+v", c.ID, n, c.Owners)
			}
		}
		if c.Changing() {
			waiting++
		}
	}
	if waiting != MaxConcurrentMoves {
		t.Errorf("%d joins wait for the stopped node", waiting)
	}
}

// Nodes 1 and 2 stop within seconds of each other, so node 1 is dead first. The companies that need both must not begin a move.
func TestNoMoveBeginsWithoutARunningMajority(t *testing.T) {
	b := newFakeDirectory(5, 3, nil)
	stopped := func(n message.NodeID) bool { return n == 1 || n == 2 }
	run := func(beliefs Liveness) {
		for next := NextWith(b.d, beliefs); next.Op != message.NONE; next = NextWith(b.d, beliefs) {
			if id := next.Move.Company; next.Op == message.MOVE && (id == 1 || id == 2) {
				t.Fatalf("the planner begins %+v, want no move of a company that nodes 1 and 2 both own", next.Move)
			}
			b.apply(t, next)
			b.finishAll()
		}
	}

	for _, id := range []message.NodeID{1, 2} {
		b.dead[id] = true
		run(Liveness{Dead: b.isDead, Down: stopped, Away: stopped})
		got := slices.DeleteFunc(owned(b.d, id), func(c message.CompanyID) bool { return c == 0 })
		if want := []message.CompanyID{1, 2}; !slices.Equal(got, want) {
			t.Errorf("dead node %s owns the companies %v, want %v: the others can be repaired", id, got, want)
		}
	}

	clear(b.dead)
	run(Liveness{})
}
