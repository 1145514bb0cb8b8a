package launcher

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"dmalloc/message"
)

func edges(pairs ...int) []message.Edge {
	out := []message.Edge{}
	for i := 0; i < len(pairs); i += 2 {
		out = append(out, message.Edge{A: message.NodeID(pairs[i]), B: message.NodeID(pairs[i+1])})
	}
	return out
}

func TestParseTopology(t *testing.T) {
	for _, c := range []struct {
		n    int
		text string
		want []message.Edge
	}{
		{2, "graph { 0 -- 1 }", edges(0, 1)},
		{4, "graph net { 0 -- 1; 1 -- 2 -- 3; }", edges(0, 1, 1, 2, 2, 3)},
		{3, "GRAPH \"my net\"{2--1;1--0}", edges(0, 1, 1, 2)},
		{3, "strict graph X{\n    1 -- 2;\n    0 -- 1;\n}\n", edges(0, 1, 1, 2)},
		{2, `graph { "0" -- "1"; }`, edges(0, 1)},
		{1, "graph {}", edges()},
		{1, "graph { 0 }", edges()},
		{0, "graph { 0 }", edges()},
		{0, "graph { 0 -- 2 -- 1 }", edges(0, 2, 1, 2)},
		{2, "graph { 0--1 1--0 0--1 }", edges(0, 1)},
		{2, "# by hand\n// so\n/* and\nso */ graph { 0 /* a */ -- 1 // b\n}", edges(0, 1)},
		{3, "graph net {\r\n  0 -- 1;   # core link\r\n  1 -- 2;\r\n}\r\n", edges(0, 1, 1, 2)},
		{2, "# made by hand\rgraph { 0 -- 1 // so\r}\r", edges(0, 1)},
		{3, "graph { 0 -- 1 [label=\"C:\\\\\"]; 1 -- 2 [label=<<b>core</b>>]; }", edges(0, 1, 1, 2)},
		{2, "graph { 0\u00a0-- 1\u00a0[label=\"a\" /* c */, latency=\"20ms\"] }", []message.Edge{{A: 0, B: 1, LatencyUS: 20000}}},
		{4, "graph { 0 -- {1 2} -- 3 }", edges(0, 1, 0, 2, 1, 3, 2, 3)},
		{5, "graph { edge [latency=\"1ms\"]; subgraph rack { edge [latency=\"2ms\"]; 0 -- 1 }; subgraph { 2 } -- {3; 4}; 1 -- 2 }",
			[]message.Edge{{A: 0, B: 1, LatencyUS: 2000}, {A: 1, B: 2, LatencyUS: 1000}, {A: 2, B: 3, LatencyUS: 1000}, {A: 2, B: 4, LatencyUS: 1000}}},
		{3, "graph { rankdir=LR; node [shape=circle, color=\"red\"; style=filled]; graph [a=b]; 0 [label=\"a \\\" b\"]; 0:n -- 1:s:w -- 2 [color=red] }", edges(0, 1, 1, 2)},
		{2, "graph { edge [color=red]; 0 -- 1 [w=x][y=z] }", edges(0, 1)},
		{3, "graph { edge [latency=\"5ms\"]; 0 -- 1; 1 -- 2 [latency=\"20ms\"] }", []message.Edge{{A: 0, B: 1, LatencyUS: 5000}, {A: 1, B: 2, LatencyUS: 20000}}},
		{3, "graph { 0 -- 1 -- 2 [latency=\"1.5ms\"]; 2 -- 1 [latency=\"1500us\"] }", []message.Edge{{A: 0, B: 1, LatencyUS: 1500}, {A: 1, B: 2, LatencyUS: 1500}}},
		{2, "graph { 0 -- 1 [latency=\"0s\"] }", edges(0, 1)},
		{2, "graph { 0 -- 1; } // no line end", edges(0, 1)},
	} {
		got, err := ParseTopology("net.dot", c.text, c.n)
		if err != nil || len(got.Warnings) > 0 || got.Mapping() != "" || !reflect.DeepEqual(got.Edges, c.want) {
			t.Errorf("%s: %+v, %v; want %v", c.text, got, err, c.want)
		}
	}
}

