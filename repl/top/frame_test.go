package top

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"unicode"

	"pgregory.net/rapid"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/picture"
	tty "dmalloc/internal/core/terminal"
	"dmalloc/message"
)

var rewrite = flag.Bool("rewrite", false, "write the golden files anew")

const noon = 1_766_145_847_500 // 12:04:07.5

func leader(id message.NodeID) *message.NodeID { return &id }

// broken is the cluster of the design: node 0 is dead, company 2 elects, and links of node 4 are cut and slow.
func broken() picture.State {
	s := picture.State{AtMS: noon, Cluster: "c0ffee", State: health.Unavailable, Control: true, Ops: 18_200, P99US: 6_100, Mesh: true,
		Verdict:  "unavailable: company 2 has a majority but no leader yet (an election is in progress); injected faults: kill 0 (end with `revive 0`)",
		Revive:   [][]message.NodeID{{0}},
		Warnings: []string{"node 3 has 80 MiB left on its disk"},
		Links:    []picture.Link{{A: 2, B: 4, Cut: true}, {A: 3, B: 4, SlowUS: 50_000}, {A: 1, B: 3, Loss: 0.1}},
		Faults: []health.Fault{{Kind: "kill", Fault: "kill 0", LeftMS: 27_000}, {ID: 1, Kind: "partition", Fault: "partition 2|4"},
			{ID: 2, Kind: "slow", Fault: "slow 3 4 50ms", LeftMS: 12_000}, {ID: 3, Kind: "drop", Fault: "drop 1 3 10%"}}}
	for id := range message.NodeID(5) {
		s.Nodes = append(s.Nodes, picture.Node{ID: id, State: "alive", SinceMS: noon - 300_000, Host: "here", Address: fmt.Sprintf("127.0.0.1:%d", 7000+id), HTTP: fmt.Sprintf("127.0.0.1:%d", 8000+id),
			Memory: (200 + 5*uint64(id)) << 20, MemoryLimit: 1 << 30, DiskFree: 20 << 30, Ops: 6_100 * uint64(id%2), P99US: 5_000 * uint64(id%2)})
	}
	s.Nodes[0].State, s.Nodes[0].SinceMS, s.Nodes[0].Memory = "dead", noon-3_400, 0
	s.Nodes[1].Leads, s.Nodes[4].Leads = []message.CompanyID{0, 1}, []message.CompanyID{3}
	s.Nodes[1].Owns = []message.CompanyID{0, 1}
	s.Nodes[1].KillCosts = "companies 1,2 would lose their majority and be unavailable until an owner returns"
	s.Nodes[3].Detector = "suspect"
	at := func(marks ...picture.Mark) (all []picture.Owner) {
		for id, m := range marks {
			if m != "" {
				all = append(all, picture.Owner{Node: message.NodeID(id), Mark: m})
			}
		}
		return all
	}
	const away, asks, yes, leads, owns = picture.Away, picture.Asks, picture.Grants, picture.Leads, picture.Owns
	s.Companies = []picture.Company{
		{ID: 0, State: health.Degraded, Why: "node 0 is away", Owners: at(away, leads, owns, owns, owns), Leader: leader(1), Term: 7},
		{ID: 1, Base: 0x500000000000, State: health.Degraded, Why: "node 0 is away", Owners: at(away, leads, owns), Leader: leader(1), Term: 9, Used: 41 << 20, Capacity: 100 << 20, Allocations: 1204, Ops: 6100,
			Space: &picture.Space{Cell: 1 << 18, Used: strings.Repeat("9", 80) + strings.Repeat("4", 60) + strings.Repeat("0", 100) + "1", Free: 50 << 20, Holes: 12, AtMS: noon}},
		{ID: 2, Base: 0x501000000000, State: health.Unavailable, Why: "an election is in progress", Owners: at(away, "", asks, yes), Term: 12, Used: 3 << 20, Capacity: 100 << 20, Allocations: 31, LostMS: noon - 400,
			Votes: &picture.Votes{Term: 13, Asks: 2, Yes: []message.NodeID{3}, Needs: 2}},
		{ID: 3, Base: 0x502000000000, State: health.Healthy, Owners: at("", "", owns, owns, leads), Leader: leader(4), Term: 4, Used: 12 << 20, Capacity: 100 << 20, Allocations: 7},
	}
	for i, text := range []string{"node 0 killed", "company 1: node 1 elected leader in term 9, after 0.31 s without", "node 2 asks for votes in company 2, in term 13"} {
		s.Events = append(s.Events, picture.Event{ID: uint64(i) + 1, AtMS: noon - 3_400 + 300*int64(i), Kind: "node", Text: text})
	}
	return s
}

