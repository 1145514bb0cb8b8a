package ring_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// group models the Raft group of a company.
type group struct {
	ring.Members
	hasLog map[uint64]bool // replicas that have the log on an intact disk
	leader uint64
}

// cluster models a changing directory and the companies that follow it. Leaders may die between any two steps, and may see stale
// directories.
type cluster struct {
	t       *rapid.T
	s       *directory.State
	history []*message.Directory
	groups  []*group
	dead    map[message.NodeID]bool
}

func newCluster(t *rapid.T) *cluster {
	s := message.Settings{Nodes: rapid.IntRange(1, 6).Draw(t, "nodes"), Replicas: rapid.SampledFrom([]int{1, 2, 3, 3, 3, 5}).Draw(t, "replicas"), Memory: 1 << 30}
	s.Companies = ring.Companies(s.Nodes, s.Memory)
	w := &cluster{t: t, s: directory.New(ring.Plan(s, nil)), dead: map[message.NodeID]bool{}}
	w.history = append(w.history, w.s.Current())
	w.startNewGroups()
	return w
}

// startNewGroups creates the groups of companies that were added to the directory.
func (w *cluster) startNewGroups() {
	for _, c := range w.s.Current().Companies[len(w.groups):] {
		g := &group{Members: ring.Members{Voting: map[uint64]message.NodeID{}, Joining: map[uint64]message.NodeID{}, Gone: map[uint64]bool{}}, hasLog: map[uint64]bool{}}
		for _, o := range c.Owners {
			g.Voting[o.Replica], g.hasLog[o.Replica] = o.Node, true
		}
		w.groups = append(w.groups, g)
	}
}

func (w *cluster) log(op message.Op, v any, value uint64) message.Code {
	m := message.New(op)
	m.Value = value
	if op == message.REGCHANGE {
		m.Size = w.s.Current().Epoch
	}
	if v != nil {
		m.Data = message.JSON(v)
	}
	r := w.s.Apply(w.s.Index()+1, &message.Batch{Messages: []*message.Message{m}}).Results[0]
	if err := w.s.Check(); err != nil {
		w.t.Fatal(err)
	}
	w.history = append(w.history, w.s.Current())
	w.startNewGroups()
	return r.Code
}

// deleteUnlisted makes each live node delete the replicas that the directory no longer lists.
func (w *cluster) deleteUnlisted() {
	for id, g := range w.groups {
		for _, have := range []map[uint64]message.NodeID{g.Voting, g.Joining} {
			for r, n := range have {
				if !w.dead[n] && !w.listed(id, r) {
					delete(g.hasLog, r)
				}
			}
		}
	}
	w.checkMajorities("a node deleted what the directory does not list")
}

func (w *cluster) checkMajorities(after any) {
	for id, g := range w.groups {
		if g.votersWithLog() <= len(g.Voting)/2 {
			w.t.Fatalf("company %d: after %+v of the voters %v only %v know the log; the directory has %+v", id, after, g.Voting, g.hasLog, w.s.Current().Company(message.CompanyID(id)).Owners)
		}
	}
}

// plan makes the directory's leader propose one change.
func (w *cluster) plan() bool {
	d := w.s.Current()
	c := ring.Next(d, func(n message.NodeID) bool { return w.dead[n] })
	switch c.Op {
	case message.MOVE:
		w.log(c.Op, c.Move, 0)
	case message.FOUND:
		w.log(c.Op, c.Company, 0)
	case message.GONE:
		w.log(c.Op, nil, uint64(c.Node))
	case message.REGCHANGE:
		w.log(c.Op, c.Nodes, 1)
		w.log(message.REGDONE, nil, w.s.Current().Registers.Epoch)
	default:
		return false
	}
	return true
}

func (g *group) live(dead map[message.NodeID]bool) (live int) {
	for r, n := range g.Voting {
		if g.hasLog[r] && !dead[n] {
			live++
		}
	}
	return live
}

// votersWithLog counts the voters that hold the log.
func (g *group) votersWithLog() (known int) {
	for r := range g.Voting {
		if g.hasLog[r] {
			known++
		}
	}
	return known
}

