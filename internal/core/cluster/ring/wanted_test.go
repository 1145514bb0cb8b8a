package ring

import (
	"testing"

	"dmalloc/message"
)

// From every initial size, a cluster for learning grows beyond the limit of replicas and shrinks to one node.
func TestLearnKeepsOneCompanyOnEveryNode(t *testing.T) {
	for first := 1; first <= message.MaxReplicas; first++ {
		s := message.Settings{Learn: true, Nodes: first, Replicas: first, RegisterReplicas: message.MaxReplicas, Companies: 1, Memory: 1 << 30}
		b := &fakeDirectory{d: Plan(s, nil)}
		if got := len(b.d.Companies[0].Owners); got != min(first, DirectoryOwners) {
			t.Fatalf("the initial state of released logs has changed: the directory has %d owners on %d nodes", got, first)
		}
		check := func() {
			t.Helper()
			b.settle(t)
			want := min(len(b.d.Present()), message.MaxReplicas)
			for _, c := range b.d.Companies {
				if c.ID > 1 || len(c.Owners) != want || Wanted(b.d, c.ID) != want {
					t.Fatalf("from %d to %d nodes: company %s is on %v", first, len(b.d.Present()), c.ID, c.OwnerNodes())
				}
			}
			if registers, copies := RegisterFactor(b.d), SnapshotNodes(b.d, message.RegisterPart); registers != want || len(copies) != want {
				t.Fatalf("registers have %d replicas and their snapshots are on %v, want %d of each", registers, copies, want)
			}
		}
		check()
		for len(b.d.Nodes) < message.MaxReplicas+2 {
			b.add("")
			check()
		}
		for id := range len(b.d.Nodes) - 1 {
			b.d.Nodes[id].Leaving = true
			check()
		}
	}
}

func TestGrowthWithExplicitSettings(t *testing.T) {
	for learn, companies := range map[bool]int{true: 2, false: 3} {
		b := &fakeDirectory{d: Plan(message.Settings{Learn: learn, Nodes: 5, Replicas: 3, Companies: 2, Memory: 1 << 30}, nil)}
		b.add("")
		b.settle(t)
		if all := b.d.Companies; len(all)-1 != companies || len(all[0].Owners) != DirectoryOwners || len(all[1].Owners) != 3 {
			t.Errorf("learn %t: got %+v, want %d companies with 3 owners", learn, all, companies)
		}
	}
}
