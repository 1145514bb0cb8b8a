package dotgen

import (
	"strings"
	"testing"

	"dmalloc/internal/core/observe/trace"
)

func TestDrawTrace(t *testing.T) {
	arrived := int64(90)
	tr := &trace.Trace{Command: "w", Steps: []trace.Step{
		{Event: trace.Event{Node: trace.Shell, Kind: trace.Note}, Text: "\"\\N\x1b<b>"},
		{Event: trace.Event{US: 80, Kind: trace.Append, Way: trace.Sent, To: 1, Count: 1}, Text: "append", ArrivedUS: &arrived},
		{Event: trace.Event{US: 81, Kind: trace.Append, Way: trace.Sent, To: 2, Count: 1}, Text: "append", Lost: true},
	}}
	for i := range uint64(maxTraceRows) {
		tr.Steps = append(tr.Steps, trace.Step{Event: trace.Event{US: 100, Node: 1, Kind: trace.Sync, Index: i}, Text: "sync"})
	}
	text := DrawTrace(tr)
	valid(t, text)
	for _, want := range []string{`"lane_shell"`, `"lane_n0"`, `"lane_n1"`, `"lane_n2"`, `n0: append: DROPPED`, `arrowhead=tee`, `shell: \"\\N\\x1b<b>`, "3 later lines are not shown"} {
		if !strings.Contains(text, want) {
			t.Errorf("the graph lacks %s", want)
		}
	}
	if !strings.Contains(render(t, text, "svg"), "lane_n2") {
		t.Error("the picture lacks a lane")
	}
}

func TestTraceOfOneCompanyNamesIt(t *testing.T) {
	step := trace.Step{Event: trace.Event{Node: 1, Company: 19, Kind: trace.Sync}, InCompany: true, Text: "sync"}
	text := DrawTraceExcerpt(&trace.Trace{Command: "kill", Steps: []trace.Step{step}})
	if want := "trace of `kill` in company 19"; !strings.Contains(text, want) {
		t.Errorf("the title lacks %q:\n%s", want, text)
	}
}
