package dotgen

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// drawnSize returns the size of a graph in points.
func drawnSize(t *testing.T, graph string) (width, height float64) {
	t.Helper()
	if _, err := fmt.Sscanf(render(t, graph, "plain"), "graph 1 %f %f", &width, &height); err != nil {
		t.Fatal(err)
	}
	return width * 72, height * 72
}

// sameSize checks that later graphs stay inside a window that xdot has fitted to the first one, with a margin of 12 pixels.
func sameSize(t *testing.T, first string, later ...string) {
	t.Helper()
	width, height := drawnSize(t, first)
	for i, graph := range later {
		w, h := drawnSize(t, graph)
		if math.Abs(w-width) > 12 || math.Abs(h-height) > 12 {
			t.Errorf("graph %d has %.0f x %.0f points, want %.0f x %.0f like the first", i+1, w, h, width, height)
		}
	}
}

var longText = strings.Repeat("a long explanation, with 10 words and more; ", 20)

// troubled is a cluster in which everything that can be drawn has gone wrong.
func troubled(nodes int) picture.State {
	s := cluster(nodes, map[int]string{0: "dead", 1: "paused", 2: "silent", 3: "starting"})
	s.Verdict = longText
	marks := []picture.Mark{picture.Asks, picture.Grants, picture.Cut, picture.Joins, picture.Leaves, picture.Behind, picture.Away,
		picture.Damaged, picture.Disputed}
	for i := range s.Companies {
		c := &s.Companies[i]
		c.Why = longText
		c.Used = 1023 << 10
		c.Term = 1234
		c.Votes = &picture.Votes{PreVote: i%2 == 0}
		for k := range c.Owners {
			c.Owners[k].Mark = marks[(i+k)%len(marks)]
		}
	}
	for i := range message.NodeID(nodes - 1) {
		s.Links = append(s.Links, picture.Link{A: i, B: i + 1, Cut: i%3 == 0, SlowUS: 1500 << (i % 16), Loss: float64(i % 2)})
	}
	for i := range uint64(30) {
		s.Faults = append(s.Faults, health.Fault{ID: i, Fault: "partition 0,1,2,3,4,5,6,7,8,9|10,11,12,13,14,15,16,17,18,19"})
	}
	return s
}

// DOTGEN4
func TestFaultsDoNotEnlargeTheCluster(t *testing.T) {
	slow.Skip(t)
	for _, nodes := range []int{1, maxSpelled, maxSpelled + 1, 20, maxDrawn + 1, maxColumns + 1} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			sameSize(t, DrawCluster(cluster(nodes, nil)), DrawCluster(troubled(nodes)))
		})
	}
	t.Run("a repair", func(t *testing.T) {
		s := cluster(3, nil)
		s.Repairs = []health.Repair{{Text: longText}}
		sameSize(t, DrawCluster(cluster(3, nil)), DrawCluster(s))
	})
	t.Run("added nodes", func(t *testing.T) {
		sameSize(t, DrawCluster(picture.State{}), DrawCluster(cluster(3, nil)), DrawCluster(cluster(12, nil)))
	})
}

// With 20 nodes, the table's type still has 11 pixels in the window that `graph` opens.
func TestDefaultClusterIsReadable(t *testing.T) {
	s := cluster(20, nil)
	width, height := drawnSize(t, DrawCluster(s))
	zoom := min(frameWidth/width, frameHeight/height)
	if pixels := zoom * float64(newMatrix(s).fontSize); math.Round(pixels) < 11 {
		t.Errorf("the type has %.1f pixels, want 11", pixels)
	}
}

func TestClusterExplainsSignsAndCountsFaults(t *testing.T) {
	graph := DrawCluster(troubled(20))
	for _, want := range []string{"† dead", "P paused", "C candidate", "v pre-voted", "injected faults: partition 0,1", "more faults"} {
		if !strings.Contains(graph, want) {
			t.Errorf("the graph lacks %q", want)
		}
	}
}

// DOTGEN4
func TestFaultsDoNotEnlargeTheElections(t *testing.T) {
	slow.Skip(t)
	for _, nodes := range []int{5, 20} {
		s := cluster(nodes, nil)
		tenures := reigns(&s)
		quiet := DrawElections(Elections{State: cluster(nodes, nil), Tenures: tenures[:1]})

		s.Partial = longText
		last := s.Events[len(s.Events)-1].AtMS
		for i := range 30 {
			s.Events = append(s.Events, picture.Event{ID: uint64(10 + i), AtMS: last + int64(i), Kind: "fault", Text: longText})
		}
		sameSize(t, DrawElections(Elections{}), quiet, DrawElections(Elections{State: s, Tenures: tenures}))
	}
}

// longTrace has one step of the given kind for each of 200 entries, on 20 nodes and in two companies.
func longTrace(kind trace.Kind) *trace.Trace {
	t := &trace.Trace{Command: "kill", Notes: []string{longText}, Focus: 2}
	for i := range 200 {
		e := trace.Event{US: int64(1000 * i), Node: message.NodeID(i % 20), Kind: kind, Company: message.CompanyID(1 + i%2)}
		t.Steps = append(t.Steps, trace.Step{Event: e, InCompany: true, Text: fmt.Sprintf("step %d: %s", i, longText)})
	}
	return t
}

// DOTGEN4
func TestEveryTraceFitsTheWindow(t *testing.T) {
	short := &trace.Trace{Command: "m", Steps: []trace.Step{{Event: trace.Event{Kind: trace.Note}, Text: "short"}}}
	work := DrawTraceExcerpt(longTrace(trace.Sync))
	election := DrawTraceExcerpt(longTrace(trace.StepDown))
	for _, want := range []string{"step 0:", "step 199:", "172 lines are left out", "shows all 200 lines"} {
		if !strings.Contains(work, want) {
			t.Errorf("the graph of ordinary work lacks %q", want)
		}
	}
	if !strings.Contains(election, "main steps in company 2") || strings.Contains(election, "step 0:") {
		t.Errorf("the graph of an election is not limited to the company in focus:\n%s", election)
	}
	sameSize(t, DrawTraceExcerpt(short), work, election, DrawTraceExcerpt(&trace.Trace{}))
}

func TestWrapInto(t *testing.T) {
	for text, want := range map[string][]string{
		"":                        nil,
		"one two three":           {"one two", "three"},
		"one two three four five": {"one two", "three f…"},
		"überlänglich ß":          {"überlän…", "ß"},
	} {
		if got := wrapInto(text, 8, 2); !slices.Equal(got, want) {
			t.Errorf("wrapInto(%q) = %q, want %q", text, got, want)
		}
	}
}
