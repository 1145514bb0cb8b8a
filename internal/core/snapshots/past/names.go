package past

import (
	"slices"
	"strings"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// A name, in this file, is the name that a user has given to an allocation. The manifest lists at most message.MaxListedNames
// names. If its MoreNames is set, the others are in the states of the companies.

// namesFrom returns up to n names of a company, in address order from an address on.
func (h *Heap) namesFrom(id message.CompanyID, from message.Addr, n int) (names []message.Name, err error) {
	err = h.view(id, func(c *company.Company) { names = c.Names(from, n) })
	return names, err
}

// unlisted calls f for each batch of the names in the companies, until f returns false. It does nothing if the manifest lists
// all names.
func (h *Heap) unlisted(f func([]message.Name) bool) error {
	if !h.Record.MoreNames {
		return nil
	}
	for _, id := range h.Record.Companies {
		batch, err := h.namesFrom(id, id.Base(), message.MaxNameBatch)
		for len(batch) > 0 {
			if !f(batch) {
				return nil
			}
			last := batch[len(batch)-1]
			batch, err = h.namesFrom(id, last.Address+1, message.MaxNameBatch)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Named returns the address that had a name, or 0 if none had it.
func (h *Heap) Named(name string) (a message.Addr, err error) {
	// search looks for the name in one batch, and reports whether the search must go on.
	search := func(names []message.Name) (notFound bool) {
		if i := slices.IndexFunc(names, func(n message.Name) bool { return n.Name == name }); i >= 0 {
			a = names[i].Address
		}
		return a == 0
	}

	notFound := search(h.Record.Names)
	if notFound && message.IsName(name) { // an invalid name cannot exist, so do not load the companies for it
		err = h.unlisted(search)
	}
	return a, err
}

// NamesOf returns the names of the allocations that started at the given addresses. It omits those without a name.
func (h *Heap) NamesOf(addresses []message.Addr) (map[message.Addr]string, error) {
	listed, found := map[message.Addr]string{}, map[message.Addr]string{}
	for _, n := range h.Record.Names {
		listed[n.Address] = n.Name
	}

	for _, a := range addresses {
		id, _ := a.Company()
		if listed[a] != "" {
			found[a] = listed[a]
		} else if h.Record.MoreNames && slices.Contains(h.Record.Companies, id) {
			next, err := h.namesFrom(id, a, 1)
			if err != nil {
				return found, err
			}
			if len(next) > 0 && next[0].Address == a {
				found[a] = next[0].Name
			}
		}
	}
	return found, nil
}

// LoadNames completes Record.Names, so that it lists all names of the snapshot in alphabetical order, and clears Record.MoreNames.
func (h *Heap) LoadNames() error {
	if !h.Record.MoreNames {
		return nil
	}

	all := slices.Clone(h.Record.Names)
	err := h.unlisted(func(batch []message.Name) bool {
		all = append(all, batch...)
		return true
	})
	if err != nil {
		return err
	}

	// Sort the names, and list each only once.
	slices.SortFunc(all, func(a, b message.Name) int { return strings.Compare(a.Name, b.Name) })
	h.Record.Names = slices.CompactFunc(all, func(a, b message.Name) bool { return a.Name == b.Name })
	h.Record.MoreNames = false
	return nil
}
