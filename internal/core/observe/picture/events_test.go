package picture

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// lines formats events with their seconds since the start.
func lines(all []Event) string {
	var b strings.Builder
	for i, e := range all {
		if i > 0 && e.ID <= all[i-1].ID {
			b.WriteString("OUT OF ORDER ")
		}
		fmt.Fprintf(&b, "%.1f %s: %s\n", float64(e.AtMS-start)/1000, e.Kind, e.Text)
	}
	return b.String()
}

const start = 1_700_000_000_000

func happened(number uint64, seconds float64, what message.LauncherEventKind, node int, text string) message.LauncherEvent {
	h := message.LauncherEvent{Number: number, AtMS: start + int64(seconds*1000), What: what, Text: text}
	if node >= 0 {
		id := message.NodeID(node)
		h.Node = &id
	}
	return h
}

func led(company, term, leader int, from, gap float64) message.Tenure {
	return message.Tenure{Company: message.CompanyID(company), Term: uint64(term), Leader: message.NodeID(leader), FromMS: start + int64(from*1000), GapMS: int64(gap * 1000)}
}

// at returns the state of cluster() at a given second, with some nodes down.
func at(second float64, state string, nodes ...message.NodeID) *State {
	v := cluster()
	v.AtMS = start + int64(second*1000)
	for _, n := range nodes {
		delete(v.Statuses, n)
		v.Processes[n] = state
	}
	s := drawn(v)
	return &s
}

func TestStory(t *testing.T) {
	var y Timeline
	chronicle := []message.LauncherEvent{happened(1, 0, message.ClusterUp, -1, ""), happened(2, 5, message.NodeKilled, 1, ""), happened(3, 7, message.FaultBegan, -1, "slow 0 1 20ms"),
		happened(4, 8, message.FaultEnded, -1, "slow 0 1 20ms"), happened(5, 9, message.NodeDied, 2, "signal: killed")}
	elections := []message.Tenure{led(0, 1, 2, -2, 0), led(0, 2, 1, -1, 0.5), led(0, 3, 0, 5.4, 0.31), led(1, 2, 1, 0.2, 0), led(1, 4, 2, 5.5, 0.4)}
	y.Tell(at(4, ""), chronicle[:1], elections[:1])
	s := at(6, "dead", 1)
	leader := message.NodeID(2)
	if s.Companies[1].Term, s.Companies[1].Leader = 4, &leader; !y.Behind(s) {
		t.Error("nobody has told of the leader in term 4")
	}
	y.Tell(s, chronicle[:2], elections)
	if y.Behind(s) || s.Nodes[1].SinceMS != start+5000 || s.Nodes[0].SinceMS != 0 {
		t.Errorf("node 1 has been dead since %d", s.Nodes[1].SinceMS)
	}
	y.Tell(at(8, "dead", 1), chronicle[1:], nil)
	y.Tell(at(10, "dead", 1, 2), nil, nil)
	s = at(12, "dead", 1, 2)
	y.Tell(s, nil, nil)
	want := `0.0 member: the cluster is up
5.0 node: node 1 killed
5.4 leader: the directory: node 0 elected leader in term 3, after 0.31 s without a leader
5.5 leader: company 1: node 2 elected leader in term 4, after 0.40 s without a leader
6.0 verdict: unavailable: VERDICT
7.0 fault: slow 0 1 20ms
8.0 fault: healed: slow 0 1 20ms
9.0 node: node 2 died unexpectedly (signal: killed)
`
	if got := lines(s.Events); got != strings.ReplaceAll(want, "unavailable: VERDICT", s.Events[4].Text) || !strings.HasPrefix(s.Events[4].Text, string(health.Unavailable)) {
		t.Errorf("%s\nwant %s", got, want)
	}
}

