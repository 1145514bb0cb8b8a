package election

import (
	"encoding/json"
	"math"
	"reflect"
	"slices"
	"testing"

	"dmalloc/message"
)

func ballot(term uint64, candidate, voter message.NodeID, trial bool) Ballot {
	return Ballot{Vote: message.Vote{Company: 1, Term: term, For: candidate, By: voter, Yes: true, Trial: trial}, Cause: Timeout}
}

// Node 0 leads and is killed. Nodes 1 and 2 split the vote in term 3, and node 1 wins term 4.
func TestExplain(t *testing.T) {
	one, two := New(), New()
	for node, h := range map[message.NodeID]*History{1: one, 2: two} {
		h.Observe(1, 2, 0, 1000)
		own := ballot(3, node, node, false)
		own.Own = true
		h.Count(own, 2200, 800)
	}
	request := ballot(4, 1, 1, true)
	request.Own, request.SilentMS = true, 510
	one.Count(request, 2500, 800)
	request.Trial, request.SilentMS = false, 520
	one.Count(request, 2510, 800)
	two.Count(ballot(4, 1, 1, false), 2511, 800)
	two.Count(ballot(4, 1, 2, false), 2512, 800)
	one.Observe(1, 4, 1, 2513)
	one.Won(1, 4, 1, 2513)

	records := []Record{two.Record(math.MaxInt), one.Record(math.MaxInt)}
	r := Explain(records, []message.LauncherEvent{{AtMS: 2000, What: message.NodeKilled, Node: new(message.NodeID(0))}})
	if len(r.Terms) != 2 || r.Terms[0].Cause != Unknown || !slices.Equal(r.Terms[1].Votes, []message.NodeID{1, 2}) ||
		r.Terms[1].Text != "n1 heard nothing from n0 for 510 ms; n0 had been killed" {
		t.Errorf("%+v", r.Terms)
	}
	if len(r.Failures) != 2 || r.Failures[1].Text != "n2 was not elected; n2 voted for it, but no majority reached it in time" {
		t.Errorf("%+v", r.Failures)
	}
	faults := []message.LauncherEvent{{AtMS: 1, What: message.FaultBegan, Text: "slow 0 1 5ms"}, {AtMS: 2, What: message.FaultEnded, Text: "slow 0 1 5ms"},
		{AtMS: 2000, What: message.FaultBegan, Text: "partition 0|1,2"}, {AtMS: 3000, What: message.NodeKilled, Node: new(message.NodeID(0))}}
	if got := Explain(records, faults).Terms[1].Text; got != "n1 heard nothing from n0 for 510 ms; faults in effect: partition 0|1,2" {
		t.Error(got)
	}
}

// Node 1 wins at 9057. The gap begins at the last heartbeat, however late Raft reported the loss.
func TestGapAgreesWithSilence(t *testing.T) {
	for silent, text := range map[int64]string{5300: "5.3 s", 116: "116 ms"} {
		winner, voter := New(), New()
		request := ballot(3, 1, 1, true)
		request.Own, request.SilentMS = true, 50
		winner.Count(request, 2000, 12000) // an earlier attempt, after which it heard node 0 again
		request.Trial, request.SilentMS = false, silent
		winner.Count(request, 9000, 12000)
		for _, h := range []*History{winner, voter} {
			h.Observe(1, 2, 0, 1000)
			for now := int64(1000); now <= 9000; now += 500 {
				h.Heard(1, ByFollower, min(now, 9000-silent), now)
			}
			h.End(1, ByFollower)
			h.Observe(1, 3, 1, 9057)
		}
		got := Explain([]Record{voter.Record(9), winner.Record(9)}, nil).Terms[1]
		if got.GapMS != silent+57 || got.Text != "n1 heard nothing from n0 for "+text || winner.Check() != nil {
			t.Errorf("after a silence of %d ms: %+v, %v", silent, got, winner.Check())
		}
	}
}

func TestRepeatedPreVotesAreOneCampaign(t *testing.T) {
	h := New()
	for _, step := range []struct {
		at, from int64
		news     bool
	}{{100, 100, true}, {400, 100, false}, {5000, 5000, true}} {
		news := h.Count(ballot(3, 0, 0, true), step.at, 800)
		if c, _ := h.Campaign(1, 3, 0); news != step.news || c.FromMS != step.from || c.ToMS != step.at {
			t.Errorf("at %d: %v, %+v", step.at, news, c)
		}
	}
}