// elect ensures that g has a live leader, and returns false if it has no majority.
func (w *cluster) elect(g *group) bool {
	if g.live(w.dead) <= len(g.Voting)/2 {
		return false
	}
	can := func(r uint64) bool {
		n, votes := g.Voting[r]
		return votes && g.hasLog[r] && !w.dead[n]
	}
	if can(g.leader) {
		return true
	}
	var all []uint64
	for r := range g.Voting {
		if can(r) {
			all = append(all, r)
		}
	}
	slices.Sort(all)
	g.leader = rapid.SampledFrom(all).Draw(w.t, "leader")
	return true
}

// step makes a company's leader take one step, based on a directory that is late versions old.
func (w *cluster) step(id, late int) ring.StepKind {
	g := w.groups[id]
	if !w.elect(g) {
		return ring.Settled
	}
	d := w.history[max(0, len(w.history)-1-late)]
	c := d.Company(message.CompanyID(id))
	if c == nil {
		return ring.Settled
	}
	g.Lost = map[uint64]bool{}
	for r := range g.Voting {
		g.Lost[r] = !g.hasLog[r] // a lost disk is recognized by its address
	}
	s := ring.NextStep(c, g.Members, g.leader, func(r uint64) bool {
		n := g.Joining[r]
		if w.dead[n] || !w.listed(id, r) {
			return false
		}
		g.hasLog[r] = true
		return true
	}, func(n message.NodeID) bool { return w.dead[n] })
	switch s.Kind {
	case ring.Join:
		if g.Gone[s.Replica] {
			w.t.Fatalf("company %d: replica %d is added again", id, s.Replica)
		}
		g.Joining[s.Replica] = s.Node
	case ring.Promote:
		if !g.hasLog[s.Replica] {
			w.t.Fatalf("company %d: replica %d votes without the log", id, s.Replica)
		}
		delete(g.Joining, s.Replica)
		g.Voting[s.Replica] = s.Node
	case ring.Remove:
		alive := g.hasLog[s.Replica] && !w.dead[s.Node]
		if s.Replica == g.leader {
			w.t.Fatalf("company %d: its leader removes itself", id)
		}
		delete(g.Voting, s.Replica)
		delete(g.Joining, s.Replica)
		g.Gone[s.Replica] = true
		for _, o := range c.Owners {
			if _, votes := g.Voting[o.Replica]; o.Joining && !o.Leaving && o.Instead == s.Replica && alive && !votes {
				w.t.Fatalf("company %d: replica %d lives and leaves before replica %d votes", id, s.Replica, o.Replica)
			}
		}
	case ring.Handover:
		if n, votes := g.Voting[s.Replica]; !votes || w.dead[n] {
			w.t.Fatalf("company %d: handed over to replica %d, which does not vote", id, s.Replica)
		}
		g.leader = s.Replica
	case ring.Record:
		w.log(message.REPLACE, message.Move{Company: c.ID, Node: s.Node, Replica: s.Replica, Voters: slices.Sorted(maps.Keys(g.Voting))}, 0)
	case ring.Forget:
		if _, votes := g.Voting[s.Replica]; votes {
			w.t.Fatalf("company %d: replica %d is forgotten and votes", id, s.Replica)
		}
		w.log(message.REPLACE, message.Move{Company: c.ID, Node: message.NoNode, Replica: s.Replica, Voters: slices.Sorted(maps.Keys(g.Voting))}, 0)
	}
	w.checkMajorities(s)
	return s.Kind
}

// listed reports whether the directory lists a replica, which means that its node has started it on the current disk.
func (w *cluster) listed(id int, replica uint64) bool {
	o := w.s.Current().Company(message.CompanyID(id)).Owner(replica)
	return o != nil
}

func (w *cluster) usable() (n int) {
	for _, x := range w.s.Current().Nodes {
		if !x.Gone && !x.Leaving && !w.dead[x.ID] {
			n++
		}
	}
	return n
}

// loseDisk wipes a node's disk, unless that would leave a company without a majority that has its log.
func (w *cluster) loseDisk(n message.NodeID) {
	for _, g := range w.groups {
		known := g.votersWithLog()
		for r, at := range g.Voting {
			if at == n && g.hasLog[r] {
				known--
			}
		}
		if known <= len(g.Voting)/2 {
			return
		}
	}
	if w.s.Current().Node(n).Gone {
		return
	}
	for _, g := range w.groups {
		for _, have := range []map[uint64]message.NodeID{g.Voting, g.Joining} {
			for r, at := range have {
				if at == n {
					delete(g.hasLog, r)
				}
			}
		}
	}
	w.log(message.RETIRE, message.Node{ID: n, Incarnation: w.s.Current().Node(n).Incarnation + 1}, 0)
}

