package ring

import (
	"testing"

	"dmalloc/message"
)

// A damaged replica is removed before its successor on the same node joins, but only while the other voters are alive.
func TestNextStepRenewsByRemovingFirst(t *testing.T) {
	c := &message.Company{Next: 5, Owners: []message.Owner{
		{Node: 0, Replica: 1},
		{Node: 1, Replica: 2},
		{Node: 2, Replica: 3},
		{Node: 2, Replica: 4, Joining: true, Instead: 3},
	}}
	before := Members{Voting: map[uint64]message.NodeID{1: 0, 2: 1, 3: 2}}
	after := Members{Voting: map[uint64]message.NodeID{1: 0, 2: 1}, Gone: map[uint64]bool{3: true}}
	secondIsDown := func(id message.NodeID) bool { return id == 1 }

	for name, row := range map[string]struct {
		now  Members
		down func(message.NodeID) bool
		want Step
	}{
		"all are up":           {before, nobody, Step{Remove, 3, 2}},
		"another one is down":  {before, secondIsDown, Step{Wait, 3, 2}},
		"the old one has left": {after, nobody, Step{Join, 4, 2}},
	} {
		if got := NextStep(c, row.now, 1, func(uint64) bool { return false }, row.down); got != row.want {
			t.Errorf("%s: the step is %+v, want %+v", name, got, row.want)
		}
	}
}