// A brief condition is not reported, unless states arrive infrequently.
func TestBriefChangesAreDebounced(t *testing.T) {
	for name, c := range map[string]struct {
		states []*State
		want   string
	}{
		"a late answer":  {[]*State{at(1, ""), at(2, "silent", 2), at(3, "silent", 2), at(4, ""), at(5, "")}, "2.0 verdict degraded, 4.0 verdict healthy"},
		"one late state": {[]*State{at(1, ""), at(2, "silent", 2), at(2.5, ""), at(3, "")}, ""},
		"silent": {[]*State{at(1, ""), at(2, "silent", 2), at(3, "silent", 2), at(5, "silent", 2), at(6, ""), at(7, "")},
			"2.0 node unreachable, 2.0 verdict degraded, 6.0 node reachable, 6.0 verdict healthy"},
		"seldom": {[]*State{at(1, ""), at(60, "silent", 2)}, "60.0 node unreachable, 60.0 verdict degraded"},
	} {
		var y Timeline
		var s *State
		for _, s = range c.states {
			y.Tell(s, nil, nil)
		}
		var words []string
		for _, e := range s.Events {
			word, _, _ := strings.Cut(strings.TrimPrefix(e.Text, "node 2 is "), " ")
			words = append(words, fmt.Sprintf("%.1f %s %s", float64(e.AtMS-start)/1000, e.Kind, strings.TrimSuffix(word, ":")))
		}
		slices.Sort(words)
		if got := strings.Join(words, ", "); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestOwnersMove(t *testing.T) {
	var y Timeline
	before, joins, after := at(1, ""), at(2, ""), at(3, "")
	joins.Companies[1].Owners = append(slices.Clone(before.Companies[1].Owners), Owner{3, Joins})
	after.Companies[1].Owners = append(slices.Clone(before.Companies[1].Owners[1:]), Owner{3, Owns})
	for _, s := range []*State{before, joins, after} {
		y.Tell(s, nil, nil)
	}
	if got := lines(after.Events); got != "3.0 member: company 1: node 3 replaced node 0, to balance the replicas\n" {
		t.Error(got)
	}
}

// A learner that is unreachable has the mark Away, and is still no voter. The cause is the one at the start of the move.
func TestMoveWithUnreachableLearner(t *testing.T) {
	var y Timeline
	before, joins, after := at(1, ""), at(2, ""), at(3, "")
	before.Nodes[0].State = "dead"
	joins.Companies[1].Owners = append(slices.Clone(before.Companies[1].Owners), Owner{3, Away})
	joins.Companies[1].Learners = []message.NodeID{3}
	after.Companies[1].Owners = append(slices.Clone(before.Companies[1].Owners[1:]), Owner{3, Owns})
	for _, s := range []*State{before, joins, after} {
		y.Tell(s, nil, nil)
	}
	if got := lines(after.Events); got != "3.0 member: company 1: node 3 replaced node 0, because node 0 was dead\n" {
		t.Error(got)
	}
}

// EVENT1, EVENT2, EVENT3: a history gives the same events however its reports are repeated, ordered or split.
func TestEventsDoNotDependOnInputOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		second := rapid.Map(rapid.IntRange(1, 12), func(i int) float64 { return float64(i) / 1000 }) // many at the same time
		var chronicle []message.LauncherEvent
		for i := range rapid.IntRange(0, 2*maxEvents).Draw(t, "happenings") {
			what := rapid.SampledFrom([]message.LauncherEventKind{message.NodeKilled, message.NodeDied, message.NodeCaughtUp, message.FaultBegan, "news"}).Draw(t, "what")
			chronicle = append(chronicle, happened(uint64(i+1), second.Draw(t, "at"), what, i%5, rapid.SampledFrom([]string{"", "a", "b", "c"}).Draw(t, "text")))
		}
		var elections []message.Tenure
		for term := range rapid.IntRange(0, 8).Draw(t, "terms") {
			elections = append(elections, led(1, term+1, term%3, float64(term), 0.1))
		}
		var once, often Timeline
		want := at(100, "")
		once.Tell(want, chronicle, elections)
		parts := rapid.Permutation(chronicle).Draw(t, "order")
		for len(parts) > 0 {
			n := rapid.IntRange(1, len(parts)).Draw(t, "part")
			often.Tell(at(100, ""), parts[:n], elections[:rapid.IntRange(0, len(elections)).Draw(t, "known")])
			parts = parts[n:]
		}
		again := rapid.IntRange(0, len(chronicle)).Draw(t, "again")
		got := at(100, "")
		often.Tell(got, chronicle[:again], elections)
		if !reflect.DeepEqual(got.Events, want.Events) {
			t.Fatalf("%s\nwant %s", lines(got.Events), lines(want.Events))
		}
		if len(got.Events) > maxEvents || strings.Contains(lines(got.Events), "OUT OF ORDER") {
			t.Fatal(lines(got.Events))
		}
	})
}

// Ids survive JavaScript, whose numbers are exact up to 2^53, also in the year 2200.
func TestIdsAreExactInBrowsers(t *testing.T) {
	var y Timeline
	y.add(Event{AtMS: 7_258_118_400_000, Text: "x"})
	if id := y.events[0].ID; id >= 1<<53 {
		t.Error(id)
	}
}
