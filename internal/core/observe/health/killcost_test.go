package health

import (
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

func TestKillCosts(t *testing.T) {
	line := func(v View) View {
		for i := range len(v.Directory.Nodes) - 1 {
			v.Directory.Settings.Topology = append(v.Directory.Settings.Topology, message.Edge{A: message.NodeID(i), B: message.NodeID(i + 1)})
		}
		return v
	}
	for name, c := range map[string]struct {
		view View
		node int
		want string
	}{
		"nobody is missing":      {healthyView(3), 0, ""},
		"one is dead":            {without(healthyView(3), "dead", 2), 0, "companies 0,1,2,3 would lose their majority and be unavailable until an owner returns"},
		"one is frozen":          {without(healthyView(3), "paused", 2), 1, "companies 0,1,2,3 would lose"},
		"dead already":           {without(healthyView(3), "dead", 2), 2, ""},
		"no majority now":        {without(healthyView(3), "dead", 1, 2), 0, ""},
		"one is cut off":         {faulty(healthyView(3), "partition 0,1|2"), 0, "companies 0,1,2,3 would lose"},
		"the one that is cut":    {faulty(healthyView(3), "partition 0,1|2"), 2, ""},
		"the middle of a line":   {line(healthyView(3)), 1, "companies 0,1,2,3 would lose"},
		"the end of a line":      {line(healthyView(3)), 0, ""},
		"many":                   {without(healthyView(40), "dead", 1), 2, "compan"},
		"a company of one owner": {directoryOnly(healthyView(1)), 0, "the directory (company 0) would lose its majority and"},
	} {
		if got := Evaluate(c.view).Nodes[c.node].KillCosts; (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// directoryOnly strips v down to the directory.
func directoryOnly(v View) View {
	v.Directory.Companies = v.Directory.Companies[:1]
	return v
}

// HEALTH5 and its converse: losing a node with KillCosts makes a company unavailable.
func TestKillCostsAreTrue(t *testing.T) {
	slow.Skip(t)
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(2, 7).Draw(t, "nodes")
		one := rapid.IntRange(0, n-1)
		dead := rapid.SliceOfNDistinct(one, 0, n-1, rapid.ID[int]).Draw(t, "dead")
		var faults []string
		if cut := one.Draw(t, "cut"); rapid.Bool().Draw(t, "partition") {
			var rest []string
			for i := range n {
				if i != cut {
					rest = append(rest, message.NodeID(i).String())
				}
			}
			faults = append(faults, "partition "+message.NodeID(cut).String()+"|"+strings.Join(rest, ","))
		}
		view := func(dead []int) View { return faulty(without(healthyView(n), "dead", dead...), faults...) }
		able := func(dead []int) (all []message.CompanyID) {
			for _, c := range Evaluate(view(dead)).Companies {
				if c.canElect(message.NoNode, CutBy(view(nil).Faults, n), nil) {
					all = append(all, c.ID)
				}
			}
			return all
		}
		before := able(dead)
		for _, x := range Evaluate(view(dead)).Nodes {
			if slices.Contains(dead, int(x.ID)) {
				continue
			}
			lost := len(able(append(slices.Clone(dead), int(x.ID)))) < len(before)
			if lost != (x.KillCosts != "") {
				t.Fatalf("%v dead, %v: the death of node %s costs %q, and companies are lost: %v", dead, faults, x.ID, x.KillCosts, lost)
			}
		}
	})
}

func TestCutCosts(t *testing.T) {
	five := healthyView(5)
	for fault, want := range map[string]bool{
		"partition 0,1,2,3|4":         false,
		"partition 0|1|2|3|4":         true,
		"partition 0|1":               false, // each still reaches the third
		"slow 0 1 5s":                 false,
		"partition 0|1,2,3,4 --for 5": false, // the launcher will refuse it
	} {
		if got := Evaluate(five).CutCosts(fault); (got != "") != want {
			t.Errorf("%s: %q", fault, got)
		}
	}
	if got := Evaluate(without(healthyView(3), "dead", 2)).CutCosts("drop 0 1 100%"); !strings.Contains(got, "until the fault is healed") {
		t.Errorf("the last link of two: %q", got)
	}
}
