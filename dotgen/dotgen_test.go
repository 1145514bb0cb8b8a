package dotgen

import (
	"flag"
	"fmt"
	"html"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/block"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/heapmap"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

var rewrite = flag.Bool("rewrite", false, "write the pictures into testdata")

const nasty = "a\"b\\c{d}|<e>\n\x1b[31m&lt;\\N\xff\u202e]]><B>"

// odd is a cluster with a bit of everything.
func odd() picture.State {
	leader := message.NodeID(1)
	return picture.State{
		State: health.Unavailable, Verdict: "unavailable: company 2 has no leader; revive 2", Mesh: false,
		Nodes: []picture.Node{
			{ID: 0, State: "alive", Host: "localhost", Address: "127.0.0.1:7000"},
			{ID: 1, State: "alive", Host: nasty, Address: "127.0.0.1:7001", Leads: []message.CompanyID{1, 0}},
			{ID: 2, State: "dead"}, {ID: 3, State: "paused"}, {ID: 4},
		},
		Companies: []picture.Company{
			{ID: 0, State: health.Degraded, Owners: []picture.Owner{{Node: 0, Mark: picture.Owns}, {Node: 1, Mark: picture.Leads}, {Node: 2, Mark: picture.Away}}, Leader: &leader, Term: 1<<message.TermBits + 3},
			{ID: 1, State: health.Degraded, Owners: []picture.Owner{{Node: 1, Mark: picture.Leads}, {Node: 2, Mark: picture.Away}, {Node: 7, Mark: picture.Joins}}, Leader: &leader, Term: 4, Used: 100, Capacity: 64 << 20},
			{ID: 2, State: health.Unavailable, Why: "there is no leader", Owners: []picture.Owner{{Node: 2, Mark: picture.Away}, {Node: 3, Mark: picture.Away}, {Node: 4, Mark: picture.Asks}}, Term: 9, Capacity: 64 << 20, Allocations: 2},
			{ID: 3, State: health.Healthy, Owners: []picture.Owner{{Node: 0, Mark: picture.Cut}, {Node: 1, Mark: picture.Leads}, {Node: 4, Mark: picture.Behind}}, Leader: &leader, Term: 2, Capacity: 64 << 20},
		},
		Links:  []picture.Link{{A: 0, B: 1}, {A: 1, B: 2, SlowUS: 20_000}, {A: 2, B: 3, SlowUS: 1500, Loss: 0.25}, {A: 3, B: 4, Cut: true}},
		Faults: []health.Fault{{ID: 1, Kind: "partition", Fault: "partition 3|4"}},
		Events: []picture.Event{{ID: 1, AtMS: 1_700_000_004_000, Kind: "node", Text: "node 0 killed"}, {ID: 2, AtMS: 1_700_000_004_250, Kind: "leader", Text: "company 1: node 2 leads"}, {ID: 3, AtMS: 1_700_000_009_000, Kind: "fault", Text: nasty}},
	}
}

// some are allocations: an ordinary one, one over three companies, and one that is being freed.
func some() []message.Allocation {
	one := message.Addr(message.HeapBase + 4096)
	two := message.CompanyID(2).Base() + 4096
	return []message.Allocation{
		{Address: one, Size: 100, State: message.Allocated, Blocks: []message.Block{{Address: one, Size: 100, Company: 1, Nodes: []message.NodeID{2, 0, 1}}}},
		{Address: two, Size: 3 << 20, State: message.Allocated, Blocks: []message.Block{
			{Address: two, Size: 1 << 20, Company: 2, Behind: two, Nodes: []message.NodeID{1, 2, 3}},
			{Address: two + 1<<20, Size: 1 << 20, Company: 1, Behind: one + 4096, Nodes: []message.NodeID{0, 1, 2}},
			{Address: two + 2<<20, Size: 1 << 20, Company: 3, Behind: message.CompanyID(3).Base() + 4096, Nodes: []message.NodeID{2, 3, 4}}}},
		{Address: two + 4<<20, Size: 16, State: message.Freeing},
	}
}

// mapsOf gives each company its blocks, and the holes between them.
func mapsOf(all []message.Allocation) map[message.CompanyID]CompanyMap {
	blocks := map[message.CompanyID][]heapmap.Range{}
	for _, a := range all {
		r := heapmap.Range{Address: a.Address, Length: block.Footprint(a.Size), State: a.State, Head: []byte(nasty[:8]), Contents: heapmap.Contents{Blocks: 1, BlockBytes: a.Size}}
		if len(a.Blocks) > 1 {
			r.Home, r.Parts, r.BlockBytes = a.Address, a.Blocks, a.Blocks[0].Size
			for _, b := range a.Blocks[1:] {
				blocks[b.Company] = append(blocks[b.Company], heapmap.Range{Address: b.Behind, Length: b.Size, State: message.Part, Home: a.Address,
					Contents: heapmap.Contents{Blocks: 1, BlockBytes: b.Size}})
			}
		}
		c, _ := a.Address.Company()
		blocks[c] = append(blocks[c], r)
	}
	maps := map[message.CompanyID]CompanyMap{}
	for c, ranges := range blocks {
		m, b, end := &heapmap.Map{LargestFree: 60 << 20}, heapmap.NewBuilder(heapmap.MaxRanges), c.Base()+message.PageSize
		for _, r := range ranges {
			if gap := uint64(r.Address - end); r.Address > end {
				b.Add(heapmap.Range{Address: end, Length: gap, Contents: heapmap.Contents{Holes: 1, HoleBytes: gap}})
			}
			if r.State != message.Part {
				m.Allocations++
			}
			b.Add(r)
			end = r.End()
		}
		m.Ranges = b.Ranges()
		maps[c] = CompanyMap{Map: m}
	}
	return maps
}

// pictures are the golden ones.
func pictures() map[string]string {
	names := []message.Name{{Name: "config", Address: message.HeapBase + 4096}}
	many := some()
	for i := range 40 {
		a := message.CompanyID(3).Base() + 4096 + 1<<20 + message.Addr(i*16)
		many = append(many, message.Allocation{Address: a, Size: 16, State: message.Allocated})
	}
	large := odd()
	for id := 5; id <= maxDrawn; id++ {
		large.Nodes = append(large.Nodes, picture.Node{ID: message.NodeID(id), State: "silent"})
	}
	elections := []message.Tenure{
		{Company: 1, Term: 2, Leader: 0, FromMS: 1_700_000_000_150, ToMS: 1_700_000_004_000, GapMS: 150},
		{Company: 1, Term: 4, Leader: 2, FromMS: 1_700_000_004_250, ToMS: 1_700_000_009_000, GapMS: 250},
		{Company: 1, Term: 5, Leader: 1, FromMS: 1_700_000_009_000},
		{Company: 2, Term: 9, Leader: 2, FromMS: 1_700_000_000_100},
		{Company: 0, Term: 1, Leader: 3, FromMS: 1_700_000_000_020, ToMS: 1_700_000_005_000},
	}
	return map[string]string{
		"allocations":       DrawHeap(Heap{State: odd(), Maps: mapsOf(some()), Names: names}),
		"allocations_alone": DrawHeap(Heap{Maps: mapsOf(some())}),
		"allocations_empty": DrawHeap(Heap{}),
		"allocations_lines": DrawHeap(Heap{State: odd(), Maps: mapsOf(many), Names: names}),
		"cluster":           DrawCluster(odd()),
		"cluster_table":     DrawCluster(large),
		"cluster_empty":     DrawCluster(picture.State{}),
		"elections":         DrawElections(Elections{State: odd(), Tenures: elections}),
		"elections_cut":     DrawElections(Elections{Tenures: elections, Limit: 1}),
		"elections_empty":   DrawElections(Elections{}),
	}
}

// Every link is an edge, up to a size at which the links are rows of the table. Ownership is never drawn as arrows, which cross.
func TestClusterHasAnEdgeForEachLink(t *testing.T) {
	network := func(nodes int, steps ...int) picture.State {
		s := cluster(nodes, nil)
		s.Mesh, s.Links = len(steps) == 0, nil
		for i := range nodes {
			for _, step := range steps {
				s.Links = append(s.Links, picture.Link{A: message.NodeID(i), B: message.NodeID((i + step) % nodes)})
			}
		}
		return s
	}
	for name, c := range map[string]struct {
		state picture.State
		edges int
		rows  bool // the links are rows of the table
	}{
		"mesh of 3": {network(3), 3, false}, "mesh of 5": {network(5), 10, false}, "mesh of 20": {network(20), 190, false},
		"ring of 5": {network(5, 1), 5, false}, "ring of 20": {network(20, 1), 20, false},
		"dense": {network(20, 1, 2), 40, false}, "disconnected": {network(6, 2), 6, false}, "large": {network(40, 1), 0, true},
	} {
		text := DrawCluster(c.state)
		if edges, rows := strings.Count(text, "->"), strings.Contains(text, "links of node 0"); edges != c.edges || rows != c.rows {
			t.Errorf("%s: %d edges and rows %v, want %d and %v", name, edges, rows, c.edges, c.rows)
		}
	}
}

// A fault is drawn on its link, and a one-way partition has a direction.
func TestFaultsAreOnEdges(t *testing.T) {
	s := cluster(5, nil)
	s.Links = []picture.Link{{A: 0, B: 1, Cut: true}, {A: 0, B: 2, Cut: true}, {A: 1, B: 4, SlowUS: 50_000, Loss: 0.1}}
	s.Faults = []health.Fault{{ID: 1, Fault: "partition 0|1"}, {ID: 2, Fault: "partition 2>0"}}
	text := DrawCluster(s)
	for edge, label := range map[string]string{"n0 -> n1": "cut", "n2 -> n0": "cut 2→0", "n1 -> n4": "50 ms<BR/>10% loss"} {
		_, attributes, _ := strings.Cut(text, edge+" [")
		if attributes, _, _ = strings.Cut(attributes, "\n"); !strings.Contains(attributes, ">"+label+"<") {
			t.Errorf("%s lacks the label %q: %s", edge, label, attributes)
		}
	}
}

// Scripts find the parts of a picture by their ids, also in a table.
func TestIDs(t *testing.T) {
	all := pictures()
	for name, ids := range map[string][]string{
		"allocations":       {"company_1", "company_2", "company_3", "block_0x500000001000", "block_0x501000001000", "block_0x501000101000"},
		"allocations_lines": {"company_1", "company_2", "company_3", "block_0x500000001000", "block_0x501000001000"},
		"cluster":           {"node_0", "node_4", "company_0", "company_3", "network_node_0", "network_node_4"},
		"cluster_table":     {"node_0", "node_5", "company_0", "company_3"},
		"elections":         {"company_1", "company_1_term_4"},
	} {
		for _, id := range ids {
			if n := strings.Count(all[name], `id="`+id+`"`); n != 1 {
				t.Errorf("%s has %s %d times", name, id, n)
			}
		}
	}
}

// Every picture states problems in words.
func TestTroubleIsNamed(t *testing.T) {
	all := pictures()
	for name, words := range map[string][]string{
		"allocations":       {"nodes 1★, 2 (dead)", "company 1: degraded", "4 (candidate)", "company 2: unavailable", "revive 2", "named config"},
		"allocations_lines": {"nodes 1★, 2 (dead)", "company 1: degraded", "company 2: unavailable", "1 dead", "revive 2", "config", "part 2/3"},
		"cluster":           {"node 2 dead", "node 3 paused", "cut off", "candidate", "25% loss", "20 ms", "revive 2", ">1:3<"},
		"cluster_table":     {"dead", "paused", "silent", "candidate", "25%", "20ms", "partition 3|4", "there is no leader"},
		"elections":         {"0.250 s without a leader", "node 0 killed", "no leader"},
	} {
		for _, w := range words {
			if !strings.Contains(all[name], w) {
				t.Errorf("%s lacks %q", name, w)
			}
		}
	}
}

func shuffled[T any](t *rapid.T, all []T) []T {
	if len(all) == 0 {
		return nil
	}
	return rapid.Permutation(all).Draw(t, "order")
}

// drawState generates an arbitrary state, with unique ids and arbitrary text.
func drawState(t *rapid.T) picture.State {
	word := rapid.OneOf(rapid.String(), rapid.SampledFrom([]string{"", "alive", "dead", "paused", nasty}))
	node := rapid.Custom(func(t *rapid.T) message.NodeID { return message.NodeID(rapid.IntRange(0, 8).Draw(t, "node")) })
	s := picture.State{State: rapid.SampledFrom([]health.State{health.Healthy, health.Degraded, health.Unavailable, ""}).Draw(t, "state"), Verdict: word.Draw(t, "verdict")}
	for _, id := range rapid.SliceOfNDistinct(node, 0, 8, rapid.ID).Draw(t, "nodes") {
		s.Nodes = append(s.Nodes, picture.Node{ID: id, State: word.Draw(t, "state"), Host: word.Draw(t, "host")})
	}
	for _, id := range rapid.SliceOfNDistinct(rapid.IntRange(0, 4), 0, 4, rapid.ID).Draw(t, "companies") {
		c := picture.Company{ID: message.CompanyID(id), State: rapid.SampledFrom([]health.State{health.Healthy, health.Degraded, health.Unavailable}).Draw(t, "state"), Why: word.Draw(t, "why")}
		for _, o := range rapid.SliceOfNDistinct(node, 0, 4, rapid.ID).Draw(t, "owners") {
			mark := rapid.SampledFrom([]picture.Mark{picture.Away, picture.Asks, picture.Grants, picture.Leads, picture.Cut, picture.Joins, picture.Leaves, picture.Behind, picture.Owns, nasty}).Draw(t, "mark")
			c.Owners = append(c.Owners, picture.Owner{Node: o, Mark: mark})
		}
		if rapid.Bool().Draw(t, "led") {
			leader := node.Draw(t, "leader")
			c.Leader = &leader
		}
		s.Companies = append(s.Companies, c)
	}
	for range rapid.IntRange(0, 5).Draw(t, "links") {
		s.Links = append(s.Links, picture.Link{A: node.Draw(t, "a"), B: node.Draw(t, "b"), Cut: rapid.Bool().Draw(t, "cut"), SlowUS: int64(rapid.IntRange(0, 2).Draw(t, "slow")), Loss: rapid.SampledFrom([]float64{0, 0.5}).Draw(t, "loss")})
	}
	for i := range rapid.IntRange(0, 4).Draw(t, "events") {
		s.Events = append(s.Events, picture.Event{ID: uint64(i), AtMS: rapid.OneOf(rapid.Int64Range(0, 5), rapid.Int64()).Draw(t, "at"), Kind: "node", Text: word.Draw(t, "text")})
		s.Faults = append(s.Faults, health.Fault{ID: uint64(i), Fault: word.Draw(t, "fault")})
	}
	return s
}

// reordered tells the same state in another order.
func reordered(t *rapid.T, s picture.State) picture.State {
	s.Nodes, s.Companies, s.Links = shuffled(t, s.Nodes), shuffled(t, s.Companies), shuffled(t, append(s.Links, s.Links...))
	s.Events, s.Faults = shuffled(t, s.Events), shuffled(t, s.Faults)
	for i := range s.Companies {
		s.Companies[i].Owners = shuffled(t, s.Companies[i].Owners)
	}
	for i, l := range s.Links {
		if rapid.Bool().Draw(t, "turn") {
			s.Links[i].A, s.Links[i].B = l.B, l.A
		}
	}
	return s
}

func drawAny(t *rapid.T) (all []message.Allocation) {
	next := map[message.CompanyID]message.Addr{}
	for range rapid.IntRange(0, 45).Draw(t, "allocations") {
		c := message.CompanyID(rapid.IntRange(1, 3).Draw(t, "company"))
		next[c] = max(next[c], c.Base()) + message.Addr(rapid.IntRange(16, 99999).Draw(t, "gap"))
		a := message.Allocation{Address: next[c], Size: rapid.Uint64Range(0, 1<<40).Draw(t, "size"), State: message.State(rapid.IntRange(0, 6).Draw(t, "state"))}
		for i := range rapid.IntRange(0, 3).Draw(t, "blocks") {
			a.Blocks = append(a.Blocks, message.Block{Address: a.Address + message.Addr(i), Size: 1 + a.Size/3, Company: 1 + (c+message.CompanyID(i)-1)%4})
		}
		all = append(all, a)
	}
	return all
}

func drawTenure(t *rapid.T) message.Tenure {
	return message.Tenure{Company: message.CompanyID(rapid.IntRange(0, 2).Draw(t, "company")), Term: uint64(rapid.IntRange(0, 3).Draw(t, "term")), Leader: message.NodeID(rapid.IntRange(0, 2).Draw(t, "leader")),
		FromMS: rapid.OneOf(rapid.Int64Range(0, 2), rapid.Int64()).Draw(t, "from"), ToMS: int64(rapid.IntRange(0, 2).Draw(t, "to")), GapMS: int64(rapid.IntRange(0, 2).Draw(t, "gap"))}
}

// DOTGEN1: the order of the input does not affect the output. DOTGEN2: any text gives valid DOT. The caller's state is not modified.
func TestInputOrderIsIrrelevant(t *testing.T) {
	slow.Skip(t)
	rapid.Check(t, func(t *rapid.T) {
		s := drawState(t)
		before := fmt.Sprintf("%+v", s)
		rows := mapsOf(drawAny(t))
		tenures := rapid.SliceOfN(rapid.Custom(drawTenure), 0, 12).Draw(t, "tenures")
		limit := rapid.IntRange(0, 4).Draw(t, "limit")
		heap, cluster, elections := DrawHeap(Heap{State: s, Maps: rows}), DrawCluster(s), DrawElections(Elections{State: s, Tenures: tenures, Limit: limit})
		if after := fmt.Sprintf("%+v", s); after != before {
			t.Fatalf("was %s\nnow %s", before, after)
		}
		other := reordered(t, s)
		equal(t, heap, DrawHeap(Heap{State: other, Maps: rows}))
		equal(t, cluster, DrawCluster(other))
		equal(t, elections, DrawElections(Elections{State: other, Tenures: shuffled(t, append(tenures, tenures...)), Limit: limit}))
	})
}

func equal(t *rapid.T, a, b string) {
	t.Helper()
	valid(t, a)
	if a != b {
		t.Fatalf("one order gives\n%s\nanother one\n%s", a, b)
	}
}

// DOTGEN3: what is not drawn is counted.
func TestLimits(t *testing.T) {
	var tenures []message.Tenure
	for i := range 256 {
		tenures = append(tenures, message.Tenure{Company: 1, Term: uint64(i + 1), FromMS: int64(i + 1)})
	}
	text := DrawElections(Elections{Tenures: tenures})
	if n := strings.Count(text, `id="company_1_term_`); n != DefaultTenures || !strings.Contains(text, "206 earlier terms not shown") {
		t.Errorf("%d boxes", n)
	}
	s := odd()
	s.Companies[3].Allocations = 500
	text = DrawHeap(Heap{State: s})
	if !strings.Contains(text, "more that were not loaded; those of 1 company are unknown") || !strings.Contains(text, "last reported: 500 allocations") {
		t.Errorf("what was not read is not told:\n%s", text)
	}
}

func TestSeconds(t *testing.T) {
	for ms, want := range map[int64]string{0: "0.000 s", 7: "0.007 s", 1234: "1.234 s", -5: "-0.005 s", -1 << 63: "-9223372036854775.808 s"} {
		if got := seconds(ms); got != want {
			t.Errorf("seconds(%d) = %s; want %s", ms, got, want)
		}
	}
}

func TestShort(t *testing.T) {
	for n, want := range map[uint64]string{0: "0 B", 1023: "1023 B", 1024: "1 KiB", 1536: "1.5 KiB", 10000: "9.8 KiB", 300000: "293 KiB", 1 << 40: "1 TiB", 1 << 63: "8388608 TiB"} {
		if got := short(n); got != want {
			t.Errorf("short(%d) = %s; want %s", n, got, want)
		}
	}
}

func TestQuote(t *testing.T) {
	for _, c := range []struct{ in, want string }{
		{nasty, `"a\"b\\c{d}|<e>\\n\\x1b[31m&amp;lt;\\N\\xff\\u202e]]><B>"`},
		{"", `""`}, {"Grüße 日本", `"Grüße 日本"`}, {"\x00\t\u00a0\u2028", `"\\x00\\t\\u00a0\\u2028"`}, {`\`, `"\\"`}, {`\"`, `"\\` + zeroWidthSpace + `\""`}, {"\ufffd", "\"\ufffd\""},
		{strings.Repeat("x", 300), `"` + strings.Repeat("x", 200) + `…"`},
	} {
		if got := string(quote(c.in)); got != c.want {
			t.Errorf("quote(%q) = %s; want %s", c.in, got, c.want)
		}
	}
	if got := quote("a", "", "b"); got != `"a\n\nb"` {
		t.Errorf("lines: %s", got)
	}
	if got := plain(nasty); got != `a&quot;b\\c{d}|&lt;e&gt;\\n\\x1b[31m&amp;lt;\\N\\xff\\u202e&#93;&#93;&gt;&lt;B&gt;` {
		t.Errorf("plain: %s", got)
	}
}

// DOTGEN2: a label says what it was given, and is one word of DOT.
func FuzzQuote(f *testing.F) {
	f.Add(nasty)
	f.Add(`\`)
	f.Add(`\n"];n1->n2;`)
	f.Fuzz(func(t *testing.T, s string) {
		q := string(quote(s))
		if token.FindString(q) != q {
			t.Fatalf("quote(%q) = %s, which is not one word", s, q)
		}
		// Undo what graphviz undoes: \" in the quoted string, then \\ and &amp; in the label.
		shown := strings.NewReplacer(`\"`, `"`, `\\`, `\`, "&amp;", "&", zeroWidthSpace, "").Replace(q[1 : len(q)-1])
		ordinary := !slices.ContainsFunc([]rune(s), func(r rune) bool { return r < ' ' || r > '~' }) && len(s) <= maxLine
		if ordinary && shown != s {
			t.Errorf("quote(%q) shows %q", s, shown)
		}
		for _, r := range shown {
			if r < ' ' {
				t.Errorf("quote(%q) has the control character %q", s, r)
			}
		}
		// Inside a table it is XML, and no tag.
		inside, attribute := plain(s), hint(s)
		if err := wellFormed(`<TD TITLE="` + attribute + `">` + inside + `</TD>`); err != nil || strings.ContainsAny(inside+attribute, `<>"`) {
			t.Fatalf("plain(%q) = %s: %v", s, inside, err)
		}
		back := strings.NewReplacer(`\\`, `\`, zeroWidthSpace, "").Replace(html.UnescapeString(inside))
		if ordinary && back != s {
			t.Errorf("plain(%q) shows %q", s, back)
		}
	})
}
