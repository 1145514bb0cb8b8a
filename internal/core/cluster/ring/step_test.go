package ring

import (
	"slices"
	"testing"

	"dmalloc/message"
)

func nobody(message.NodeID) bool { return false }

// A lost disk is replaced in the order add, catch up, remove, promote, record. An interrupted replacement resumes where it
// stopped, and a majority of the voters always has the log.
func TestNextStepReplacesInOrder(t *testing.T) {
	owners := []message.Owner{{Node: 0, Replica: 1}, {Node: 1, Replica: 2}, {Node: 2, Replica: 3}, {Node: 2, Replica: 4, Joining: true}}
	now := Members{Voting: map[uint64]message.NodeID{1: 0, 2: 1, 3: 2}, Joining: map[uint64]message.NodeID{}, Gone: map[uint64]bool{}}
	caughtUp := false
	var steps []StepKind
	for range 10 {
		s := NextStep(&message.Company{Owners: owners, Next: 5}, now, 1, func(uint64) bool { return caughtUp }, nobody)
		steps = append(steps, s.Kind)
		switch s.Kind {
		case Join:
			now.Joining[s.Replica] = s.Node
		case Wait:
			caughtUp = true
		case Remove:
			delete(now.Voting, s.Replica)
		case Promote:
			delete(now.Joining, s.Replica)
			now.Voting[s.Replica] = s.Node
		case Record:
			owners = []message.Owner{owners[0], owners[1], {Node: 2, Replica: 4}}
		}
		if len(now.Voting) < 2 {
			t.Fatalf("after %v only %d voters are left", steps, len(now.Voting))
		}
	}
	want := []StepKind{Join, Wait, Remove, Promote, Record, Settled, Settled, Settled, Settled, Settled}
	for i := range want {
		if steps[i] != want[i] {
			t.Fatalf("steps %v, want %v", steps, want)
		}
	}
}

// Before a leader is removed, it transfers leadership to its replacement, once that is a voter.
func TestNextStepHandsOverFirst(t *testing.T) {
	owners := []message.Owner{{Node: 0, Replica: 1}, {Node: 1, Replica: 2}, {Node: 2, Replica: 3}, {Node: 3, Replica: 4, Joining: true, Instead: 1}}
	now := Members{Voting: map[uint64]message.NodeID{1: 0, 2: 1, 3: 2}, Joining: map[uint64]message.NodeID{}, Gone: map[uint64]bool{}}
	leads := uint64(1)
	var steps []Step
	for range 6 {
		s := NextStep(&message.Company{Owners: owners, Next: 5}, now, leads, func(uint64) bool { return true }, nobody)
		steps = append(steps, s)
		switch s.Kind {
		case Join:
			now.Joining[s.Replica] = s.Node
		case Promote:
			delete(now.Joining, s.Replica)
			now.Voting[s.Replica] = s.Node
		case Handover:
			leads = s.Replica
		case Remove:
			if s.Replica == leads {
				t.Fatalf("the leader is removed: %v", steps)
			}
			delete(now.Voting, s.Replica)
			now.Gone[s.Replica] = true
		case Record:
			owners = []message.Owner{{Node: 3, Replica: 4}, owners[1], owners[2]}
		}
	}
	if want := []Step{{Join, 4, 3}, {Promote, 4, 3}, {Handover, 4, 3}, {Remove, 1, 0}, {Record, 4, 3}, {}}; !slices.Equal(steps, want) {
		t.Errorf("steps %v, want %v", steps, want)
	}
}

// A replica that was promoted and lost again before that was recorded is removed first: it would count in
// every majority.
func TestNextStepRemovesLeftovers(t *testing.T) {
	owners := []message.Owner{{Node: 0, Replica: 1}, {Node: 1, Replica: 2}, {Node: 2, Replica: 5, Joining: true}}
	now := Members{Voting: map[uint64]message.NodeID{1: 0, 2: 1, 4: 2}, Joining: map[uint64]message.NodeID{3: 2}}
	for _, want := range []Step{{Remove, 3, 2}, {Remove, 4, 2}, {Join, 5, 2}} {
		got := NextStep(&message.Company{Owners: owners, Next: 6}, now, 1, func(uint64) bool { return true }, nobody)
		if got != want {
			t.Fatalf("step %+v, want %+v", got, want)
		}
		delete(now.Voting, got.Replica)
		delete(now.Joining, got.Replica)
	}
}
