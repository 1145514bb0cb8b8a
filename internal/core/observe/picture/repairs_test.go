package picture

import (
	"slices"
	"testing"

	"dmalloc/message"
)

// atStage returns the state of a cluster in which the replica of company 1 on node 2 has a case of damage.
func atStage(stage message.RepairStage) State {
	v := cluster()
	s := v.Statuses[2]
	s.Repairs = []message.Repair{{Number: 1, Company: 1, What: "a page", FoundBy: message.FoundByScrub, FoundMS: 900, Stage: stage}}
	v.Statuses[2] = s
	return drawn(v)
}

func TestAReplicaUnderRepairIsMarked(t *testing.T) {
	for stage, want := range map[message.RepairStage]Mark{
		message.Reloading: Damaged,
		message.Replacing: Damaged,
		message.Disputed:  Disputed,
		message.Reloaded:  Owns,
	} {
		s := atStage(stage)
		if got := s.Companies[1].Owners[2].Mark; got != want {
			t.Errorf("at the stage %s, the replica has the mark %s, want %s", stage, got, want)
		}
		if got := s.Companies[0].Owners[2].Mark; got != Owns {
			t.Errorf("at the stage %s, the node's other replica has the mark %s, want %s", stage, got, Owns)
		}
	}
}

// EVENT1, EVENT2
func TestARepairHasTheSameEventsHoweverOftenItIsSeen(t *testing.T) {
	done := atStage(message.Reloaded).Repairs[0]
	want := []string{done.Finding(), done.Progress()}
	for _, stages := range [][]message.RepairStage{
		{message.Reloaded},
		{message.Reloading, message.Reloading, message.Reloaded, message.Reloaded},
	} {
		var timeline Timeline
		var s State
		for _, stage := range stages {
			s = atStage(stage)
			timeline.Tell(&s, nil, nil)
		}

		var got []string
		for _, e := range s.Events {
			got = append(got, e.Text)
		}
		if !slices.Equal(got, want) {
			t.Errorf("after the stages %v, the events are %q, want %q", stages, got, want)
		}
	}
}