func TestNodesGetIDsInOrderOfAppearance(t *testing.T) {
	for _, c := range []struct {
		text, names string
		want        []message.Edge
	}{
		{"graph { web -- db -- cache }", "web db cache", edges(0, 1, 1, 2)},
		{"graph { 1 -- 2; 2 -- 3; 3 -- 1 }", "1 2 3", edges(0, 1, 0, 2, 1, 2)},
		{"graph { 3 -- 1; 2 -- 1 }", "3 1 2", edges(0, 1, 1, 2)},
		{`graph { c [shape=box]; a -- "c"; a:n -- Zürich }`, "c a Zürich", edges(0, 1, 1, 2)},
		{"graph { hub -- { a b a }; { a b } -- 0 }", "hub a b 0", edges(0, 1, 0, 2, 1, 3, 2, 3)},
		{`graph { 0 -- "-1" -- 1.0 }`, "0 -1 1.0", edges(0, 1, 1, 2)},
		{"graph { a -- A }", "a A", edges(0, 1)},
		{"graph { alone }", "alone", edges()},
	} {
		names := strings.Fields(c.names)
		for _, n := range []int{0, len(names)} {
			got, err := ParseTopology("net.dot", c.text, n)
			if want := (Topology{Nodes: len(names), Edges: c.want, Names: names}); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%s: %+v, %v; want %+v", c.text, got, err, want)
			}
		}
	}

	got, _ := ParseTopology("net.dot", "graph { 1 -- \"a\x1b[2J\" }", 0)
	if want := `"1" is node 0, "a\x1b[2J" is node 1`; got.Mapping() != want {
		t.Errorf("the mapping is %q, want %q", got.Mapping(), want)
	}
}

// chain returns a graph of n named nodes in a line.
func chain(n int) string {
	var b strings.Builder
	for i := 1; i < n; i++ {
		fmt.Fprintf(&b, "n%d -- n%d\n", i, i+1)
	}
	return "graph {" + b.String() + "}"
}

func TestParseTopologyRefuses(t *testing.T) {
	original := "graph X{\n    1 -- 2;\n    2 -- 3;\n    3 -- 4;\n    4 -- 5;\n    5 -- 6;\n    1 -- 4;\n    2 -- 4;\n    3 -- 6;\n}\n"
	for _, c := range []struct {
		n     int
		text  string
		words []string
	}{
		{7, original, []string{"net.dot has 6 nodes", "the cluster has 7"}},
		{0, chain(message.MaxNodes + 1), []string{`"n1025"`, "at most 1024"}},
		{0, "graph { a -- b; c }", []string{`node "c" has no edge`, `"c" -- "a"`}},
		{0, "graph { a -- b; c -- d }", []string{`node "c" is unreachable from node "a"`}},
		{0, "graph { web-1 -- db; db -- web }", []string{`split before "-1"`, "in quotes"}},
		{0, "graph { 10.0.0.1 -- 10.0.0.2 }", []string{`split before ".0"`, "in quotes"}},
		{0, "graph { a -- a }", []string{`node "a" cannot have an edge to itself`}},
		{0, "graph { a, -- b }", []string{"1:10:", `","`}},
		{2, "", []string{"end of file", "graph {"}},
		{2, "digraph { 0 -> 1 }", []string{"net.dot:", "digraph", "--"}},
		{2, "graph { 0 -> 1 }", []string{"->", "use graph and --"}},
		{2, "graph {\n  0 -- 1;\n  1 -- 0 [latency=\"2ms\"];\n}", []string{"0 -- 1", "0s", "2ms"}},
		{2, "graph { 0 -- 0 }", []string{"node 0 cannot have an edge to itself"}},
		{2, "graph { 0 -- 2 }", []string{"node 2 does not exist", "0 to 1"}},
		{2, "graph { 0 -- 99999999999999999999 }", []string{"99999999999999999999"}},
		{2, "graph { subgraph s { 0 -- 2 } }", []string{"node 2 does not exist"}},
		{2, "graph { 0 -- { 0 1 } }", []string{"to itself"}},
		{2, "graph { { 0 -- 1 }", []string{"end of file", "}"}},
		{2, "graph " + strings.Repeat("{", 1e6), []string{"10000 subgraphs"}},
		{2, "graph { \"0\" + 1 }", []string{"1:13:", `"+"`}},
		{2, "graph { 0 -- 1", []string{"end of file", "}"}},
		{2, "graph 0 -- 1", []string{"1:9:", `unexpected "--"`}},
		{2, "graph { 0 -- ; 1 }", []string{"1:14:", `";"`}},
		{2, "graph { 0 -- 1 } graph { }", []string{"one graph"}},
		{2, "graph { 0 -- 1 [latency=20] }", []string{`"20"`, "20ms"}},
		{2, "graph { 0 -- 1 [latency=\"-20ms\"] }", []string{"expected 0 to"}},
		{2, "graph { 0 -- 1 [latency=\"2h\"] }", []string{"expected 0 to"}},
		{2, "graph { 0 -- 1 [latency=\"20ms\" }", []string{"1:32:", `unexpected "}"`}},
		{2, "graph { 0 -- 1 [latency=20ms] }", []string{"1:29:", `in quotes, as in "20ms"`}},
		{2, "graph { 0 -- 1 /* so", []string{"1:16:", "/*"}},
		{2, "graph { \"0 -- 1 }", []string{"1:9:", "invalid token"}},
		{2, "graph { <b>0</b> -- 1 }", []string{"has 4 nodes"}},
		{2, "graph { 0 -- 1 [label=<b<i>] }", []string{"1:23:", "invalid token"}},
		{2, "graph { 0 -- 1 & }", []string{"1:16:", `"&"`}},
		{4, "graph { 0 -- 1; 2 -- 3 }", []string{"node 2", "is unreachable"}},
		{3, "graph { 0 -- 1 }", []string{"node 2 has no edge"}},
		{-1, "graph { }", []string{"1 to 1024"}},
		{0, "graph { 0 -- 1; 3 -- 1 }", []string{"node 2 has no edge", "0 to 3"}},
		{0, "graph { 0 -- 1024 }", []string{"node 1024 does not exist"}},
	} {
		got, err := ParseTopology("net.dot", c.text, c.n)
		if err == nil {
			t.Errorf("%s was taken as %v", c.text, got)
			continue
		}
		wantError(t, err, message.InvalidArgument, c.words...)
	}
	_, err := ReadTopology("/nonexistent/net.dot", 2)
	wantError(t, err, message.InvalidArgument, "/nonexistent/net.dot")
}

