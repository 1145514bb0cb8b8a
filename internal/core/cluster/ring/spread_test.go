package ring

import (
	"fmt"
	"hash/crc32"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/message"
)

// found plans a cluster on hosts such as "a1 a2 b1", whose first letter is their zone. With late, the plan is made without the
// sites, as when nodes get them at a restart.
func found(layout string, replicas int, late bool) *fakeDirectory {
	hosts := strings.Fields(layout)
	s := message.Settings{Version: message.LatestFormat, Nodes: len(hosts), Replicas: replicas, Memory: 1 << 30}
	d := Plan(s, nil)
	for i, host := range hosts {
		s.Zones, d.Nodes[i].Host, d.Nodes[i].Zone = append(s.Zones, host[:1]), host, host[:1]
	}
	if !late {
		d = Plan(s, hosts)
	}
	d.Registers = message.Registers{} // they have their own tests
	return &fakeDirectory{d: d, dead: map[message.NodeID]bool{}}
}

// fatalPrefix returns a zone (length 1) or host (length 2) that some company cannot lose.
func fatalPrefix(d *message.Directory, companies []message.Company, length int) string {
	for _, c := range companies {
		count := map[string]int{}
		for _, o := range c.Owners {
			name := d.Nodes[o.Node].Host[:length]
			if count[name]++; 2*count[name] >= len(c.Owners) {
				return fmt.Sprintf("company %s on %v cannot lose %s", c.ID, c.OwnerNodes(), name)
			}
		}
	}
	return ""
}

// RING5 and RING7, for founders, repairs and joiners.
func TestThreeZonesOrHostsAreEnough(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		host, late := rapid.StringMatching(`[a-d][1-3]`), rapid.Bool().Draw(t, "late")
		b := found(strings.Join(rapid.SliceOfN(host, 3, 12).Draw(t, "hosts"), " "), 3, late)
		check := func() {
			for length := 1; length <= 2; length++ {
				names := map[string]bool{}
				for _, n := range b.d.Nodes {
					names[n.Host[:length]] = true
				}
				if why := fatalPrefix(b.d, b.d.Companies[1:], length); len(names) >= 3 && why != "" {
					t.Fatalf("%s", why)
				}
			}
		}
		if !late {
			check()
		}
		b.settle(t)
		check()
		for _, name := range rapid.SliceOfN(host, 0, 3).Draw(t, "joiners") {
			id := b.add(name)
			b.d.Nodes[id].Zone = name[:1]
			b.settle(t)
			check()
		}
	})
}

func TestEqualZonesKeepTheirCapacity(t *testing.T) {
	for _, layout := range []string{"a1 a2 b1 b2 c1 c2", "a1 b1 c1 c2 b2 a2", "a1 a1 a2 b1 b1 b2 c1 c1 c2", "a1 a2 a3 b1 b2 b3", "a1 a2 b1 b2 c1 c2 d1 d2"} {
		for _, late := range []bool{false, true} {
			b := found(layout, 3, late)
			b.settle(t)
			for n, load := range b.planner().load {
				if load != 3 {
					t.Errorf("%s, late %t: node %s owns %d companies", layout, late, n, load)
				}
			}
		}
	}
}

func TestOneDistantNodeDoesNotTakeEverything(t *testing.T) {
	b := found(strings.Repeat("a1 ", 10)+"b1", 3, true)
	if b.settle(t); b.planner().load[10] > 4 {
		t.Errorf("it owns %d companies, although the cluster still cannot lose zone a", b.planner().load[10])
	}
}

// Two owners in each zone would be less crowded, but zone c has only one host.
func TestMovesMakeNoHostCritical(t *testing.T) {
	b := found("a1 a2 a3 c1", 4, false)
	id := b.add("c1")
	b.d.Nodes[id].Zone = "c"
	b.settle(t)
	if why := fatalPrefix(b.d, b.d.Companies[1:5], 2); why != "" {
		t.Error(why)
	}
}

func TestSeparationNeedsMemory(t *testing.T) {
	for name, c := range map[string]struct {
		used Usage
		want message.Op
	}{
		"unknown":     {nil, message.NONE},
		"empty":       {Usage{}, message.MOVE},
		"one is full": {Usage{1: 340 << 20}, message.NEEDS},
		"all full":    {Usage{1: 340 << 20, 2: 340 << 20, 3: 340 << 20, 4: 340 << 20, 5: 340 << 20, 6: 340 << 20}, message.NONE},
	} {
		d, beliefs := found("a1 a2 b1 b2 c1 c2", 3, true).d, Liveness{Used: func() Usage { return c.used }}
		got := NextWith(d, beliefs)
		if got.Op != c.want {
			t.Errorf("%s: %+v", name, got)
		}
		if SetNeeds(d, got.Needs); got.Op == message.NEEDS && NextWith(d, beliefs).Op != message.MOVE {
			t.Errorf("%s: no move follows", name)
		}
	}
}

// Every start of a node computes the plan again, and replays the directory's log on it.
func TestSpreadPlansNeverChange(t *testing.T) {
	sum := crc32.NewIEEE()
	for _, layout := range []string{"a1 a2 b1 b2 c1 c2", "a1 b1 c1 c2 b2 a2", "a1 a2 a3 a3 b1 c1 d1", "a1 a1 a2 a2 a3 a3", "a1 a2 b1 c1"} {
		for replicas := range 5 {
			for _, c := range found(layout, replicas+1, false).d.Companies {
				fmt.Fprint(sum, c.OwnerNodes())
			}
		}
	}
	if got := sum.Sum32(); got != 0xf8691c71 {
		t.Errorf("the plans have checksum %#x", got)
	}
}

func TestForeignSnapshotPartsAreSpread(t *testing.T) {
	d := found("a1 a2 b1 b2 c1 c2", 3, false).d
	for id := message.CompanyID(7); id < 20; id++ {
		nodes := SnapshotNodes(d, id)
		if why := fatalPrefix(d, []message.Company{company(id, nodes)}, 1); why != "" {
			t.Error(why)
		}
	}
}

func TestDirectoryShrinksOnlyForRunningNodes(t *testing.T) {
	for state, want := range map[string]int{"running": 3, "dead": 5, "never started": 5} {
		b := found("a1 a2 a3 a4 b1", 3, false)
		n := b.d.Node(b.add("c1"))
		n.Zone, b.dead[n.ID] = "c", state == "dead"
		if state == "never started" {
			n.Key, n.Boot = 1, 0
		}
		if b.settle(t); len(b.d.Companies[0].Owners) != want {
			t.Errorf("the node in the third zone is %s, and the directory is on %v", state, b.d.Companies[0].OwnerNodes())
		}
	}
}
