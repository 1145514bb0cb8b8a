package raft

import (
	"strings"
	"testing"

	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/message"
)

func TestLegendExplainsOnlyWhatIsShown(t *testing.T) {
	for want, r := range map[string]raftlog.Replica{
		"":                              {Term: 2, Last: 1, Entries: []raftlog.Entry{{Index: 1, Term: 2}}},
		"a dot marks":                   {Term: 2, Last: 1, State: "dead"},
		"1:12 means 12 in generation 1": {Term: 1<<message.TermBits + 12},
	} {
		v := raftlog.View{Replicas: []raftlog.Replica{r}}
		_, rows := grid(v, []uint64{1}, false)
		if got := strings.Join(legend(v, rows), ""); !strings.HasPrefix(got, want) || want == "" && got != "" {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestADeadLeaderIsNotShownAsASecondLeader(t *testing.T) {
	v := raftlog.View{Replicas: []raftlog.Replica{{Node: 4, Role: raftlog.Leader, Term: 7, State: "dead"}}}
	for forPeople, want := range map[bool]string{
		true:  "node,state,role,term,vote,commit: n4,dead,was leader,7,-,-",
		false: "node,role,term,vote,commit,state: n4,leader,7,-,-,dead",
	} {
		columns, rows := grid(v, nil, forPeople)
		if got := strings.Join(columns, ",") + ": " + strings.Join(rows[0], ","); got != want {
			t.Errorf("with forPeople = %t, got %q, want %q", forPeople, got, want)
		}
	}
}

func TestACommittedEntryIsNotSaidToBeOnAMinority(t *testing.T) {
	entries := []raftlog.Entry{{Index: 5, Term: 2, Text: "write"}}
	for commit, want := range map[uint64]string{4: "term 2, only on n0: write", 5: "term 2: write"} {
		v := raftlog.View{Replicas: []raftlog.Replica{
			{Node: 0, Commit: commit, First: 5, Last: 5, Entries: entries},
			{Node: 1, Commit: commit, First: commit + 1, Last: commit}, // has compacted its whole log
			{Node: 2, Commit: 4, Last: 4, State: "dead"},
		}}
		if got := strings.Join(describeEntries(v, []uint64{5}), ""); !strings.Contains(got, want) {
			t.Errorf("with the commit index %d, got %q, want %q", commit, got, want)
		}
	}
}
