package client

import (
	"context"

	"dmalloc/internal/command/byname"
	"dmalloc/internal/core/company/span"
	"dmalloc/message"
)

// An operation may look up a name and then use the address. If the allocation is freed in between, another one may get that
// address. This file makes sure that the operation's requests reach the allocation that had the name, or fail (BYNAME1, in
// package byname). The same goes for a handle, whose check has a serial in place of the name. There are three cases:
//
//   - A request to the allocation's home company carries a message.NameCheck.
//   - The other companies of a spanning allocation do not know its name. But a request to them, which has the flag PartOf,
//     identifies the allocation by the transaction that created it. So it is enough to use the right block list.
//   - This node's own cache (Config.Local) cannot check a name, so reads by name bypass it. The lease holder decides whether it
//     can serve them.

// addNameChecks gives m the checks for the addresses that it accesses. A transaction has its own: see Tx.nameChecks.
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

	var checks checkSet
	var x message.Element
	for all := m.Elements(); all.Next(&x); {
		if r, ok := lookups.Checkable(x.Address); ok {
			checks.add(r.NameCheck)
		}
	}
	return checks.list
}

// checkSet collects the checks of one request, without duplicates. The zero value is empty.
type checkSet struct {
	list []message.NameCheck
	seen map[message.NameCheck]bool
}

func (s *checkSet) add(check message.NameCheck) {
	key := check
	key.Seen = 0 // a name may have been looked up more than once
	if s.seen[key] {
		return
	}
	if s.seen == nil {
		s.seen = map[message.NameCheck]bool{}
	}
	s.seen[key] = true
	s.list = append(s.list, check)
}

// nameChecks returns the checks for a company's part of the transaction.
func (tx *Tx) nameChecks(c message.CompanyID) []message.NameCheck {
	var checks checkSet
	for i := range tx.items {
		r := tx.items[i].named // the lookup from which the item's address came
		if r == nil {
			continue
		}
		if home, _ := r.Address.Company(); home == c {
			checks.add(r.NameCheck)
		}
	}
	return checks.list
}

// referenceAt returns the lookup of ctx from which an address came, or nil if there is none that can be checked.
func referenceAt(ctx context.Context, a message.Addr) *message.Reference {
	r, ok := byname.From(ctx).Checkable(a)
	if !ok {
		return nil
	}
	return new(r)
}

// locateNamed is locate for an address that may have come from a name. It discards a cached block list that belongs to another
// allocation. The request then goes to the home company, which checks the name before it reveals the list.
func (h *Heap) locateNamed(a message.Addr, named *message.Reference) (span.Place, error) {
	p, err := h.locate(a)
	inOtherCompany := err == nil && !p.Txn.IsZero() // only a block outside the home company has its allocation's transaction
	if named == nil || !inOtherCompany || p.Txn == named.Txn {
		return p, err
	}

	h.forgetSpan(a)
	home, _ := named.Address.Company()
	return span.Place{Company: home, Backing: a}, nil
}

// readsLocally reports whether a read at a may be served from Config.Local.
func (h *Heap) readsLocally(ctx context.Context, a message.Addr) bool {
	return h.cfg.Local != nil && referenceAt(ctx, a) == nil
}
