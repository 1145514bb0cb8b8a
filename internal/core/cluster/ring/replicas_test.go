package ring

import (
	"fmt"
	"hash/crc32"
	"testing"

	"dmalloc/message"
)

func TestRegistersSpreadOverHosts(t *testing.T) {
	s := message.Settings{Version: message.LatestFormat, Nodes: 6, Replicas: 3, Memory: 1 << 30}
	for _, hosts := range [][]string{nil, {"a", "b", "c", "d", "e", "f"}} {
		if l := WantedLayout(Plan(s, hosts)); l.Sites != nil {
			t.Errorf("hosts %v do not affect the placement, but the layout is %v", hosts, l)
		}
	}
	d := Plan(s, []string{"a", "a", "b", "b", "c", "c"})
	if c := NextWith(d, Liveness{Away: func(n message.NodeID) bool { return n == 0 || n == 2 }}); c.Op == message.REGLAYOUT {
		t.Error("the registers move to replicas that have no quorum")
	}
	l, sum := Next(d, nil).Layout, crc32.NewIEEE()
	for shard := range Shards {
		g := nodesOf(Replicas(shard, d.Registers.Members, l))
		if len(g) != 3 || g[0]/2 == g[1]/2 || g[0]/2 == g[2]/2 || g[1]/2 == g[2]/2 {
			t.Fatalf("shard %d is on nodes %v", shard, g)
		}
		fmt.Fprint(sum, g)
	}
	if got := sum.Sum32(); got != 0xaa9fa9a {
		t.Errorf("the placement of stored registers has changed: checksum %#x", got)
	}
}

func TestEveryNumberOfReplicasIsReached(t *testing.T) {
	d := Plan(message.Settings{Version: message.LatestFormat, Nodes: 9, Replicas: 3, Memory: 1 << 30}, []string{"a", "a", "a", "b", "b", "b", "c", "c", "c"})
	for _, d.Replicas = range []int{5, 9, 3, 7, 1, 3} {
		for _, c := range settle(d).Companies {
			want := d.Replicas
			if c.ID == 0 {
				want = max(want, DirectoryOwners)
			}
			if len(c.Owners) != want || want > 1 && exposure(d, c.OwnerNodes()) > 0 {
				t.Errorf("with %d replicas, company %s is on nodes %v", d.Replicas, c.ID, c.OwnerNodes())
			}
		}
	}
}

func TestCheckReplicas(t *testing.T) {
	d := Plan(message.Settings{Version: message.LatestFormat, Nodes: 5, Replicas: 3, Memory: 30 << 20}, nil)
	full := Usage{1: 9 << 20, 2: 9 << 20, 3: 9 << 20, 4: 9 << 20, 5: 9 << 20}
	for _, c := range []struct {
		n, running int
		used       Usage
		want       message.Code
		needs      bool
	}{
		{5, 5, nil, message.Done, false},
		{0, 5, nil, message.InvalidArgument, false},
		{5, 4, nil, message.InvalidArgument, false},
		{5, 5, Usage{1: 9 << 20}, message.Done, true},
		{5, 5, full, message.OutOfMemory, false},
		{2, 5, full, message.Done, false},
		{2, 4, nil, message.InvalidArgument, false},
	} {
		needs, err := CheckReplicas(d, c.n, func(n message.NodeID) bool { return int(n) < c.running }, c.used)
		if message.CodeOf(err) != c.want || (needs != nil) != c.needs {
			t.Errorf("%+v: needs %v, %v", c, needs, err)
		}
	}
}

func TestEveryKindOfRegisterIsSpread(t *testing.T) {
	for _, s := range []message.Settings{{}, {Signed: true, RegisterReplicas: 4}, {Acks: "all"}} {
		for format := message.OldestFormat; format <= message.LatestFormat; format++ {
			s.Version, s.Nodes, s.Replicas, s.Memory = format, 6, 3, 1<<30
			d := Plan(s, []string{"a", "a", "b", "b", "c", "c"})
			d.Raised = message.PreviousFormat
			if d.Registers.Sites != nil {
				t.Errorf("%+v: the first directory has sites, unlike the one that its release has computed", s)
			}
			if l := WantedLayout(d); len(l.Sites) != s.Nodes {
				t.Errorf("%+v: the wanted layout is %v, want one with the site of every node", s, l)
			}
		}
	}
}

// Existing clusters replay their directory's log on top of these owners.
func TestFirstDirectoryDependsOnTheFormatAtCreation(t *testing.T) {
	hosts := []string{"a", "a", "a", "b", "c"}
	for format := message.OldestFormat; format <= message.LatestFormat; format++ {
		want := "[[0 1 3 4 2] [0 1 3] [1 3 4] [3 4 2] [4 2 0] [2 0 1]]"
		if format >= 8 {
			want = "[[0 3 4] [0 3 4] [1 3 4] [3 2 4] [4 0 3] [2 3 4]]"
		}
		var owners [][]message.NodeID
		for _, c := range Plan(message.Settings{Version: format, Nodes: 5, Replicas: 3, Memory: 1 << 30}, hosts).Companies {
			owners = append(owners, c.OwnerNodes())
		}
		if got := fmt.Sprint(owners); got != want {
			t.Errorf("created in format %d: the owners are %s, want %s", format, got, want)
		}
	}
}
