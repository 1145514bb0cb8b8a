package trace

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"dmalloc/message"
)

var threeOwners = &message.Directory{Companies: []message.Company{{}, {ID: 1, Owners: []message.Owner{{Node: 0}, {Node: 1}, {Node: 2}}}}}

// script builds the lanes of a story. Its events are in company 1 unless they name another.
type script struct{ events []Event }

func (s *script) local(us int64, node message.NodeID, e Event) {
	if e.US, e.Node = us, node; e.Company == 0 {
		e.Company = 1
	}
	s.events = append(s.events, e)
}

// send adds a message that arrives after 10 µs.
func (s *script) send(us int64, from, to message.NodeID, e Event) {
	e.From, e.To, e.Way = from, to, Sent
	s.local(us, from, e)
	e.Way = Received
	s.local(us+10, to, e)
}

func (s *script) lanes(nodes ...message.NodeID) (lanes []Lane) {
	for _, n := range nodes {
		l := Lane{Node: n, Live: n != Shell, Events: slices.DeleteFunc(slices.Clone(s.events), func(e Event) bool { return e.Node != n })}
		slices.SortStableFunc(l.Events, func(a, b Event) int { return int(a.US - b.US) })
		lanes = append(lanes, l)
	}
	return lanes
}

func write() *script {
	s := new(script)
	entry := Event{Kind: Append, Term: 2, Index: 9, Count: 1, Commit: 8}
	s.send(0, Shell, 0, Event{Kind: Request, Op: message.WRITE, ID: 7, Address: 0x500000001000, Size: 5})
	s.send(80, 0, 1, entry)
	s.send(81, 0, 2, entry)
	s.local(400, 0, Event{Kind: Sync, Term: 2, Index: 9, Count: 1})
	s.local(500, 1, Event{Kind: Sync, Term: 2, Index: 9, Count: 1})
	s.send(510, 1, 0, Event{Kind: Ack, Term: 2, Index: 9})
	s.local(600, 0, Event{Kind: Apply, Term: 2, Index: 9, Count: 1, Op: message.WRITE})
	s.local(605, 0, Event{Kind: Commit, Term: 2, Index: 9, Count: 1}) // reported late
	s.send(620, 0, Shell, Event{Kind: Reply, Op: message.WRITE, ID: 7, Term: 2, Index: 9})
	s.local(800, 2, Event{Kind: Sync, Term: 2, Index: 9, Count: 1})
	s.send(810, 2, 0, Event{Kind: Ack, Term: 2, Index: 9})
	return s
}

func expectText(t *testing.T, tr Trace, want string) {
	t.Helper()
	if got := tr.Text(80); got != want[1:] {
		t.Errorf("got\n%swant%s", got, want)
	}
}

const writeText = `
     ms  node         event in company 1
  0.000  shell -> n0  WRITE 5 bytes at 0x500000001000
  0.080  n0 -> n1,n2  append entry 9 (term 2)
  0.400  n0           sync entry 9
  0.500  n1 -> n0     sync entry 9, acknowledge
  0.600  n0           commit entry 9: confirmed by 2 of 3 owners
  0.600  n0 -> shell  apply entry 9 (WRITE), reply
  0.800  n2 -> n0     sync entry 9, acknowledge
`

func TestGenerationIsExplained(t *testing.T) {
	s := write()
	for i := range s.events {
		s.events[i].Term += 1 << message.TermBits
	}
	if notes := Build(s.lanes(Shell, 0, 1, 2), threeOwners).Notes; len(notes) != 1 || !strings.Contains(notes[0], " in generation 1;") {
		t.Errorf("got the notes %q", notes)
	}
}

