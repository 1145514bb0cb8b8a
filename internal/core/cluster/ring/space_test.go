package ring

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/message"
)

// filled returns the usage of companies that are all filled to the same percentage of their capacities.
func filled(d *message.Directory, percent uint64) Usage {
	used := Usage{}
	for _, c := range d.Companies[1:] {
		used[c.ID] = c.Capacity * percent / 100
	}
	return used
}

func believing(used Usage, dead ...message.NodeID) Liveness {
	isDead := func(n message.NodeID) bool { return slices.Contains(dead, n) }
	return Liveness{Dead: isDead, Down: isDead, Away: isDead, Used: func() Usage { return used }}
}

// runPlanner applies the planner's changes until it has none. It calls check while each one is in progress.
func (b *fakeDirectory) runPlanner(t fatal, beliefs Liveness, check func(Change)) {
	for range 1000 {
		change := NextWith(b.d, beliefs)
		if change.Op == message.NONE {
			return
		}
		b.apply(t, change)
		SetNeeds(b.d, change.Needs)
		check(change)
		b.finishAll()
		SetCapacities(b.d)
	}
	t.Fatalf("RING5: the planner does not stop; its next change is %+v", NextWith(b.d, beliefs))
}

// ownedBy returns the companies, without the directory, that have an owner among some nodes.
func ownedBy(d *message.Directory, nodes ...message.NodeID) (all []message.CompanyID) {
	for _, c := range d.Companies[1:] {
		if slices.ContainsFunc(c.Owners, func(o message.Owner) bool { return slices.Contains(nodes, o.Node) }) {
			all = append(all, c.ID)
		}
	}
	return all
}

func TestDeadZoneIsReplacedAsFarAsTheDataFits(t *testing.T) {
	for _, c := range []struct {
		percent uint64
		left    int
	}{
		{0, 0},
		{53, 0},
		{55, 2}, // it would fit, but leave the companies nearly full
		{66, 2},
		{75, 6}, // four replicas would fill a node exactly
		{100, 6},
	} {
		b := found("a1 a2 b1 b2 c1 c2", 3, false)
		beliefs := believing(filled(b.d, c.percent), 4, 5)
		predicted := Unplaced(b.d, beliefs)
		b.runPlanner(t, beliefs, func(Change) {})
		left := ownedBy(b.d, 4, 5)
		if len(left) != c.left || !slices.Equal(left, predicted) {
			t.Errorf("%d%% full: companies %v keep a dead owner, want %d of them, and as predicted: %v", c.percent, left, c.left, predicted)
		}
	}
}

// RING8, for replacement, balancing, separation and new companies.
func TestAutomaticChangesLeaveSpaceForWrites(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		layout := rapid.SampledFrom([]string{"a1 b1 c1", "a1 a1 a1 a1", "a1 a2 a3 a4 a5", "a1 a2 b1 b2 c1 c2", "a1 a2 a3 b1 b2 c1 d1"})
		b := found(layout.Draw(t, "layout"), rapid.IntRange(3, 5).Draw(t, "replicas"), rapid.Bool().Draw(t, "late"))
		used := Usage{}
		fullest := rapid.Uint64Range(0, 100).Draw(t, "fullest")
		for _, c := range b.d.Companies[1:] {
			used[c.ID] = c.Capacity * (fullest - rapid.Uint64Range(0, fullest).Draw(t, "less")) / 100
		}
		for range rapid.IntRange(0, 2).Draw(t, "joiners") {
			id := b.add("e1")
			b.d.Nodes[id].Memory = rapid.Uint64Range(64, 2048).Draw(t, "MiB") << 20
		}
		dead := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) message.NodeID {
			return message.NodeID(rapid.IntRange(0, len(b.d.Nodes)-1).Draw(t, "node"))
		}), 0, 2).Draw(t, "dead")

		first := b.d.Clone()
		b.runPlanner(t, believing(used, dead...), func(change Change) {
			stored := map[message.NodeID]uint64{}
			for _, c := range first.Companies[1:] {
				now := b.d.Company(c.ID)
				if now.Capacity < c.Capacity && used[c.ID]*100 >= now.Capacity*NearlyFullPercent {
					t.Fatalf("after %+v, company %s uses %d of %d bytes, want a tenth free", change, c.ID, used[c.ID], now.Capacity)
				}
				for _, n := range now.OwnerNodes() {
					stored[n] += used[c.ID]
				}
			}
			for n, bytes := range stored {
				if bytes > b.d.Memory(n) {
					t.Fatalf("after %+v, node %s stores %d bytes, want at most its %d", change, n, bytes, b.d.Memory(n))
				}
			}
		})
	})
}

