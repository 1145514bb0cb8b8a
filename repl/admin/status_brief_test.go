package admin

import (
	"strings"
	"testing"

	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// sevenFaults is a report on 20 nodes, with every kind of line that `status` has for faults.
func sevenFaults() health.Report {
	r := health.Report{
		State:     health.Unavailable,
		Verdict:   "unavailable: company 7 is held, companies 8,9 have no majority; " + strings.Repeat("or revive 8 and resume 12, ", 8),
		Cluster:   health.Cluster{ID: "8d3e382b14ba3f0e", Nodes: 20, Answering: 16, Replicas: 3, Acks: "majority"},
		Registers: health.Registers{NoneSeen: true, Unavailable: 1},
		Faults: []health.Fault{
			{Kind: "kill", Fault: "kill 8"},
			{Kind: "kill", Fault: "kill 9"},
			{Kind: "pause", Fault: "pause 12"},
			{Fault: "slow 0 1 20ms"},
			{Fault: "drop 4 5 10%"},
			{Fault: "disk full 15"},
			{Fault: "raft hold 7"},
		},
		Companies: []health.Company{
			{ID: 0, State: health.Degraded, Why: "1 of 5 owners missing"},
			{ID: 7, State: health.Unavailable, Why: health.Held},
			{ID: 8, State: health.Unavailable, Why: "1 of 3 owners available, 2 needed"},
			{ID: 10, State: health.Degraded, Why: "1 of 3 owners missing"},
		},
	}
	for id := range message.NodeID(20) {
		r.Nodes = append(r.Nodes, health.Node{ID: id, State: "alive", Answers: true})
	}
	for id, state := range map[message.NodeID]string{8: "dead", 9: "dead", 12: "paused", 15: "dead"} {
		r.Nodes[id] = health.Node{ID: id, State: state}
	}
	return r
}

func TestStatusFitsASmallScreen(t *testing.T) {
	const rows = 22
	got := screenStatusText(sevenFaults(), 80, rows)
	if lines := strings.Count(got, "\n"); lines > rows {
		t.Errorf("`status` has %d lines, want at most %d:\n%s", lines, rows, got)
	}

	words := strings.Join(strings.Fields(got), " ")
	for _, want := range []string{
		"nodes 8,9: dead (killed)",
		"node 12: paused",
		"node 15: dead",
		"injected faults: slow 0 1 20ms; drop 4 5 10%; disk full 15; run `heal` to end them",
		"company 7: held",
		"16 of 20 nodes reachable",
	} {
		if !strings.Contains(words, want) {
			t.Errorf("`status` lacks %q:\n%s", want, got)
		}
	}

	if tall := screenStatusText(sevenFaults(), 80, 50); !strings.Contains(tall, "replication: ") {
		t.Errorf("on a tall screen, `status` lacks the settings:\n%s", tall)
	}
}

func TestStatusSpeaksOfWhatTheUserKnows(t *testing.T) {
	r := sevenFaults()
	r.Registers.Moving = true
	got := screenStatusText(r, 200, 0)
	for _, want := range []string{"the directory: degraded", "16 of 20 nodes and 0 of 3 companies are healthy\n"} {
		if !strings.Contains(got, want) {
			t.Errorf("`status` lacks %q:\n%s", want, got)
		}
	}
	if strings.Contains(got, "register") {
		t.Errorf("`status` mentions registers, although no node is known to store one:\n%s", got)
	}

	r.Registers.NoneSeen = false
	r.Registers.State = health.Unavailable
	if got := screenStatusText(r, 200, 0); !strings.Contains(got, "registers: unavailable") {
		t.Errorf("`status` does not say that the registers in use are unavailable:\n%s", got)
	}
}

func TestToleranceUnderAHold(t *testing.T) {
	held := health.Company{
		ID:      1,
		State:   health.Unavailable,
		Why:     health.Held,
		Owners:  []message.NodeID{0, 1, 2, 3, 4},
		Missing: []message.NodeID{0},
	}
	got := toleranceText(health.Report{Companies: []health.Company{held}})
	if want := "company 1 has 4 of 5 owners available, and a majority is 3"; got != want {
		t.Errorf("toleranceText = %q, want %q", got, want)
	}
}