// A misspelled or misplaced latency gets a warning, because the link would otherwise silently have no delay.
func TestMisspelledLatencyWarns(t *testing.T) {
	for text, word := range map[string]string{
		"graph { 0 -- 1 [Latency=\"100ms\"] }":                 `net.dot: unknown attribute "Latency" is ignored; did you mean latency?`,
		"graph { edge [latenzy=\"100ms\"]; 0 -- 1 }":           `unknown attribute "latenzy" is ignored; did you mean latency?`,
		"graph { 0 -- 1 [latnecy=\"1ms\", color=red] }":        `"latnecy"`,
		"graph { 0 -- 1 [latency_ms=100] }":                    `"latency_ms"`,
		"graph { latency=\"100ms\"; 0 -- 1 }":                  "edge [latency=",
		"graph { 0 [latency=\"100ms\"]; 0 -- 1 }":              "edge [latency=",
		"graph { graph [latency=\"100ms\"]; 0 -- 1 }":          "edge [latency=",
		"graph { 0 -- 1 [latency=\"1ms\", label=a, lhead=b] }": "",
		"graph { layers=\"a:b\"; 0 -- 1 [layer=a, len=2.0]; }": "",
	} {
		got, err := ParseTopology("net.dot", text, 2)
		if all := strings.Join(got.Warnings, "\n"); err != nil || (word == "") != (all == "") || !strings.Contains(all, word) {
			t.Errorf("%s: %q, %v; want %q", text, all, err, word)
		}
	}
}

// A file may have a byte-order mark or be encoded in UTF-16.
func TestReadTopology(t *testing.T) {
	path := filepath.Join(t.TempDir(), "net.dot")
	for name, text := range map[string]string{"a mark": "\ufeff# made by hand\ngraph net { 0 -- 1; }", "UTF-16": "\xff\xfe" + strings.Join(strings.Split("graph { 0 -- 1 }", ""), "\x00") + "\x00"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadTopology(path, 2); err != nil || !slices.Equal(got.Edges, edges(0, 1)) {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
}

func FuzzParseTopology(f *testing.F) {
	for _, s := range []string{"graph { 0 -- 1 -- 2 [latency=\"20ms\"]; }", "strict graph \"x\" {0--1;1--2}", "graph { /* */ \"0\" -- 1 // x\n 2 -- 1 }", "digraph {", "graph { a -- b, c }", "graph { 1 -- 2 -- 3 }", "graph { edge [latency=\"1s\"] 0 -- 1:n 1--2 }", "graph { 0 -- {1;2} [label=<<b>x</b>> a=\"x\\\\\"+\"y\"] # z\r subgraph s {1} }"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		const n = 3
		got, err := ParseTopology("x", s, n)
		if err != nil {
			wantError(t, err, message.InvalidArgument)
			return
		}
		var b strings.Builder
		b.WriteString("graph {\n")
		for _, e := range got.Edges {
			if e.A >= e.B || e.B >= n || e.LatencyUS < 0 {
				t.Fatalf("%q gave %v", s, got)
			}
			fmt.Fprintf(&b, "%d -- %d [latency=\"%dus\"];\n", e.A, e.B, e.LatencyUS)
		}
		if again, err := ParseTopology("x", b.String()+"}", n); err != nil || !slices.Equal(again.Edges, got.Edges) {
			t.Fatalf("%q gave %v, and written down %v (%v)", s, got, again, err)
		}
	})
}
