package picture

import (
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// pulses returns the reports of the nodes of cluster() after the given seconds.
func pulses(v View, seconds uint64) (all []message.Pulse) {
	for id := range message.NodeID(len(v.Directory.Nodes)) {
		s, ok := v.Statuses[id]
		if !ok {
			continue
		}
		s.UptimeMS = int64(1000 * seconds)
		s.Replicas = slices.Clone(s.Replicas)
		for i := range s.Replicas {
			s.Replicas[i].Changes = 50 * seconds
		}
		all = append(all, message.Pulse{NodeStatus: s, Work: []message.Work{{Kind: "all", Ops: 30, P99US: 200}, {Kind: "register", Ops: 20}}})
	}
	return all
}

func TestCollector(t *testing.T) {
	v := cluster()
	collector := &Collector{Fresh: 3000}
	const start = 1_000_000
	say := func(seconds uint64) {
		for _, p := range pulses(v, seconds) {
			collector.Hear(start+int64(1000*seconds), p, health.Clock{})
		}
	}
	say(1)
	say(2)
	s := collector.State(start+2000, v.Directory)
	// The nodes count 3 * 20 register requests, and each operation makes 2.
	if s.State != health.Healthy || s.Ops != 3*10+30 || s.P99US != 200 || s.Companies[1].Ops != 50 {
		t.Errorf("ops %d, p99 %d, changes %d of %+v", s.Ops, s.P99US, s.Companies[1].Ops, s)
	}
	if s.Nodes[0].SinceMS != start {
		t.Errorf("node 0 is alive since %d", s.Nodes[0].SinceMS)
	}

	// PICTURE3: the leader, node 1, stops reporting, and the launcher does not know why.
	delete(v.Statuses, 1)
	collector.Launched(true, map[message.NodeID]string{0: "alive", 1: "alive", 2: "alive"}, nil)
	for seconds := range uint64(4) {
		say(3 + seconds)
	}
	if s = collector.State(start+5000, v.Directory); s.Nodes[1].State != "alive" {
		t.Errorf("3 s after its last word node 1 is %s", s.Nodes[1].State)
	}
	if s = collector.State(start+5001, v.Directory); s.Nodes[1].State != "silent" || s.Nodes[1].SinceMS != start+5001 || s.Companies[1].LostMS != start+5001 {
		t.Errorf("later node 1 is %+v, and company 1 %+v", s.Nodes[1], s.Companies[1])
	}
	if s = collector.State(start+6000, v.Directory); s.Nodes[1].SinceMS != start+5001 || s.Companies[1].LostMS != start+5001 {
		t.Errorf("it is so since %d, company 1 since %d", s.Nodes[1].SinceMS, s.Companies[1].LostMS)
	}

	// Node 2 asks for votes.
	votes := []message.Vote{{Company: 1, Term: 5, For: 2, By: 2, Yes: true}, {Company: 1, Term: 5, For: 2, By: 0, Yes: true}}
	collector.Hear(start+6500, message.Pulse{NodeStatus: v.Statuses[2], Votes: votes}, health.Clock{})
	s = collector.State(start+6500, v.Directory)
	if want := (&Votes{Term: 5, Asks: 2, Yes: []message.NodeID{0}, No: []message.NodeID{}, Needs: 2}); !reflect.DeepEqual(s.Companies[1].Votes, want) {
		t.Errorf("votes %+v, want %+v", s.Companies[1].Votes, want)
	}
	if want := []Owner{{0, Grants}, {1, Away}, {2, Asks}}; !reflect.DeepEqual(s.Companies[1].Owners, want) {
		t.Errorf("owners %v, want %v", s.Companies[1].Owners, want)
	}

	// It has won.
	two := message.NodeID(2)
	for id, said := range v.Statuses {
		said.Replicas = []message.ReplicaStatus{said.Replicas[0], {Company: 1, Replica: uint64(id) + 1, Leader: &two, Term: 5, Applied: 10}}
		collector.Hear(start+7000, message.Pulse{NodeStatus: said}, health.Clock{})
	}
	if s = collector.State(start+7000, v.Directory); s.Companies[1].Votes != nil || s.Companies[1].LostMS != 0 || s.Companies[1].Owners[2].Mark != Leads {
		t.Errorf("after the election: %+v", s.Companies[1])
	}
}

// A late viewer learns from the nodes' reports when a node died and when a company lost its leader.
func TestLateViewerLearnsStartTimes(t *testing.T) {
	v := cluster()
	delete(v.Statuses, 1)
	delete(v.Statuses, 2)
	said := v.Statuses[0]
	said.Detector = []message.PeerState{{Node: 1, State: "dead", ForMS: 7000}, {Node: 2, State: "suspect", ForMS: 1}}
	for i := range said.Replicas {
		said.Replicas[i].Leader, said.Replicas[i].SinceMS = nil, 6500
	}
	collector := &Collector{Fresh: 3000}
	collector.Launched(true, map[message.NodeID]string{0: "alive", 1: "dead", 2: "dead"}, nil)
	collector.Hear(100_000, message.Pulse{NodeStatus: said}, health.Clock{})
	s := collector.State(100_000, v.Directory)
	if s.Nodes[1].SinceMS != 93_000 || s.Nodes[2].SinceMS != 0 || s.Companies[1].LostMS != 93_500 || s.State != health.Unavailable {
		t.Errorf("%+v", s)
	}
}

// The votes of one round give the same result in any order and with any duplicates.
func TestVotesInAnyOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		trial := rapid.Bool().Draw(t, "trial")
		votes := []message.Vote{{Company: 1, Term: 7, For: 0, By: 0, Yes: true, Trial: trial}}
		want := Votes{Term: 7, Yes: []message.NodeID{}, No: []message.NodeID{}}
		for id := message.NodeID(1); id < 5; id++ {
			yes := rapid.Bool().Draw(t, "yes")
			votes = append(votes, message.Vote{Company: 1, Term: 7, For: 0, By: id, Yes: yes, Trial: trial})
			if yes {
				want.Yes = append(want.Yes, id)
			} else {
				want.No = append(want.No, id)
			}
		}
		collector := &Collector{}
		heard := append(slices.Clone(votes), rapid.SliceOf(rapid.SampledFrom(votes)).Draw(t, "again")...)
		for i, x := range rapid.Permutation(heard).Draw(t, "order") {
			collector.Hear(int64(1000+i), message.Pulse{Votes: []message.Vote{x}}, health.Clock{})
		}
		if got := collector.ballots[1].Votes; !reflect.DeepEqual(got, want) {
			t.Fatalf("%+v, want %+v", got, want)
		}
	})
}

