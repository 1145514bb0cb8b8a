package ring

import (
	"slices"
	"strings"
	"testing"

	"dmalloc/message"
)

func TestRemovalChecksAndProgress(t *testing.T) {
	d := Plan(message.Settings{Nodes: 3, Replicas: 3, Companies: 1, Memory: 1 << 20, RegisterReplicas: 3}, make([]string, 3))
	only := func(id message.NodeID) func(message.NodeID) bool {
		return func(n message.NodeID) bool { return n == id }
	}
	refused := func(id, running message.NodeID, want string) {
		t.Helper()
		if _, err := CheckRemoval(d, id, only(running), nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("node %s: got %v, want %q", id, err, want)
		}
	}
	refused(3, 0, "does not exist")
	refused(0, 0, "last running node")
	refused(2, 0, "company 0 has no majority")
	if _, err := CheckRemoval(d, 2, func(n message.NodeID) bool { return n != 2 }, nil); err != nil {
		t.Errorf("a node that is down: %v", err)
	}

	d.Nodes[1].Gone = true
	refused(1, 0, "node 1 has already left")
	d.Nodes[1].Address = "dmalloc-4:7000"
	refused(1, 0, "node 1 at dmalloc-4:7000 has already left")
	d.Nodes[1].Gone = false

	d.Nodes[2].Leaving = true
	refused(0, 2, "last running node") // a leaving node takes over nothing
	if r := Removal(d, 2); r.Done || r.Left != 2 || r.Text != "node 2 still owns 2 companies: 0,1" || !strings.HasPrefix(r.Note, "only 2 nodes remain") {
		t.Errorf("%+v", r)
	}
	for i := range d.Companies {
		d.Companies[i].Owners = []message.Owner{{Node: 0, Replica: 1}}
	}
	if r := Removal(d, 2); !HasReplica(d, 2) || r.Text != "moving the registers off node 2" {
		t.Errorf("%+v", r)
	}
	d.Registers.Members = d.Registers.Members[:1]
	d.Nodes[1].Gone, d.Nodes[2].Gone = true, true
	if r := Removal(d, 2); HasReplica(d, 2) || !r.Done {
		t.Errorf("%+v", r)
	}
	refused(2, 0, "already left")
	refused(0, 0, "last remaining node")
}

// The prediction ends for every size of cluster, moves all replicas off the node, and assigns no node more than its memory.
func TestWithout(t *testing.T) {
	for nodes := 2; nodes <= 12; nodes++ {
		for replicas := 1; replicas <= 5; replicas++ {
			d := Plan(message.Settings{Nodes: nodes, Replicas: replicas, Memory: 64 << 20}, nil)
			next, assigned := without(d, 1), map[message.NodeID]uint64{}
			for _, c := range next.Companies[1:] {
				if len(c.Owners) != min(replicas, nodes-1) || slices.Contains(c.OwnerNodes(), 1) {
					t.Fatalf("%d nodes, %d replicas: the owners are %v", nodes, replicas, c.Owners)
				}
				for _, o := range c.Owners {
					if assigned[o.Node] += c.Capacity; assigned[o.Node] > 64<<20 {
						t.Fatalf("%d nodes, %d replicas: node %s has too much", nodes, replicas, o.Node)
					}
				}
			}
			if d.Nodes[1].Leaving {
				t.Fatal("the original directory was changed")
			}
		}
	}
}
