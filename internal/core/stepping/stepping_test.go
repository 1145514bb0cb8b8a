package stepping

import (
	"testing"

	"dmalloc/internal/core/observe/raftlog"
)

// logOf returns a follower whose entries 1, 2 and so on have the given terms.
func logOf(commit uint64, terms ...uint64) raftlog.Replica {
	r := raftlog.Replica{Role: raftlog.Follower, Term: 9, Commit: commit, First: 1, Last: uint64(len(terms))}
	for i, term := range terms {
		r.Entries = append(r.Entries, raftlog.Entry{Index: uint64(i + 1), Term: term})
	}
	return r
}

func TestFateOf(t *testing.T) {
	for name, c := range map[string]struct {
		log  raftlog.Replica
		want Fate
	}{
		"stored, but not committed":      {logOf(2, 1, 2, 2), Undecided},
		"replaced, but not committed":    {logOf(1, 1, 3, 3), Undecided},
		"committed":                      {logOf(4, 1, 2, 2, 3), Committed},
		"another entry is committed":     {logOf(3, 1, 2, 3), Discarded},
		"an earlier one of a later term": {logOf(2, 1, 3), Discarded},
	} {
		if got := FateOf(raftlog.Entry{Index: 3, Term: 2}, raftlog.View{Replicas: []raftlog.Replica{c.log}}); got != c.want {
			t.Errorf("%s: got fate %d, want %d", name, got, c.want)
		}
	}
}

// STEPPING3, for the steps that the lessons do not show.
func TestExplain(t *testing.T) {
	follower := func(terms []uint64, sent ...raftlog.Message) Replica {
		return Replica{Replica: logOf(1, terms...), Pending: sent}
	}
	leader := func(match uint64) Replica {
		r := Replica{Replica: logOf(1, 1, 2, 9), Voters: 3}
		r.Role, r.Followers = raftlog.Leader, []raftlog.Progress{{Node: 1, Match: match}, {Node: 2}}
		return r
	}
	own, refusal := []uint64{1, 2}, raftlog.Message{ID: 7, Rejected: true}
	for _, c := range []struct {
		m             raftlog.Message
		before, after Replica
		want          string
	}{
		{raftlog.Message{Kind: "append", Term: 8}, follower(own), follower(own), "ignores it, because term 8 is older than its own term 9"},
		{raftlog.Message{Kind: "append", Term: 9, Index: 3, Count: 1, LogTerm: 4}, follower(own), follower(own, refusal), "rejects it, because its entry 2 has term 2, not term 4"},
		{raftlog.Message{Kind: "append", Term: 9, Index: 4, Count: 1, LogTerm: 4}, follower(own), follower(own, refusal), "rejects it, because it has no entry 3"},
		{raftlog.Message{Kind: "append", Term: 9, Index: 3, Count: 2}, follower(own), follower([]uint64{1, 9, 9}), "discards its entry 2, and syncs entries 2-3"},
		{raftlog.Message{Kind: "vote", Term: 9}, follower(own), follower(own, refusal), "refuses, because its own log is more up to date: last is 2 (term 2)"},
		{raftlog.Message{Kind: "ack", Term: 9, From: 1, Index: 2}, leader(0), leader(2), "cannot commit entry 2 by counting, because it is from an earlier term"},
	} {
		if got := Explain(c.m, c.before, c.after).Text; got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestExplainGivesTheTermsOfOverwrittenEntries(t *testing.T) {
	m := raftlog.Message{Kind: "append", Term: 9, Index: 4, Count: 3}
	before := Replica{Replica: logOf(1, 1, 2)}
	after := Replica{Replica: logOf(1, 1, 7, 7, 9)}

	const want = "discards its entry 2 (term 2), and syncs entries 2-4 (terms 7-9)"
	if got := Explain(m, before, after).Detailed; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