func TestRoundBytes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.Uint64().Draw(t, "bytes")
		if got := roundBytes(n); got > n || n-got > n/64 || n < 128 && got != n {
			t.Fatalf("%d becomes %d", n, got)
		}
	})
}

// Node 1, the leader of term 4, is gone. Node 2 is shown as asking only while it does.
func TestOnlyACandidateAsks(t *testing.T) {
	preVote := message.Vote{Company: 1, Term: 5, For: 2, By: 2, Yes: true, Trial: true}
	for name, c := range map[string]struct {
		vote    message.Vote
		term    uint64
		process string
		asks    bool
	}{
		"a pre-candidate":              {preVote, 4, "alive", true},
		"it voted for another":         {preVote, 5, "alive", false},
		"it died":                      {preVote, 4, "dead", false},
		"a refusal from a higher term": {message.Vote{Company: 1, Term: 6, For: 2, By: 0}, 6, "alive", false},
	} {
		v, collector := cluster(), &Collector{Fresh: 3000}
		r := &v.Statuses[2].Replicas[1]
		r.Term, r.Leader = c.term, nil
		collector.Launched(true, map[message.NodeID]string{2: c.process}, nil)
		collector.Hear(1000, message.Pulse{NodeStatus: v.Statuses[2], Votes: []message.Vote{c.vote}}, health.Clock{})
		if got := collector.State(1000, v.Directory).Companies[1].Votes; (got != nil) != c.asks || c.asks && !got.PreVote {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
