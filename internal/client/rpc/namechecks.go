package rpc

import (
	"context"

	"dmalloc/internal/command/byname"
	"dmalloc/message"
)

// An operation may look up a name and then use the address. If the allocation is freed in between, another one may get that
// address. This file makes sure that the operation's requests reach the allocation that had the name, or fail (BYNAME1, in
// package byname). The same goes for a handle, whose check has a serial in place of the name. There are three cases:
//
//   - A request to the allocation's home company carries a message.NameCheck.
//   - The other companies of a spanning allocation do not know its name. But a request to them, which has the flag PartOf,
//     identifies the allocation by the transaction that created it. So it is enough to use the right block list.
//   - This node's own cache (memory.Local) cannot check a name, so reads by name bypass it. The lease holder decides whether it
//     can serve them.

// addNameChecks gives m the checks for the addresses that it accesses. A transaction has its own.
func addNameChecks(lookups *byname.Lookups, m *message.Message) {
	switch m.Op {
	case message.READ, message.WRITE, message.CAS, message.ADD, message.DUMP, message.LEASE, message.RELEASE, message.MAP:
		m.NameChecks = checksOfAddress(lookups, m)
	case message.BATCH, message.GATHER:
		m.NameChecks = checksOfElements(lookups, m)
	}
}

// checksOfAddress returns the check for m.Address, if that came from a name.
func checksOfAddress(lookups *byname.Lookups, m *message.Message) []message.NameCheck {
	if m.Flags&message.PartOf != 0 { // m goes to a company that does not know the name
		return nil
	}
	r, ok := lookups.Checkable(m.Address)
	if !ok {
		return nil
	}
	return []message.NameCheck{r.NameCheck}
}

// checksOfElements returns the checks for those elements of a batch whose addresses came from names.
func checksOfElements(lookups *byname.Lookups, m *message.Message) []message.NameCheck {
	if m.Flags&message.PartOf != 0 || lookups.Empty() {
		return nil
	}

	var checks CheckSet
	var x message.Element
	for all := m.Elements(); all.Next(&x); {
		if r, ok := lookups.Checkable(x.Address); ok {
			checks.Add(r.NameCheck)
		}
	}
	return checks.List
}

// CheckSet collects the checks of one request, without duplicates. The zero value is empty.
type CheckSet struct {
	List []message.NameCheck
	seen map[message.NameCheck]bool
}

// Add adds a check, unless the set has it.
func (s *CheckSet) Add(check message.NameCheck) {
	key := check
	key.Seen = 0 // a name may have been looked up more than once
	if s.seen[key] {
		return
	}
	if s.seen == nil {
		s.seen = map[message.NameCheck]bool{}
	}
	s.seen[key] = true
	s.List = append(s.List, check)
}

// ReferenceAt returns the lookup of ctx from which an address came, or nil if there is none that can be checked.
func ReferenceAt(ctx context.Context, a message.Addr) *message.Reference {
	r, ok := byname.From(ctx).Checkable(a)
	if !ok {
		return nil
	}
	return new(r)
}

// AddFor adds the check of r, which may be nil, if company c is the one that can make it.
func (s *CheckSet) AddFor(c message.CompanyID, r *message.Reference) {
	if r == nil {
		return
	}
	if home, _ := r.Address.Company(); home == c {
		s.Add(r.NameCheck)
	}
}
