package raft

import (
	"strings"
	"testing"

	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/stepping"
)

func TestBroadcastsShareALine(t *testing.T) {
	all := []raftlog.Message{{ID: 1, To: 1, Text: "a"}, {ID: 2, To: 2, Text: "a"}, {ID: 3, To: 3, Text: "a"}, {ID: 4, To: 3, Text: "a"},
		{ID: 6, From: 1, Text: "b"}, {ID: 8, From: 2, Text: "b"}}
	want := "pending:\n  1-3  n0 -> n1,n2,n3  a\n  4  n0 -> n3  a\n  6,8  n1,n2 -> n0  b"
	if got := strings.Join(pendingLines(raftlog.View{Pending: all}, false), "\n"); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	steps := []stepping.Step{{Message: &all[0], Node: 1, Text: "agrees", Sent: []uint64{6}}, {Message: &all[1], Node: 2, Text: "agrees", Sent: []uint64{8}},
		{Message: &all[2], Node: 3, Text: "refuses"}, {Node: 4, Text: "times out"}}
	want = "1,2  n0 -> n1,n2  a\n  each of n1,n2 agrees; sends 6,8\n3  n0 -> n3  a\n  n3 refuses\nn4 times out\n"
	if got := stepsText(steps, 0); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestOnlyATerminalGetsTheLongerWording(t *testing.T) {
	steps := []stepping.Step{
		{Node: 1, Text: "discards", Detailed: "discards term 3", Sent: []uint64{24}},
		{Node: 4, Text: "times out", Sent: []uint64{25, 26}},
	}
	for width, want := range map[int]string{
		80: "n1 discards term 3; sends message 24\nn4 times out; sends 25,26\n",
		0:  "n1 discards; sends 24\nn4 times out; sends 25,26\n",
	} {
		if got := stepsText(steps, width); got != want {
			t.Errorf("at width %d, got\n%s\nwant\n%s", width, got, want)
		}
	}
}

func TestOnlyATerminalFoldsMessages(t *testing.T) {
	v := raftlog.View{
		Replicas: []raftlog.Replica{{Node: 0, Role: raftlog.Leader, Term: 3}, {Node: 1}, {Node: 2, State: "dead"}},
		Pending: []raftlog.Message{
			{ID: 1, To: 1, Kind: "vote", Term: 3, Text: "vote"},
			{ID: 2, To: 2, Kind: "vote", Term: 3, Text: "vote"},
			{ID: 3, To: 1, Kind: "append", Term: 3, Text: "append"},
			{ID: 4, To: 2, Kind: "append", Term: 3, Text: "append"},
		},
	}
	for fold, want := range map[bool]string{
		true:  "pending:\n  3  n0 -> n1  append\n  (for a past election or leader: 1,2; for dead nodes: 4)",
		false: "pending:\n  1,2  n0 -> n1,n2  vote\n  3,4  n0 -> n1,n2  append",
	} {
		if got := strings.Join(pendingLines(v, fold), "\n"); got != want {
			t.Errorf("with fold = %t, got\n%s\nwant\n%s", fold, got, want)
		}
	}
}
