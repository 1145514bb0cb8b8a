package launcher

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// healthReport returns the report of a cluster of n nodes with the given dead nodes. Node cut is partitioned off, unless cut is
// negative.
func healthReport(n int, dead []int, cut int) health.Report {
	d := ring.Plan(message.Settings{Cluster: "00000000000000aa", Nodes: n, Replicas: 3, RegisterReplicas: 3, Companies: n, Memory: 1 << 30}, make([]string, n))
	v := health.View{Directory: d, Statuses: map[message.NodeID]message.NodeStatus{}, Processes: map[message.NodeID]string{}, Clocks: map[message.NodeID]health.Clock{}}
	for i := range n {
		id := message.NodeID(i)
		v.Processes[id] = "alive"
		if slices.Contains(dead, i) {
			v.Processes[id] = "dead"
			continue
		}
		v.Statuses[id] = message.NodeStatus{ID: id, CaughtUp: true, Version: "v1", DiskFree: 1 << 40, DiskTotal: 2 << 40}
	}
	for _, c := range d.Companies {
		var leader *message.NodeID // the first owner that is alive and reachable
		for _, o := range c.Owners {
			s, lives := v.Statuses[o.Node]
			if !lives {
				continue
			}
			if leader == nil && int(o.Node) != cut {
				leader = &o.Node
			}
			s.Replicas = append(s.Replicas, message.ReplicaStatus{Company: c.ID, Replica: o.Replica, Leader: leader, Term: 2, Applied: 100})
			v.Statuses[o.Node] = s
		}
	}
	if cut >= 0 {
		v.Faults = []health.Fault{{ID: 1, Kind: "partition", Fault: fmt.Sprintf("partition %d|%s", cut, others(n, cut))}}
	}
	return health.Evaluate(v)
}

func others(n, but int) string {
	var names []string
	for i := range n {
		if i != but {
			names = append(names, fmt.Sprint(i))
		}
	}
	return strings.Join(names, ",")
}

// CLUSTER14: whichever nodes users have killed or partitioned, the monkey never costs a company its majority.
func TestMonkeyTakesNoMajority(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 9).Draw(t, "nodes")
		one := rapid.IntRange(0, n-1)
		dead := rapid.SliceOfNDistinct(one, 0, n, rapid.ID[int]).Draw(t, "dead")
		cut := rapid.IntRange(-1, n-1).Draw(t, "cut off")
		p := PlannedFault{Kind: rapid.SampledFrom([]string{"kill", "pause", "partition", "oneway", "slow", "drop", "disk-slow", "memory"}).Draw(t, "kind"), Pick: rapid.IntRange(0, 20).Draw(t, "pick"),
			At: rapid.SampledFrom([]string{"", message.MonkeyLeaders, message.MonkeyBackups}).Draw(t, "at"), Company: message.CompanyID(rapid.IntRange(0, n).Draw(t, "company")),
			All: rapid.Bool().Draw(t, "all"), Amount: "10%"}
		r := healthReport(n, dead, cut)
		words, victim, ok := p.choose(r, nil)
		if !ok {
			if len(dead) == 0 && cut < 0 && n >= 3 && !(p.At == message.MonkeyBackups && n == 1) {
				t.Fatalf("nothing is broken, and %s finds nobody", p.Kind)
			}
			return
		}
		out := map[message.NodeID]bool{}
		for _, x := range dead {
			out[message.NodeID(x)] = true
		}
		if cut >= 0 {
			out[message.NodeID(cut)] = true
		}
		if out[victim] && p.removesNode() {
			t.Fatalf("%s hits who is out already", words)
		}
		for _, c := range r.Companies {
			lives := func() (n int) {
				for _, o := range c.Owners {
					if !out[o] {
						n++
					}
				}
				return n
			}
			had := 2*lives() > len(c.Owners)
			was := out[victim]
			out[victim] = was || p.removesNode()
			if had && 2*lives() <= len(c.Owners) {
				t.Fatalf("%s takes the majority of company %s, of which %v are owners; %v are dead, %d is cut off", words, c.ID, c.Owners, dead, cut)
			}
			out[victim] = was
		}
	})
}

// The monkey targets leaders or followers as requested, and only links that exist.
func TestMonkeyTargets(t *testing.T) {
	r := healthReport(5, nil, -1)
	leads := func(n message.NodeID, c message.CompanyID) bool { return *r.Companies[c].Leader == n }
	for c := range message.CompanyID(6) {
		if _, n, ok := (PlannedFault{Kind: "kill", At: message.MonkeyLeaders, Company: c}).choose(r, nil); !ok || !leads(n, c) {
			t.Errorf("node %s does not lead company %s", n, c)
		}
		if _, n, ok := (PlannedFault{Kind: "kill", At: message.MonkeyBackups, Company: c}).choose(r, nil); !ok || leads(n, c) && c != 0 {
			t.Errorf("node %s is no backup of company %s", n, c)
		}
	}
	line := []message.Edge{{A: 0, B: 1}, {A: 1, B: 2}, {A: 2, B: 3}, {A: 3, B: 4}}
	if words, _, ok := (PlannedFault{Kind: "slow", Pick: 4, Amount: "50ms"}).choose(r, line); !ok || words != "slow 4 3 50ms" {
		t.Errorf("in a line of nodes: %q", words)
	}
}
