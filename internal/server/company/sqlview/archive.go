package sqlview

import (
	"cmp"
	"context"
	"slices"

	"dmalloc/message"
)

// archive is the last state of a company that has left this node. It is a Source that does not keep the replica's data alive.
type archive struct {
	id      message.CompanyID
	records []archivedRecord        // all records, sorted by address
	special map[message.Addr]Extent // the records that need more than an address and a size (see Extent.isPlain)
	leases  []message.Lease
	summary Summary
}

type archivedRecord struct {
	address message.Addr
	size    uint64
}

// newArchive copies s. It returns nil if ctx ends first. A damaged replica leaves an archive without records and leases.
func newArchive(ctx context.Context, id message.CompanyID, s Source) *archive {
	empty := &archive{id: id, summary: s.Summary()}
	leases, err := s.Leases()
	if err != nil {
		return empty
	}

	a := &archive{
		id:      id,
		special: map[message.Addr]Extent{},
		leases:  leases,
		summary: empty.summary,
	}
	for from := message.Addr(0); ctx.Err() == nil; {
		page, err := s.Extents(from, recordsPerPage)
		if err != nil {
			return empty
		}
		for _, e := range page {
			a.records = append(a.records, archivedRecord{e.Address, e.Size})
			if !e.isPlain(id) {
				a.special[e.Address] = e
			}
			from = e.Address + 1
		}
		if len(page) < recordsPerPage {
			return a
		}
	}
	return nil
}

// Extents implements Source. It rebuilds each plain extent from its address and size.
func (a *archive) Extents(from message.Addr, n int) (out []Extent, err error) {
	i, _ := slices.BinarySearchFunc(a.records, from, func(r archivedRecord, from message.Addr) int {
		return cmp.Compare(r.address, from)
	})
	for _, r := range a.records[i:min(i+n, len(a.records))] {
		e, ok := a.special[r.address]
		if !ok {
			e = Extent{
				Address:     r.address,
				Size:        r.size,
				State:       message.Allocated,
				Home:        r.address,
				HomeCompany: a.id,
			}
		}
		out = append(out, e)
	}
	return out, nil
}

func (a *archive) Summary() Summary                 { return a.summary }
func (a *archive) Leases() ([]message.Lease, error) { return a.leases, nil }

// bytes estimates the archive's memory, at 16 bytes for each record and 128 more for each special one.
func (a *archive) bytes() uint64 { return uint64(16*cap(a.records) + 128*len(a.special)) }

// archiveDetached replaces the Source of each detached company with an archive.
func (t *Table) archiveDetached(ctx context.Context) {
	for _, c := range t.sources() {
		if _, archived := c.source.(*archive); archived || c.attached {
			continue
		}

		a := newArchive(ctx, c.id, c.source)
		t.mu.Lock()
		now := t.companies[c.id]
		reattached := now.attaches != c.attaches // the company has returned to this node during the copy
		if a != nil && !reattached {
			now.source = a
		}
		t.mu.Unlock()
	}
}
