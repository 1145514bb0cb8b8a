package dotgen

import (
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/core/observe/picture"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// awkward are texts that DOT, Graphviz or xdot could interpret. Each fits into the preview of a block.
var awkward = []string{
	`{"a":"\"hi\""}`, `C:\Games\New`, `\N\G\E\T\H\L`, `a\lb\nc\rd`, `end\`, `\\host\\`, `\\"\\\"`,
	`<b>"x"</b>'`, `&lt;&amp;&#92;&`, `]]>[|{}]`, `Grüße 日本`, `🙂\🙂`,
}

// parsed is what xdot finds in a graph.
type parsed struct{ Texts, Tooltips []string }

// parseWithXdot passes a graph through Graphviz and xdot's own parser. It skips the test if one of them is not installed.
func parseWithXdot(t *testing.T, graph string) (p parsed) {
	t.Helper()
	render(t, graph, "xdot")
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "/usr/bin/python3", "testdata/xdot_texts.py")
	cmd.Stdin = strings.NewReader(graph)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if cmd.ProcessState == nil || cmd.ProcessState.ExitCode() == 3 {
		t.Skip("xdot is not installed")
	}
	if err := errors.Join(err, json.Unmarshal(out, &p)); err != nil {
		t.Fatalf("xdot cannot read the graph: %v\n%s", err, stderr.String())
	}

	for i, text := range p.Texts {
		p.Texts[i] = strings.ReplaceAll(text, zeroWidthSpace, "")
	}
	return p
}

// DOTGEN2: xdot shows exactly the given text, also for every short combination of the characters that have a meaning.
func TestXdotShowsTextLiterally(t *testing.T) {
	slow.Skip(t)
	texts := slices.Clone(awkward)
	special := []string{"", `\`, `"`, "N", "&", "<", "]"}
	for _, a := range special[1:] {
		for _, b := range special {
			for _, c := range special {
				texts = append(texts, a+b+c)
			}
		}
	}
	for n := range 40 { // Graphviz breaks the long lines of its output with a backslash
		texts = append(texts, strings.Repeat("x", n)+strings.Repeat(`\a\"\\ `, 20)+".")
	}

	graph := "digraph g {\n"
	for i, text := range texts {
		graph += fmt.Sprintf("label%d [label=%s, tooltip=%s];\n", i, quote(text), tooltip(text))
		graph += fmt.Sprintf("cell%d [label=<<TABLE><TR><TD %s>%s</TD></TR></TABLE>>];\n", i, attr("TITLE", text), plain(text))
	}
	got := parseWithXdot(t, graph+"}\n")
	if len(got.Texts) != 2*len(texts) {
		t.Fatalf("xdot shows %d texts, want %d", len(got.Texts), 2*len(texts))
	}
	for i, want := range texts {
		if label, cell := got.Texts[2*i], got.Texts[2*i+1]; label != want || cell != want {
			t.Errorf("xdot shows the label %#q and the cell %#q, want %#q", label, cell, want)
		}
		hasTooltips := len(got.Tooltips) > 0 // since xdot 1.2
		if hasTooltips && got.Tooltips[i] != want {
			t.Errorf("xdot shows the tooltip %#q, want %#q", got.Tooltips[i], want)
		}
	}
}

// heapOf returns a heap with a block for each text.
func heapOf(texts []string) Heap {
	var all []message.Allocation
	for i := range texts {
		address := message.HeapBase + 4096 + message.Addr(112*i)
		all = append(all, message.Allocation{Address: address, Size: 100, State: message.Allocated})
	}
	maps := mapsOf(all)
	for i := range maps[1].Ranges {
		maps[1].Ranges[i].Head = []byte(texts[i] + "\x00")
	}
	return Heap{State: cluster(5, nil), Maps: maps}
}

// DOTGEN2: every graph passes the text of users to xdot unchanged.
func TestUsersTextSurvivesEveryGraph(t *testing.T) {
	slow.Thorough(t)
	for texts := range slices.Chunk(awkward, 4) {
		s := cluster(5, nil)
		tenures := reigns(&s)
		traced := &trace.Trace{Command: texts[0]}
		s.Verdict = strings.Join(texts, " ")
		for i, text := range texts {
			s.Nodes[i].Host = text
			s.Events = append(s.Events, picture.Event{ID: uint64(10 + i), AtMS: s.Events[0].AtMS + int64(i), Kind: "fault", Text: text})
			traced.Steps = append(traced.Steps, trace.Step{Event: trace.Event{Kind: trace.Note}, Text: text})
		}

		for name, graph := range map[string]string{
			"allocations": DrawHeap(heapOf(texts)),
			"cluster":     DrawCluster(s),
			"elections":   DrawElections(Elections{State: s, Tenures: tenures}),
			"trace":       DrawTraceExcerpt(traced),
		} {
			shown := strings.Join(parseWithXdot(t, graph).Texts, "\n")
			for _, want := range texts {
				if !strings.Contains(shown, want) {
					t.Errorf("the %s graph does not show %#q:\n%s", name, want, shown)
				}
			}
		}
	}
}

// DOTGEN2: in SVG, the tooltip of a cell has exactly the given text.
func TestCellTooltipsAreLiteral(t *testing.T) {
	graph := "digraph g {\n"
	for i, text := range awkward {
		graph += fmt.Sprintf("cell%d [label=<<TABLE><TR><TD %s>x</TD></TR></TABLE>>];\n", i, titled(text, white))
	}

	var got []string
	for _, title := range regexp.MustCompile(`xlink:title="([^"]*)"`).FindAllStringSubmatch(string(render(t, graph+"}\n", "svg")), -1) {
		got = append(got, html.UnescapeString(title[1]))
	}
	if !slices.Equal(got, awkward) {
		t.Errorf("the tooltips are %#q, want %#q", got, awkward)
	}
}
