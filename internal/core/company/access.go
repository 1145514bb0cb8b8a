package company

import (
	"dmalloc/message"
)

// This file guards protected memory (section 21 of package message), which holds a running program's code, stacks and environment.
// The mapping of such memory admits only two kinds of callers (message.Caller): admins, and the Unix user who started the
// program.
//
//	ACCESS1  Only a caller that the mapping admits may read, change, map or free protected memory. The refusal precedes every other
//	    check of the state, so it recalls no page, and says nothing about the contents.
//	ACCESS2  Nobody gets a lease on protected memory, because the lease holder would serve its copy to every caller.

// CheckAccess refuses a request that touches protected memory without permission. The request's arguments must be valid.
func (c *Company) CheckAccess(m *message.Message) *Result {
	if c.maps.Len() == 0 {
		return nil
	}

	switch m.Op {
	case message.LEASE:
		return c.checkLeasable(m.Address)
	case message.READ: // the holder of a lease reads whole pages, whichever allocations they belong to, so check the whole range
		return c.checkCaller(m.Caller, m.Address, max(m.Size, 1))
	case message.WRITE, message.CAS, message.ADD, message.FREE: // these stay within one allocation, so the first byte decides
		return c.checkCaller(m.Caller, m.Address, 1)
	case message.MAP:
		if m.Value != message.MapCreate { // Value is the step; the address of a MapCreate only selects the company
			return c.checkCaller(m.Caller, m.Address, 1)
		}
	case message.MAPS:
		if m.Value == message.MapsLoad { // the only query that returns the contents of a mapping
			return c.checkCaller(m.Caller, m.Address, 1)
		}
	case message.BATCH, message.GATHER:
		return c.checkCallerOfElements(m)
	case message.CHANGE, message.PREPARE, message.LOOK:
		return c.checkCallerOfItems(m)
	}
	return nil
}

// checkCallerOfElements checks the address of each element, which is one of the small requests that a BATCH or GATHER carries.
func (c *Company) checkCallerOfElements(m *message.Message) *Result {
	var x message.Element
	for all := m.Elements(); all.Next(&x); {
		if refused := c.checkCaller(m.Caller, x.Address, 1); refused != nil {
			return refused
		}
	}
	return nil
}

func (c *Company) checkCallerOfItems(m *message.Message) *Result {
	items, _ := message.ParseItems(m.Data) // checkItems has refused malformed ones
	for i := range items {
		if refused := c.checkCaller(m.Caller, items[i].Address, 1); refused != nil {
			return refused
		}
	}
	return nil
}

// checkCaller refuses a caller unless every mapping that overlaps the n bytes at a admits it: ACCESS1.
func (c *Company) checkCaller(caller message.Caller, a message.Addr, n uint64) (refused *Result) {
	if !c.cfg.contains(a) { // an item or element about a key has no address
		return nil
	}

	c.maps.Overlapping(a, n, func(x *message.Mapping) bool {
		if !x.Admits(caller) {
			refused = new(refuse(message.Forbidden, "the allocation at %s is the memory of a program that runs with --threads; nothing was read or changed; "+
				"access it as an admin or, in a cluster without tokens and certificates, as the Unix user who started the program",
				x.Address))
		}
		return refused == nil
	})
	return refused
}

// checkLeasable refuses a lease on protected memory: ACCESS2.
func (c *Company) checkLeasable(a message.Addr) *Result {
	x := c.Mapping(a)
	if x == nil || !x.Protected() {
		return nil
	}
	return new(refuse(message.Forbidden, "the allocation at %s is the memory of a program that runs with --threads, which cannot be leased; "+
		"nothing was changed; access it without a lease", x.Address))
}

// checkAccessOnApply is CheckAccess for a log entry. Entries of older formats do not record the caller, so their leader checks it.
func (c *Company) checkAccessOnApply(e *entry, m *message.Message) *Result {
	if !e.rules.accessOnApply {
		return nil
	}
	return c.CheckAccess(m)
}