// stuck describes the companies whose membership is still changing.
func (w *cluster) stuck() string {
	text := string(message.JSON(ring.Next(w.s.Current(), func(message.NodeID) bool { return false })))
	for id, g := range w.groups {
		if c := w.s.Current().Company(message.CompanyID(id)); c.Changing() {
			text += fmt.Sprintf("\ncompany %d: Raft has %v and %v, %v know, the directory has %+v", id, g.Voting, g.Joining, g.hasLog, c.Owners)
		}
	}
	return text
}

// RING6: despite interruptions and stale directories, a majority of the voters always has the log, moving a live replica costs no
// vote, and Raft's membership eventually matches the directory.
func TestNextStepKeepsMajorities(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newCluster(t)
		for range rapid.IntRange(5, 120).Draw(t, "events") {
			w.deleteUnlisted()
			d := w.s.Current()
			n := message.NodeID(rapid.IntRange(0, len(d.Nodes)-1).Draw(t, "node"))
			switch rapid.IntRange(0, 15).Draw(t, "event") {
			case 0:
				w.log(message.ADMIT, message.Node{Key: uint64(len(d.Nodes)) + 1}, 0)
				w.log(message.BOOT, message.Node{ID: message.NodeID(len(d.Nodes)), Boot: 1}, 0)
			case 1:
				if w.usable() > 1 {
					w.log(message.DISMISS, nil, uint64(n))
				}
			case 2:
				w.dead[n] = true
			case 3, 4:
				w.dead = map[message.NodeID]bool{}
			case 5:
				w.loseDisk(n)
			case 6, 7, 8:
				w.plan()
			default:
				w.step(rapid.IntRange(0, len(w.groups)-1).Draw(t, "company"), rapid.SampledFrom([]int{0, 0, 0, 1, 2, 5}).Draw(t, "late"))
			}
		}
		w.dead = map[message.NodeID]bool{}
		for rounds, busy := 0, true; busy; rounds++ {
			if rounds > 3000 {
				t.Fatalf("no termination: %s", w.stuck())
			}
			w.deleteUnlisted()
			busy = w.plan()
			for id := range w.groups {
				busy = w.step(id, 0) != ring.Settled || busy
			}
		}
		for id, g := range w.groups {
			c := w.s.Current().Company(message.CompanyID(id))
			if len(g.Voting) != len(c.Owners) || len(g.Joining) > 0 {
				t.Fatalf("company %d: Raft has %v and %v, the directory %+v", id, g.Voting, g.Joining, c.Owners)
			}
			for _, o := range c.Owners {
				if n, votes := g.Voting[o.Replica]; !votes || n != o.Node || !g.hasLog[o.Replica] {
					t.Fatalf("company %d: Raft has %v, the directory %+v", id, g.Voting, c.Owners)
				}
			}
		}
	})
}

// Two of five owners die after a third was chosen to leave.
func TestReductionSurvivesFailures(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := ring.Plan(message.Settings{Version: message.LatestFormat, Nodes: 5, Replicas: 5, Companies: 1, Memory: 1 << 30}, nil)
		d.Replicas = 3
		w := &cluster{t: t, s: directory.New(d)}
		w.plan()
		nodes := rapid.Permutation(d.Companies[1].OwnerNodes()).Draw(t, "nodes")
		w.dead = map[message.NodeID]bool{nodes[0]: true, nodes[1]: true}
		revive := rapid.IntRange(-5, 5).Draw(t, "revive") // never, if negative
		for round := range 20 {
			if c := ring.NextWith(w.s.Current(), ring.Liveness{Away: func(n message.NodeID) bool { return w.dead[n] }}); c.Op == message.MOVE {
				w.log(c.Op, c.Move, 0)
			}
			if round == revive {
				clear(w.dead)
			}
			for id := range w.groups {
				w.step(id, rapid.IntRange(0, 3).Draw(t, "late"))
				w.step(id, 0)
			}
			w.deleteUnlisted()
			if c := w.s.Current().Company(1); len(c.Owners) == 3 && len(w.groups[1].Voting) == 3 {
				return
			}
		}
		t.Fatalf("the reduction has stalled: %s", w.stuck())
	})
}
