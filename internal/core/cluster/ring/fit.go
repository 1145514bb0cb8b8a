package ring

import (
	"fmt"
	"slices"

	"dmalloc/message"
)

// WithMemory returns a copy of d in which a node has another --memory.
func WithMemory(d *message.Directory, id message.NodeID, memory uint64) *message.Directory {
	d = d.Clone()
	d.Nodes[id].Memory = memory
	SetCapacities(d)
	return d
}

// without predicts the owners and capacities after a node has left, by applying the planner's moves to a copy of d.
func without(d *message.Directory, id message.NodeID) *message.Directory {
	d = d.Clone()
	d.Nodes[id].Leaving = true
	for i := range d.Companies {
		d.Companies[i].Owners = finalOwners(&d.Companies[i])
	}
	for { // RING5
		p := newPlanner(d, Liveness{})
		change, ok := p.replace()
		if !ok {
			change, ok = p.balance()
		}
		if !ok {
			SetCapacities(d)
			return d
		}
		c := d.Company(change.Move.Company)
		at := slices.IndexFunc(c.Owners, func(o message.Owner) bool { return o.Replica == change.Move.From })
		switch next := (message.Owner{Node: change.Move.Node, Replica: c.Next}); {
		case at < 0:
			c.Owners = append(c.Owners, next)
		case next.Node == message.NoNode:
			c.Owners = slices.Delete(c.Owners, at, at+1)
		default:
			c.Owners[at] = next
		}
		c.Next++
	}
}

// Shortfall describes a company whose capacity shrinks from d to next, and would then be less than the bytes that it uses. It
// returns "" if there is none. It judges each company alone, because allocations cannot move between companies.
func Shortfall(d, next *message.Directory, used map[message.CompanyID]uint64) string {
	for _, c := range next.Companies {
		if c.Capacity < d.Company(c.ID).Capacity && c.Capacity < used[c.ID] {
			return fmt.Sprintf("company %s uses %s, but its capacity would be %s", c.ID, message.RoughSize(used[c.ID]), message.RoughSize(c.Capacity))
		}
	}
	return ""
}