// large has 20 nodes and 64 companies.
func large() picture.State {
	s := picture.State{AtMS: noon, State: health.Healthy, Verdict: "healthy: 20 nodes, 65 companies, all replicas available", Control: true, Mesh: true, Ops: 184_000, P99US: 900}
	for id := range message.NodeID(20) {
		s.Nodes = append(s.Nodes, picture.Node{ID: id, State: "alive", Memory: 1 << 30, Ops: 9_200, P99US: 900})
	}
	for id := range message.CompanyID(65) {
		c := picture.Company{ID: id, State: health.Healthy, Term: 3, Used: uint64(id) << 20, Capacity: 64 << 20, Leader: leader(message.NodeID(id % 20))}
		for k := range message.NodeID(3) {
			m := picture.Owns
			if k == 0 {
				m = picture.Leads
			}
			c.Owners = append(c.Owners, picture.Owner{Node: (message.NodeID(id) + 7*k) % 20, Mark: m})
		}
		s.Nodes[id%20].Leads = append(s.Nodes[id%20].Leads, id)
		s.Companies = append(s.Companies, c)
	}
	s.Companies[60].State, s.Companies[60].Why, s.Companies[60].Owners[1].Mark = health.Degraded, "node 7 is behind", picture.Behind
	return s
}

func trends(s picture.State) map[message.NodeID][]uint64 {
	all := map[message.NodeID][]uint64{}
	for _, n := range s.Nodes {
		for i := range 40 {
			all[n.ID] = append(all[n.ID], n.Ops*uint64(i)/39)
		}
	}
	return all
}

func TestFrames(t *testing.T) {
	usual := View{Width: 80, Height: 24, UTF8: true, NowMS: noon, Node: 4, Duration: defaultFaultDuration}
	with := func(change func(*View)) View {
		v := usual
		change(&v)
		return v
	}
	for _, c := range []struct {
		name string
		s    picture.State
		v    View
	}{
		{"overview", broken(), usual},
		{"ascii", broken(), with(func(v *View) { v.UTF8 = false })},
		{"colour", broken(), with(func(v *View) { v.Colour = true })},
		{"wide", broken(), with(func(v *View) { v.Width, v.Height = 200, 60 })},
		{"small", broken(), with(func(v *View) { v.Width, v.Height = 40, 12 })},
		{"breaking", broken(), with(func(v *View) { v.Break, v.Node = true, 1 })},
		{"companies", broken(), with(func(v *View) { v.Tab, v.Row = Companies, 1 })},
		{"events", broken(), with(func(v *View) { v.Tab = Events })},
		{"faults", broken(), with(func(v *View) { v.Tab, v.Row = Faults, 1 })},
		{"keys", broken(), with(func(v *View) { v.Keys = true })},
		{"past", broken(), with(func(v *View) { v.PastMS = 34_000 })},
		{"old", broken(), with(func(v *View) { v.NowMS += 5_000 })},
		{"large", large(), usual},
		{"large-wide", large(), with(func(v *View) { v.Width, v.Height = 200, 60 })},
		{"large-companies", large(), with(func(v *View) { v.Tab, v.Row = Companies, 40 })},
		{"once", broken(), with(func(v *View) { v.Height = 0 })},
		{"once-unbounded", broken(), with(func(v *View) { v.Width, v.Height = 0, 0 })},
		{"nothing", picture.State{}, usual},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.v.Trends = trends(c.s)
			got := Frame(c.s, c.v)
			if strings.Count(got, "\n") >= c.v.Height && c.v.Height > 0 {
				t.Errorf("%d lines", strings.Count(got, "\n")+1)
			}
			file := filepath.Join("testdata", c.name+".txt")
			if *rewrite {
				if err := os.WriteFile(file, []byte(strings.TrimRight(got, "\n")+"\n"), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			want, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if strings.TrimRight(got, "\n")+"\n" != string(want) {
				t.Errorf("differs from %s (run with -rewrite, then read the diff):\n%s", file, got)
			}
		})
	}
}

var sgr = regexp.MustCompile("\x1b\\[[0-9;]+m")

