package packing

import (
	"fmt"
	"testing"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

func plan(nodes, companies int, packed bool) *message.Directory {
	return ring.Plan(message.Settings{Nodes: nodes, Replicas: 3, Companies: companies, Memory: 48 << 20, Packed: packed}, nil)
}

func TestInUse(t *testing.T) {
	for _, c := range []struct {
		nodes, companies, widened int
		packed                    bool
		want                      string
	}{
		{3, 3, 0, false, "[1 2 3]"},
		{3, 3, 0, true, "[1]"},
		{3, 3, 1, true, "[1 2]"},
		{3, 3, 9, true, "[1 2 3]"},
		{1, 1, 0, true, "[1]"},
		{4, 4, 0, true, "[1 2 3 4]"}, // PACKING1
		{4, 8, 0, true, "[1 3 5 7]"},
	} {
		d := plan(c.nodes, c.companies, c.packed)
		d.Widened = c.widened
		if got := fmt.Sprint(InUse(d)); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestLearnersDoNotChangeWhatIsInUse(t *testing.T) {
	d := plan(3, 3, true)
	c := d.Company(2)
	c.Owners = append(c.Owners, message.Owner{Node: 3, Replica: 4, Joining: true, Instead: 1})
	if got := fmt.Sprint(InUse(d)); got != "[1]" {
		t.Errorf("while node 3 catches up: %s", got)
	}
	c.Owners[3].Joining, c.Owners = false, c.Owners[1:]
	if got := fmt.Sprint(InUse(d)); got != "[1 2]" {
		t.Errorf("after node 3 has replaced an owner: %s", got)
	}
}
