package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// filledView returns the view of a healthy cluster whose nodes are divided among some zones, and whose companies are filled to a
// percentage of their capacities.
func filledView(nodes, zones int, percent uint64) View {
	s := message.Settings{Version: message.LatestFormat, Nodes: nodes, Replicas: 3, Companies: min(nodes, message.MaxCompany), Memory: 300 << 20}
	hosts := make([]string, nodes)
	for i := 0; zones > 0 && i < nodes; i++ {
		s.Zones = append(s.Zones, string(rune('a'+i*zones/nodes)))
		hosts[i] = fmt.Sprint("host", i)
	}

	v := View{Directory: ring.Plan(s, hosts), Statuses: map[message.NodeID]message.NodeStatus{}, Processes: map[message.NodeID]string{}}
	v.Directory.Registers.Sites = ring.WantedLayout(v.Directory).Sites
	for _, n := range v.Directory.Nodes {
		v.Statuses[n.ID] = message.NodeStatus{ID: n.ID, CaughtUp: true}
	}
	for _, c := range v.Directory.Companies {
		used := c.Capacity * percent / 100
		for _, o := range c.Owners {
			r := message.ReplicaStatus{Company: c.ID, Replica: o.Replica, Leader: &c.Owners[0].Node, Capacity: c.Capacity, Used: used, Room: c.Capacity - used}
			change(v, int(o.Node), func(s *message.NodeStatus) { s.Replicas = append(s.Replicas, r) })
		}
	}
	return v
}

func TestWarningBeforeALossThatCannotBeRepaired(t *testing.T) {
	never := filledView(6, 3, 80)
	never.Directory.Settings.ReplaceAfter = -1
	for name, c := range map[string]struct {
		view View
		want string // the start of the only warning
	}{
		"a zone fits":                      {filledView(6, 3, 53), ""},
		"a zone does not fit":              {filledView(6, 3, 66), "if zone a fails, its replicas will not all fit on the other nodes"},
		"a node fits":                      {filledView(5, 0, 66), ""},
		"a node does not fit":              {filledView(5, 0, 70), "if node 0 fails, its replicas will not all fit on the other nodes"},
		"no node is left to take replicas": {filledView(3, 3, 80), ""},
		"nodes are never replaced":         {never, ""},
	} {
		r := Evaluate(c.view)
		warnings := strings.Join(r.Warnings, "\n")
		if r.State != Healthy || len(r.Warnings) != min(1, len(c.want)) || !strings.HasPrefix(warnings, c.want) {
			t.Errorf("%s: %q with the warnings %q, want healthy with %q", name, r.Verdict, warnings, c.want)
		}
	}
}

func TestStatusExplainsARepairThatDoesNotFit(t *testing.T) {
	r := Evaluate(without(filledView(6, 3, 80), "dead", 4, 5))
	if want := "companies 1,2,3,4,5,6 have no space for a new replica"; r.State != Degraded || !strings.Contains(r.Verdict, want) {
		t.Errorf("the verdict is %q, want degraded with %q", r.Verdict, want)
	}
	if want := "bring back nodes 4,5, add a node or delete data"; len(r.Warnings) != 1 || !strings.HasSuffix(r.Warnings[0], want) {
		t.Errorf("the warnings are %q, want one that ends with %q", r.Warnings, want)
	}
}

func TestCompanyWithoutSpaceForAnOwnerIsDegraded(t *testing.T) {
	v := filledView(4, 0, 80)
	v.Directory.Nodes[3].Memory = 1 << 20
	for i := range v.Directory.Companies[1:] {
		c := &v.Directory.Companies[i+1]
		c.Owners = slices.DeleteFunc(c.Owners, func(o message.Owner) bool { return o.Node == 3 })
	}
	r := Evaluate(without(v, "dead"))
	if r.State != Degraded || !strings.Contains(r.Verdict, "under-replicated") || !strings.Contains(r.Verdict, "no space") {
		t.Errorf("the verdict is %q, want under-replicated companies that have no space", r.Verdict)
	}
}

func TestRemovalThatNoLongerFitsSaysSo(t *testing.T) {
	v := filledView(4, 0, 80)
	v.Directory.Nodes[3].Leaving = true
	if err := CheckRemoval(Evaluate(v), 3); message.CodeOf(err) != message.OutOfMemory {
		t.Errorf("CheckRemoval = %v, want OutOfMemory", err)
	}
}

// The predictions are part of every status request.
func BenchmarkReplacements(b *testing.B) {
	for _, nodes := range []int{6, 63, 999} {
		for _, percent := range []uint64{10, 60, 85} {
			views := map[string]View{"up": filledView(nodes, 3, percent), "zone down": filledView(nodes, 3, percent)}
			for n := range nodes / 3 {
				without(views["zone down"], "dead", n)
			}
			for _, state := range []string{"up", "zone down"} {
				b.Run(fmt.Sprintf("%d nodes, %d%% full, %s", nodes, percent, state), func(b *testing.B) {
					for b.Loop() {
						Evaluate(views[state])
					}
				})
			}
		}
	}
}
