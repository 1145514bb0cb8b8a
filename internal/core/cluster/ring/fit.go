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

// without predicts the owners and capacities after a node has left.
func without(d *message.Directory, id message.NodeID) *message.Directory {
	d = d.Clone()
	d.Nodes[id].Leaving = true
	return settle(d)
}

// settle applies the planner's moves to d, and returns it.
func settle(d *message.Directory) *message.Directory {
	for i := range d.Companies {
		d.Companies[i].Owners = finalOwners(&d.Companies[i])
	}
	for { // RING5
		p := newPlanner(d, Liveness{})
		change, ok := p.replace()
		if !ok {
			change, ok = p.trim()
		}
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

// Fit checks that the data still fits if the directory changes from d to next. Allocations cannot move, so a company that outgrows its
// share has to get memory from the others. Fit then returns the needs, which the caller must record with NEEDS before the change. If the
// data does not fit even so, it returns the reason.
func Fit(d, next *message.Directory, used Usage) (needs Usage, why string) {
	c := shortfall(d, next, used)
	if c == nil {
		return nil, ""
	}
	why = fmt.Sprintf("company %s uses %s, but its capacity would be %s", c.ID, message.RoughSize(used[c.ID]), message.RoughSize(c.Capacity))
	next = next.Clone()
	SetNeeds(next, used)
	switch {
	case shortfall(d, next, used) != nil:
		return nil, why + ", and other companies can spare the rest only with --memory " + EnoughMemory(next) + " or more"
	case d.Format() < message.NeedsFormat:
		return nil, why + " (after `upgrade`, other companies can spare the rest)"
	}
	return used, ""
}

// shortfall returns a company whose capacity shrinks from d to next, to zero or to less than the bytes that it uses.
func shortfall(d, next *message.Directory, used Usage) *message.Company {
	for i, c := range next.Companies {
		if c.Capacity < d.Company(c.ID).Capacity && c.Capacity < max(1, used[c.ID]) {
			return &next.Companies[i]
		}
	}
	return nil
}