func TestRestore(t *testing.T) {
	h := New()
	h.Observe(1, 1, message.NoNode, 50)
	h.Observe(1, 2, 0, 100)
	h.Won(1, 2, 0, 100)
	saved := h.Record(math.MaxInt)
	again := Restore(saved, 900)
	if _, _, known := again.WhoIs(1); known || again.Check() != nil {
		t.Errorf("a restored history must know no leader: %v", again)
	}
	if again.Observe(1, 2, 0, 950); !reflect.DeepEqual(again.Record(math.MaxInt), saved) {
		t.Errorf("the tenure does not continue: %v", again)
	}
}

// Releases before format 8 saved the last tenure as open, with the time of the stop unless they crashed.
func TestRestoreReleasedFile(t *testing.T) {
	var r Record
	if err := json.Unmarshal([]byte(`{"tenures":[{"company":1,"term":2,"leader":0,"from_ms":100,"to_ms":500,"gap_ms":50},
		{"company":1,"term":3,"leader":1,"from_ms":700,"to_ms":0,"gap_ms":200}],"campaigns":null}`), &r); err != nil {
		t.Fatal(err)
	}
	for stopped, end := range map[int64]int64{0: 700, 9000: 9000} {
		h := Restore(r, stopped)
		h.Observe(1, 4, 2, 40_000)
		got := Merge(h.History())
		if len(got) != 3 || got[0] != r.Tenures[0] || got[1].EndSeenBy != ByNobody || got[2].GapMS != 40_000-end {
			t.Errorf("stopped at %d: %+v", stopped, got)
		}
	}
}

func TestPausedLeaderDoesNotLeadUntilItsFollowersNotice(t *testing.T) {
	records := []Record{{Tenures: []message.Tenure{{Company: 1, Term: 2, FromMS: 100}}}}
	events := []message.LauncherEvent{{AtMS: 500, What: message.NodePaused, Node: new(message.NodeID(0))}, {AtMS: 600, What: message.NodeResumed, Node: new(message.NodeID(0))}}
	if paused, resumed := Explain(records, events[:1]).Terms[0], Explain(records, events).Terms[0]; paused.ToMS != 500 || resumed.ToMS != 0 {
		t.Errorf("paused: %+v, resumed: %+v", paused, resumed)
	}
}

// Only a candidate counts its votes, so its campaign has failed only if it says so, or if a rival has won the term.
func TestExplainDoesNotDenyAnElection(t *testing.T) {
	candidate, voter, rival := New(), New(), New()
	request := ballot(4, 4, 4, false)
	voter.Count(request, 2000, 800)
	voter.Count(ballot(4, 4, 2, false), 2001, 800)
	request.Own = true
	candidate.Count(request, 2000, 800)
	rival.Observe(1, 4, 1, 2100)

	killed := message.LauncherEvent{AtMS: 2500, What: message.NodeKilled, Node: new(message.NodeID(4))}
	held := message.LauncherEvent{AtMS: 1000, What: message.FaultBegan, Text: "raft hold 1"}
	released := message.LauncherEvent{AtMS: 3000, What: message.FaultEnded, Text: "raft hold 1"}
	const (
		unknown = "n2, n4 voted for n4; no node that answered knows whether it won"
		open    = "n2, n4 voted for n4, which has not received a majority of the votes so far"
		lost    = "n4 was not elected; n2, n4 voted for it, but no majority reached it in time"
	)
	for _, tt := range []struct {
		name   string
		nodes  []*History
		events []message.LauncherEvent
		want   string
	}{
		{"the candidate does not answer", []*History{voter}, nil, unknown},
		{"it may have died before it saved its victory", []*History{voter, candidate}, []message.LauncherEvent{killed}, unknown},
		{"its votes are held", []*History{voter, candidate}, []message.LauncherEvent{held}, open},
		{"the hold is over", []*History{voter, candidate}, []message.LauncherEvent{held, released}, lost},
		{"a rival has won", []*History{voter, rival}, []message.LauncherEvent{killed}, lost},
	} {
		var records []Record
		for _, h := range tt.nodes {
			records = append(records, h.Record(math.MaxInt))
		}
		got := Explain(records, tt.events).Failures
		if len(got) != 1 || got[0].Text != tt.want || got[0].Undecided != (tt.want != lost) {
			t.Errorf("%s: Failures = %+v, want one that says %q", tt.name, got, tt.want)
		}
	}
}
