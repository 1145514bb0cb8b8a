package dotgen

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"dmalloc/block"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/heapmap"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// cluster is a state of so many nodes, with as many companies of three owners each, of which some are not alive.
func cluster(nodes int, broken map[int]string) picture.State {
	s := picture.State{State: health.Healthy, Mesh: true}
	for i := range nodes {
		n := picture.Node{ID: message.NodeID(i), State: "alive", Host: "localhost", Address: "127.0.0.1:" + strconv.Itoa(7000+i)}
		if state := broken[i]; state != "" {
			n.State = state
		}
		s.Nodes = append(s.Nodes, n)
	}
	for id := range min(nodes, message.MaxCompany) + 1 {
		c := picture.Company{ID: message.CompanyID(id), State: health.Healthy, Term: uint64(2 + id%3), Capacity: 1 << 30}
		if id > 0 {
			c.Base = c.ID.Base()
		}
		gone := 0
		for k := range min(3, nodes) {
			n := (max(id-1, 0) + k) % nodes
			o := picture.Owner{Node: message.NodeID(n), Mark: picture.Owns}
			if broken[n] != "" && broken[n] != "alive" {
				o.Mark = picture.Away
				gone++
			} else if c.Leader == nil {
				o.Mark, c.Leader = picture.Leads, &o.Node
				s.Nodes[n].Leads = append(s.Nodes[n].Leads, c.ID)
			}
			c.Owners = append(c.Owners, o)
		}
		if gone > 0 {
			c.State, c.Why = health.Degraded, fmt.Sprintf("%d of 3 owners missing", gone)
			if s.State == health.Healthy {
				s.State, s.Verdict = health.Degraded, "degraded: some companies lack an owner"
			}
		}
		if 2*gone > len(c.Owners) {
			c.State, c.Leader, c.Why = health.Unavailable, nil, "no majority of its owners answers"
			s.State, s.Verdict = health.Unavailable, "unavailable: company "+c.ID.String()+" has no majority"
			for i := range c.Owners {
				if c.Owners[i].Mark == picture.Leads {
					c.Owners[i].Mark = picture.Owns
				}
			}
		}
		s.Companies = append(s.Companies, c)
	}
	return s
}

// filled gives the companies so many allocations of all sizes.
func filled(s *picture.State, allocations int) map[message.CompanyID]CompanyMap {
	random := rand.New(rand.NewPCG(1, 2))
	var all []message.Allocation
	taken := map[message.CompanyID]message.Addr{}
	for range allocations {
		c := &s.Companies[1+random.IntN(len(s.Companies)-1)]
		size := []uint64{16, 100, 100, 512, 4096, 10000, 65536, 300000, 2000000}[random.IntN(9)]
		c.Used += size
		c.Allocations++
		if c.State != health.Unavailable {
			all = append(all, message.Allocation{Address: c.ID.Base() + 4096 + taken[c.ID], Size: size, State: message.Allocated})
			taken[c.ID] += message.Addr(block.Footprint(size))
		}
	}
	maps := mapsOf(all)
	for _, c := range s.Companies[1:] {
		if c.Allocations == 0 && c.State != health.Unavailable {
			maps[c.ID] = CompanyMap{Map: &heapmap.Map{LargestFree: c.Capacity}}
		}
	}
	return maps
}