func TestWriteOmitsOtherActivity(t *testing.T) {
	s := write()
	s.send(100, 0, 1, Event{Kind: Heartbeat, Term: 2})
	s.send(110, 2, 1, Event{Kind: Append, Company: 2, Term: 2, Index: 9, Count: 1})
	s.local(120, 0, Event{Kind: Request, Way: Received, From: Shell, Op: message.WRITE, ID: 99}) // of another client
	s.send(700, 0, 1, Event{Kind: Append, Term: 2, Index: 10, Count: 1, Commit: 9})
	s.local(900, 0, Event{Kind: Reply, Way: Sent, To: Shell, Op: message.WRITE, ID: 99, Index: 10})
	tr := Build(s.lanes(Shell, 0, 1, 2), threeOwners)
	expectText(t, tr, writeText)
	got, _ := json.Marshal(tr.Steps[1])
	if want := `{"ms":0.080,"node":0,"kind":"append","to":1,"company":1,"term":2,"index":9,"entries":1,"arrived_ms":0.090,"text":"append entry 9 (term 2)"}`; string(got) != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

// TRACE2.
func TestCausesPrecedeEffectsWhateverTheClocks(t *testing.T) {
	for seed := range uint64(300) {
		random, lanes := rand.New(rand.NewPCG(seed, 0)), write().lanes(Shell, 0, 1, 2)
		for i := range lanes[1:] {
			l, skew := &lanes[i+1], random.Int64N(4001)-2000
			l.UncertaintyUS = 2000
			for j := range l.Events {
				l.Events[j].US += skew
			}
		}
		tr := Build(lanes, threeOwners)
		var story []string
		for i, s := range tr.Steps {
			if story = append(story, fmt.Sprint(Name(s.Node), " ", s.Kind)); i > 0 && s.US < tr.Steps[i-1].US || s.Way == Sent && *s.ArrivedUS < s.US {
				t.Fatalf("seed %d: time runs backward at step %d:\n%s", seed, i, tr.Text(0))
			}
		}
		last := -1
		for _, step := range []string{"shell request", "n0 append", "n1 sync", "n1 ack", "n0 commit", "n0 apply", "n0 reply"} {
			at := slices.Index(story, step)
			if at <= last {
				t.Fatalf("seed %d: %s is out of order:\n%s", seed, step, tr.Text(0))
			}
			last = at
		}
		if len(tr.Notes) != 1 || !strings.Contains(tr.Notes[0], "estimates (±2.000 ms)") {
			t.Fatalf("notes: %q", tr.Notes)
		}
	}
}

func TestClock(t *testing.T) {
	var c Clock
	c.Observe(1000, 5100, 1400)
	c.Observe(2000, 6190, 2200) // together: the node is 3990 to 4100 µs ahead
	for _, sameName := range []bool{false, true} {
		if offset, uncertainty := c.Offset(sameName); offset != -4045 || uncertainty != 56 {
			t.Errorf("offset %d ± %d", offset, uncertainty)
		}
	}
	c.Observe(3000, 3050, 3100) // the clock was set
	if offset, uncertainty := c.Offset(true); offset != 0 || uncertainty != 0 {
		t.Errorf("one machine: offset %d ± %d", offset, uncertainty)
	}
	if _, uncertainty := c.Offset(false); uncertainty == 0 {
		t.Error("the times of another machine are exact")
	}
}

// TRACE3.
func TestMissingLaneIsNotReconstructed(t *testing.T) {
	expectText(t, Build(write().lanes(Shell, 1), threeOwners), `
     ms  node         event in company 1
  0.000  shell -> n0  WRITE 5 bytes at 0x500000001000
  0.090  n0 -> n1     append entry 9 (term 2) (on arrival)
  0.500  n1 -> n0     sync entry 9, acknowledge
  0.630  n0 -> shell  reply
`)
}

func TestElectionExplainsRefusals(t *testing.T) {
	s, n0, n1 := new(script), new(message.NodeID(0)), new(message.NodeID(1))
	for i := range int64(5) {
		s.local(i*1000, 2, Event{Kind: Timeout, Term: 2})
		s.send(i*1000+1, 2, 1, Event{Kind: PreVote, Term: 3, Index: 8, LogTerm: 2, Other: n0})
	}
	s.send(5000, 2, 1, Event{Kind: PreVote, Term: 3, Index: 8, LogTerm: 2})
	s.send(5100, 1, 2, Event{Kind: PreVoteReply, Term: 2, Rejected: true})
	s.send(6000, 2, 1, Event{Kind: PreVote, Term: 4, Index: 8, LogTerm: 2})
	s.send(6100, 1, 2, Event{Kind: PreVoteReply, Term: 4, Rejected: true})
	s.send(7100, 1, 2, Event{Kind: VoteReply, Term: 5, Rejected: true, Other: n1})
	s.send(8100, 1, 2, Event{Kind: VoteReply, Term: 6, Rejected: true})
	s.local(9000, 1, Event{Kind: VoteReply, Way: Withheld, From: 1, To: 2, Term: 7})
	for _, way := range []Way{Sent, Dropped} {
		s.local(9900, 1, Event{Kind: Append, Way: way, From: 1, To: 0, Term: 8, Index: 10, Count: 1, Detail: NoOp})
	}
	s.local(9950, 1, Event{Kind: Leader, Term: 8, Other: n1})
	expectText(t, Build(s.lanes(1, 2), threeOwners), `
     ms  node      event in company 1
  0.000  n2 -> n1  election timeout, request pre-votes for term 3
  0.011  n1        ignore the pre-vote request of n2: it still follows n0
  1.000  n2 -> n1  election timeout, request pre-votes for term 3 (3 more times)
  1.011  n1        ignore the pre-vote request of n2: it still follows n0 (3
                    more times)
  5.000  n2 -> n1  request pre-votes for term 3
  5.100  n1 -> n2  refuse the pre-vote: the log of n2 is behind its own
  6.000  n2 -> n1  request pre-votes for term 4
  6.100  n1 -> n2  refuse the pre-vote: it is already in term 4
  7.100  n1 -> n2  refuse the vote: it has voted for itself
  8.100  n1 -> n2  refuse the vote: the log of n2 is behind its own
  9.000  n1        withhold its vote for n2: a leader lease may still be valid
  9.900  n1        become the leader of term 8
  9.900  n1 -> n0  append entry 10 (term 8, no-op): DROPPED
`)
}

func TestRefusedAppendNamesThePreviousEntry(t *testing.T) {
	s := new(script)
	s.send(0, 0, 1, Event{Kind: Append, Term: 6, Index: 10, Count: 1, LogTerm: 5})
	s.send(100, 1, 0, Event{Kind: Ack, Term: 6, Index: 9, Last: 8, Rejected: true})
	s.send(1000, 0, 1, Event{Kind: Append, Term: 6, Index: 10, Count: 2, LogTerm: 4, FirstTerm: 5, LastTerm: 6})
	s.send(1100, 1, 0, Event{Kind: Ack, Term: 6, Index: 8, Last: 8, LogTerm: 3, Rejected: true})
	s.local(2000, 0, Event{Kind: Leader, Term: 6, Other: new(message.NodeID(0))})
	expectText(t, Build(s.lanes(0, 1), threeOwners), `
     ms  node      event in company 1
  0.000  n0        become the leader of term 6
  0.000  n0 -> n1  append entry 10 (term 6)
  0.100  n1 -> n0  reject: previous entry 9 (term 5) is missing, its log ends at
                    8
  1.000  n0 -> n1  append entries 9-10 (terms 5-6)
  1.100  n1 -> n0  reject: previous entry 8 (term 4) has term 3 in its log
`)
}

// TRACE1.
func TestEventsHoldNoUserData(t *testing.T) {
	const secret = 7355608
	for op := message.NONE; op.Valid(); op++ {
		m := &message.Message{Op: op, Value: secret, Data: []byte("7355608"), Text: "7355608"}
		if op == message.CAS {
			m.Size = secret
		}
		if got := message.JSON([]Event{OfRequest(Sent, 0, 1, m), OfReply(Sent, 1, 0, op, m)}); strings.Contains(string(got), "7355608") {
			t.Errorf("%s: %s", op, got)
		}
	}
}

// The events come from other processes, which may be of another release.
func FuzzBuild(f *testing.F) {
	f.Add(message.JSON(Batch{Events: write().events}))
	f.Add([]byte(`{"events":[{"kind":"leader"},{"kind":"commit","company":9},{"kind":"new","way":9},{"kind":"ack","way":2,"us":-5}]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		b, err := new(Cursor).Read(&message.Message{Data: data})
		if err != nil {
			return
		}
		tr := Build((&script{b.Events}).lanes(Shell, 0, 1, 2), threeOwners)
		tr.Text(40)
		if _, err := json.Marshal(tr.Steps); err != nil {
			t.Fatal(err)
		}
	})
}
