package trace

import (
	"strings"
	"testing"

	"dmalloc/message"
)

// busyElection has ten campaigns that node 2 loses, one that node 1 wins, a hundred writes of another client, and a second company.
func busyElection() Trace {
	s, winner := new(script), new(message.NodeID(1))
	for i := range int64(10) {
		s.local(50*i, 2, Event{Kind: Timeout, Term: 2})
		s.send(50*i+1, 2, 1, Event{Kind: PreVote, Term: 3})
	}
	s.local(900, 0, Event{Kind: Timeout, Company: 2})
	s.local(1000, 1, Event{Kind: Timeout, Term: 2})
	s.local(1500, 1, Event{Kind: Leader, Term: 3, Other: winner})
	for _, n := range []message.NodeID{0, 2} {
		s.send(1100, 1, n, Event{Kind: PreVote, Term: 3})
		s.send(1200, n, 1, Event{Kind: PreVoteReply, Term: 3})
		s.send(1300, 1, n, Event{Kind: Vote, Term: 3, Index: 8, LogTerm: 2})
		s.send(1400+70*int64(n), n, 1, Event{Kind: VoteReply, Term: 3}) // too late from node 2
		s.send(1600, 1, n, Event{Kind: Append, Term: 3, Index: 9, Count: 1, Commit: 8, Detail: NoOp})
		for i := uint64(10); i < 110; i++ {
			s.send(1000*int64(i), 1, n, Event{Kind: Append, Term: 3, Index: i, Count: 1, Commit: i - 1})
		}
	}
	s.local(1550, 1, Event{Kind: Sync, Term: 3, Index: 9, Count: 1})
	s.local(1700, 1, Event{Kind: Commit, Term: 3, Index: 9, Count: 1})
	return Build(s.lanes(0, 1, 2), threeOwners)
}

func TestSummaryOfElection(t *testing.T) {
	const want = `
     ms  node         event in company 1
  1.000  n1           election timeout
  1.100  n1 -> n0,n2  request pre-votes for term 3
  1.200  n0,n2 -> n1  grant the pre-vote
  1.300  n1 -> n0,n2  request votes for term 3 (last entry 8, term 2)
  1.400  n0 -> n1     grant the vote
  1.500  n1           become the leader of term 3
  1.550  n1           sync entry 9
  1.600  n1 -> n0,n2  append entry 9 (term 3, no-op)
  1.700  n1           commit entry 9
`
	tr := busyElection()
	if got := tr.Summary(2, 80, 16); got != want[1:] {
		t.Errorf("got\n%swant%s", got, want)
	}
	for rows := 3; rows < 50; rows++ {
		if got := tr.Summary(1, 50, rows); got == "" || strings.Count(got, "\n") > rows {
			t.Errorf("in %d rows:\n%s", rows, got)
		}
	}
}

func TestExcerpt(t *testing.T) {
	tr := busyElection()
	e := tr.Excerpt(2, 15)
	got := table(e.Lines, []message.CompanyID{e.Company}, 80)
	if want := tr.Summary(2, 80, 16); got != want || !e.Summary || e.Omitted != 0 {
		t.Errorf("the excerpt %+v is\n%swant the summary\n%s", e, got, want)
	}

	s := new(script)
	for i := range uint64(30) {
		s.send(1000*int64(i), 1, 2, Event{Kind: Append, Term: 3, Index: i + 1, Count: 1, Commit: i})
	}
	tr = Build(s.lanes(0, 1, 2), threeOwners)
	all := tr.Lines()
	if e := tr.Excerpt(1, len(all)); len(e.Lines) != len(all) || e.Summary || e.Omitted != 0 {
		t.Errorf("the excerpt of a trace that fits is %+v, want all %d lines", e, len(all))
	}
	e = tr.Excerpt(1, 10)
	hasEnds := e.Lines[0].Text == all[0].Text && e.Lines[9].Text == all[len(all)-1].Text
	if !hasEnds || e.Summary || e.Omitted != len(all)-10 {
		t.Errorf("the excerpt of ordinary work is %+v, want the first and the last 5 of %d lines", e, len(all))
	}
}

func TestSummaryOfMembershipChange(t *testing.T) {
	s, learner := new(script), new(message.NodeID(2))
	for _, c := range []message.CompanyID{1, 2, 3} {
		s.send(100, 0, 1, Event{Kind: Append, Company: c, Term: 2, Index: 10, Count: 2, Change: Joins, Other: learner, Last: 9})
		s.send(200, 0, 2, Event{Kind: Snapshot, Company: c, Index: 10, Size: 100})
		s.local(300, 2, Event{Kind: Restore, Company: c, Index: 10})
		s.send(400, 0, 1, Event{Kind: Append, Company: c, Term: 2, Index: 11, Count: 1, Change: Promoted, Other: learner, Last: 11})
		s.send(500, 0, 1, Event{Kind: Append, Company: c, Term: 2, Index: 12, Count: 1, Detail: Membership}) // without the details of the change
		s.local(900_000, 1, Event{Kind: Restore, Company: c, Index: 10})
	}
	const want = `
     ms  node      event in company 2
  0.100  n0 -> n1  append entry 9: n2 joins as a learner
  0.200  n0 -> n2  snapshot up to entry 10 (100 bytes)
  0.300  n2        load a snapshot up to entry 10
  0.400  n0 -> n1  append entry 11: n2 is promoted to a voter
  0.500  n0 -> n1  append entry 12 (term 2, membership change)
900.000  n1        load a snapshot up to entry 10
`
	tr := Build(s.lanes(0, 1, 2), threeOwners)
	if got := tr.Summary(2, 80, 16); got != want[1:] {
		t.Errorf("got\n%swant%s", got, want)
	}
}

func TestWriteHasNoSummary(t *testing.T) {
	tr := Build(write().lanes(Shell, 0, 1, 2), threeOwners)
	if got := tr.Summary(1, 80, 3); got != "" {
		t.Error(got)
	}
}