// screens are pictures of clusters and heaps of all sizes.
func screens() map[string]string {
	out := map[string]string{}
	for _, nodes := range []int{1, 5, 20, 64} {
		broken := map[int]string{}
		if nodes > 1 {
			broken[3] = "dead"
		}
		if nodes > 5 {
			broken[9], broken[15], broken[16] = "dead", "paused", "silent"
		}
		for _, allocations := range []int{0, 5, 30, 31, 60, 2000, 100_000} {
			s := cluster(nodes, broken)
			rows := filled(&s, allocations)
			out[fmt.Sprintf("heap-%d-%d", nodes, allocations)] = DrawHeap(Heap{State: s, Maps: rows, Names: []message.Name{{Name: "config", Address: message.HeapBase + 4096}}})
		}
		for _, blocks := range []int{30, 300, 3000} {
			out[fmt.Sprintf("heap-%d-%d-holes", nodes, blocks)] = DrawHeap(afterFrees(nodes, blocks, broken))
		}
		s := cluster(nodes, broken)
		if nodes > 1 {
			s.Links = []picture.Link{{A: 0, B: 1, Cut: true}, {A: 1, B: 4, SlowUS: 50_000}, {A: 2, B: 4, Loss: 0.1}}
		}
		out[fmt.Sprintf("cluster-%d", nodes)] = DrawCluster(s)
		out[fmt.Sprintf("elections-%d", nodes)] = DrawElections(Elections{State: s, Tenures: reigns(&s)})
	}
	for _, nodes := range []int{3, 20, maxDrawn} {
		s := cluster(nodes, nil)
		for a := range message.NodeID(nodes / 3) {
			for b := nodes / 3; b < nodes; b++ {
				s.Links = append(s.Links, picture.Link{A: a, B: message.NodeID(b), Cut: true})
			}
		}
		out[fmt.Sprintf("partition-%d", nodes)] = DrawCluster(s)
		s.Mesh, s.Links = false, nil
		for i := 1; i < nodes; i++ {
			s.Links = append(s.Links, picture.Link{A: message.NodeID(i - 1), B: message.NodeID(i), SlowUS: int64(i % 2 * 20_000)})
		}
		out[fmt.Sprintf("line-%d", nodes)] = DrawCluster(s)
	}
	return out
}

// reigns are elections in which two nodes were killed.
func reigns(s *picture.State) (all []message.Tenure) {
	const start = 1_766_000_000_000
	for i, c := range s.Companies {
		t := message.Tenure{Company: c.ID, Term: 2, Leader: message.NodeID(max(i-1, 0) % len(s.Nodes)), FromMS: start + int64(i*13)}
		for k, death := range []int64{start + 30_000, start + 95_000} {
			if victim := message.NodeID(3 + 6*k); t.Leader == victim && int(victim) < len(s.Nodes) {
				t.ToMS = death
				all = append(all, t)
				t = message.Tenure{Company: c.ID, Term: t.Term + 1, Leader: (victim + 1) % message.NodeID(len(s.Nodes)), FromMS: death + 310 + int64(i), GapMS: 310 + int64(i)}
			}
		}
		all = append(all, t)
	}
	s.Events = []picture.Event{{ID: 1, AtMS: start + 30_000, Kind: "node", Text: "node 3 killed"}, {ID: 2, AtMS: start + 95_000, Kind: "node", Text: "node 9 killed"}, {ID: 3, AtMS: start + 99_000, Kind: "node", Text: "node 3 revived"}}
	return all
}

// DOTGEN3: however large a cluster and its heap are, the picture fits on a screen, and graphviz takes it. With
// DMALLOC_LOOK=DIR the pictures are written there, to be looked at.
func TestPicturesFitOnAScreen(t *testing.T) {
	slow.Thorough(t)
	look := os.Getenv("DMALLOC_LOOK")
	box := regexp.MustCompile(`(?m)^graph \S+ (\S+) (\S+)$`)
	for name, text := range screens() {
		t.Run(name, func(t *testing.T) {
			if look != "" {
				if err := os.WriteFile(filepath.Join(look, name+".dot"), []byte(text), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			size := box.FindStringSubmatch(render(t, text, "plain"))
			if size == nil {
				t.Fatal("no size")
			}
			x, _ := strconv.ParseFloat(size[1], 64)
			y, _ := strconv.ParseFloat(size[2], 64)
			if x*72 > 2300 || y*72 > 1600 {
				t.Errorf("%.0f x %.0f points", x*72, y*72)
			}
		})
	}
}
