package ring

import (
	"fmt"

	"dmalloc/message"
)

// WithMemory returns a copy of d in which a node has another --memory.
func WithMemory(d *message.Directory, id message.NodeID, memory uint64) *message.Directory {
	d = d.Clone()
	d.Nodes[id].Memory = memory
	SetCapacities(d)
	return d
}

// Fit checks that the data still fits if the directory changes from d to next. There are three outcomes:
//   - The data fits as it is. Both results are empty.
//   - A company's share would be too small, and its allocations cannot move, but the other companies can spare the memory. Fit
//     returns the needs, which the caller must record with NEEDS before the change.
//   - The data does not fit. Fit returns the reason.
func Fit(d, next *message.Directory, used Usage) (needs Usage, why string) {
	c := shortfall(d, next, used)
	if c == nil {
		return nil, ""
	}

	// Equal shares, or those from the recorded needs, do not suffice. Try dividing the memory by the present usage.
	why = fmt.Sprintf("company %s uses %s, but its capacity would be %s", c.ID, message.RoughSize(used[c.ID]), message.RoughSize(c.Capacity))
	next = placementOf(next) // a copy, in which to try the needs
	SetNeeds(next, used)
	c = shortfall(d, next, used)
	if c == nil {
		return used, ""
	}
	if node, short := Limiter(next, c); short != nil {
		return nil, why + ", because " + short.Text(node)
	}
	return nil, why + ", and other companies can spare the rest only with --memory " + EnoughMemory(next) + " or more"
}

// shortfall returns a company whose capacity shrinks from d to next and is then zero, or less than the bytes that it uses. It
// returns nil if there is none.
func shortfall(d, next *message.Directory, used Usage) *message.Company {
	for _, before := range d.Companies {
		c := next.Company(before.ID)
		if c.Capacity < before.Capacity && c.Capacity < max(1, used[c.ID]) {
			return c
		}
	}
	return nil
}