// TOP1 and TOP2.
func TestEveryFrameFits(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := func(name string) string {
			return rapid.OneOf(rapid.String(), rapid.SampledFrom([]string{"\x1b[31mred", "a\r\nb\tc", "👨‍👩‍👧 ☺️ 🇩🇪", "e\u0301\u0301", "\u202e\u200d\xff", "世界 한국어"})).Draw(t, name)
		}
		number := func(name string) uint64 {
			return rapid.OneOf(rapid.Uint64Range(0, 20), rapid.Uint64()).Draw(t, name)
		}
		s := rapid.SampledFrom([]func() picture.State{broken, large, func() picture.State { return picture.State{} }}).Draw(t, "state")()
		s.Verdict, s.State, s.Ops, s.P99US = text("verdict"), health.State(text("state")), number("ops"), number("p99")
		for i := range min(len(s.Nodes), 3) {
			n := &s.Nodes[i]
			n.State, n.Host, n.HTTP, n.KillCosts, n.Ops, n.Memory, n.SinceMS = text("of a node"), text("host"), text("http"), text("costs"), number("ops of a node"), number("memory"), int64(number("since"))
		}
		for i := range min(len(s.Companies), 3) {
			c := &s.Companies[i]
			c.Why, c.Used, c.Capacity, c.Leader, c.LostMS = text("why"), number("used"), number("capacity"), nil, int64(number("lost"))
			c.Owners = append(c.Owners, picture.Owner{Node: message.NodeID(number("owner")), Mark: picture.Mark(text("mark"))})
			c.Space = &picture.Space{Used: text("space"), Cell: number("cell"), Holes: int(number("holes"))}
		}
		s.Warnings = append(s.Warnings, text("warning"))
		s.Events = append(s.Events, picture.Event{Text: text("event"), AtMS: int64(number("at"))})
		s.Faults = append(s.Faults, health.Fault{Fault: text("fault"), Kind: "kill", LeftMS: int64(number("left"))})
		v := View{Width: rapid.IntRange(1, 240).Draw(t, "width"), Height: rapid.IntRange(1, 70).Draw(t, "height"), Colour: rapid.Bool().Draw(t, "colour"), UTF8: rapid.Bool().Draw(t, "utf8"),
			Tab: Tab(rapid.IntRange(0, int(tabs)-1).Draw(t, "tab")), Node: message.NodeID(rapid.IntRange(0, 21).Draw(t, "node")), Row: rapid.IntRange(0, 100).Draw(t, "row"), NowMS: int64(number("now")), PastMS: int64(rapid.IntRange(0, 1).Draw(t, "past")),
			Break: rapid.Bool().Draw(t, "break"), Message: text("said"), Keys: rapid.Bool().Draw(t, "keys"), Trends: trends(s)}
		got := Frame(s, v)
		lines := strings.Split(got, "\n")
		if len(lines) != v.Height {
			t.Fatalf("%d lines on a screen of %d:\n%s", len(lines), v.Height, got)
		}
		for _, l := range lines {
			bare := l
			if v.Colour {
				bare = sgr.ReplaceAllString(l, "")
			}
			if w := tty.Width(bare); w > v.Width {
				t.Fatalf("%d columns on a screen of %d: %q", w, v.Width, l)
			}
			for _, r := range bare {
				if !unicode.IsGraphic(r) && r != 0x200d || !v.UTF8 && r > 0x7e {
					t.Fatalf("%q reaches the terminal in %q", r, l)
				}
			}
		}
		v.Height = 0
		Frame(s, v) // for `top --once`
	})
}

// A cell's size is a power of two, so a capacity of 341 MiB takes only 341 of the 512 possible cells.
func TestAFullCompanyFillsItsStrip(t *testing.T) {
	for _, width := range []int{20, 400} {
		for cells, want := range map[int]int{341: width, 170: width / 2} {
			c := picture.Company{ID: 1, Capacity: 341 << 20, Space: &picture.Space{Cell: 1 << 20, Used: strings.Repeat("9", cells)}}
			if got := (&frame{}).space(c, width); strings.Count(got, "█") != want {
				t.Errorf("%d full cells in %d columns: %s", cells, width, got)
			}
		}
	}
}

func TestNodeURLWithTLS(t *testing.T) {
	f := frame{State: broken()}
	if f.TLS = true; !strings.Contains(f.aboutNode(), "https://") {
		t.Error(f.aboutNode())
	}
}