func TestAdvisedMemoryReplacesEverything(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := found("a1 a2 a3 b1 b2 b3 c1 c2 c3", 3, false)
		used := Usage{}
		for _, c := range b.d.Companies[1:] {
			used[c.ID] = c.Capacity * (100 - rapid.Uint64Range(0, 100).Draw(t, "free")) / 100
		}
		dead := []message.NodeID{6, 7, 8}[:rapid.IntRange(1, 3).Draw(t, "dead")]
		beliefs := believing(used, dead...)

		memory := MemoryToReplace(b.d, beliefs)
		for i := range b.d.Nodes {
			b.d.Nodes[i].Memory = max(memory, b.d.Settings.Memory)
		}
		SetCapacities(b.d)
		b.runPlanner(t, beliefs, func(Change) {})
		if left := ownedBy(b.d, dead...); len(left) > 0 {
			t.Fatalf("with the advised memory of %d bytes, companies %v keep a dead owner, want none", memory, left)
		}
	})
}

func TestFullNodeIsReplacedByAnEqualOne(t *testing.T) {
	b := found("a1 b1 c1", 3, false)
	used := filled(b.d, 105) // with the reserve
	b.add("c2")
	b.runPlanner(t, believing(used, 2), func(Change) {})
	if left := ownedBy(b.d, 2); len(left) > 0 {
		t.Errorf("companies %v keep the dead owner, want none", left)
	}
}

func TestRepairAvoidsANearlyFullDisk(t *testing.T) {
	b := found("a1 b1 c1", 3, false)
	spare := b.add("c2")
	b.d.Nodes[spare].DiskFull = true
	beliefs := believing(Usage{}, 2)
	if got := Unplaced(b.d, beliefs); len(got) != 3 {
		t.Errorf("Unplaced = %v, want all three companies", got)
	}
	b.runPlanner(t, beliefs, func(Change) {})
	if moved := ownedBy(b.d, spare); slices.Contains(moved, 1) {
		t.Errorf("companies %v are on the node with the full disk, want none that had data", moved)
	}
}

func TestRemovalMayUseAllTheSpaceButNoMore(t *testing.T) {
	for percent, left := range map[uint64]int{74: 0, 80: 3} {
		b := found("a1 a2 a3 a4", 3, false)
		beliefs := believing(filled(b.d, percent))
		b.d.Nodes[3].Leaving = true // the data has grown since the removal was checked
		b.runPlanner(t, beliefs, func(Change) {})
		if got := ownedBy(b.d, 3); len(got) != left {
			t.Errorf("%d%% full: the leaving node keeps companies %v, want %d of them", percent, got, left)
		}
	}
}

func TestRemovalIsRefusedIfOnlyADeadNodeHasSpace(t *testing.T) {
	b := found("a1 a2 a3 a4 a5", 3, false)
	used := filled(b.d, 90)
	spare := b.add("a6")
	_, err := CheckRemoval(b.d, 0, func(n message.NodeID) bool { return n != spare }, used)
	if message.CodeOf(err) != message.OutOfMemory {
		t.Errorf("CheckRemoval = %v, want OutOfMemory", err)
	}
	_, err = CheckRemoval(b.d, 0, func(message.NodeID) bool { return true }, used)
	if err != nil {
		t.Errorf("with all nodes running, CheckRemoval = %v, want nil", err)
	}
}

func TestScatteredAllocationsOccupyTheirPages(t *testing.T) {
	r := message.ReplicaStatus{Capacity: 1 << 20, Used: 256 * 16, Room: 4080}
	if got, want := Occupied(r), uint64(1<<20-4080); got != want {
		t.Errorf("Occupied(%+v) = %d, want %d", r, got, want)
	}
}
