package memory

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sort"
	"strings"

	"dmalloc/internal/command/listing"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// leaseIndex holds leases sorted by address, for range queries.
type leaseIndex struct {
	all     []message.Lease
	maxSize uint64              // the size of the largest lease, which bounds how far before a range an overlapping one can start
	missing []message.CompanyID // the companies whose leases are unknown
}

// fetchLeases requests all leases once. If some do not arrive in time, why explains that.
func fetchLeases(s *repl.Shell, c *repl.Call) (found leaseIndex, why error) {
	ctx, cancel := context.WithTimeout(listing.Optional(c.Ctx), s.QuickTimeout()) // missing leases must not fail the listing
	defer cancel()
	all, why := s.Heap.Leases(ctx)
	found = newLeaseIndex(all)
	found.missing = listing.From(ctx).Gaps().Missing
	return found, why
}

// check fails if an allocation may have leases that the index lacks.
func (l leaseIndex) check(a message.Allocation) error {
	for _, b := range a.Blocks {
		if slices.Contains(l.missing, b.Company) {
			return message.Errorf(message.Unavailable, "company %s was unavailable", b.Company)
		}
	}
	return nil
}

func newLeaseIndex(all []message.Lease) leaseIndex {
	l := leaseIndex{all: slices.Clone(all)}
	slices.SortFunc(l.all, func(a, b message.Lease) int {
		return cmp.Or(cmp.Compare(a.Address, b.Address), cmp.Compare(a.Token, b.Token))
	})
	for _, x := range l.all {
		l.maxSize = max(l.maxSize, x.Size)
	}
	return l
}

// overlapping lists the leases that touch an allocation.
func (l leaseIndex) overlapping(a message.Allocation) (out []message.Lease) {
	for i, b := range a.Blocks {
		// A lease refers to the address at which the block's company stores it, which is Behind. The first block of an allocation
		// is stored at its own address.
		from := b.Behind
		if from == 0 && i == 0 {
			from = b.Address
		}
		if from == 0 {
			continue // the block's address within its company is unknown
		}

		// No lease before first is long enough to reach the block.
		end := from + message.Addr(b.Size)
		first := sort.Search(len(l.all), func(i int) bool { return l.all[i].Address+message.Addr(l.maxSize) > from })
		for _, x := range l.all[first:] {
			if x.Address >= end {
				break
			}
			if x.Address+message.Addr(x.Size) > from {
				out = append(out, x)
			}
		}
	}
	return out
}

// leaseSummary lists the holders of read leases and of write leases.
func leaseSummary(all []message.Lease) string {
	var words []string
	for _, mode := range []string{"r", "w"} {
		var nodes []message.NodeID
		for _, l := range all {
			if l.Mode == mode {
				nodes = append(nodes, l.Holder)
			}
		}
		slices.Sort(nodes)
		if len(nodes) > 0 {
			words = append(words, mode+" by "+format.List(slices.Compact(nodes)))
		}
	}
	return strings.Join(words, "; ")
}

// allocationRow is a row of `t`: an allocation, its name, and the leases on it.
type allocationRow struct {
	message.Allocation
	Name        string          `json:"name,omitempty"`
	NameUnknown bool            `json:"name_unknown,omitempty"`
	Leases      []message.Lease `json:"leases,omitempty"`

	// Only a terminal shows such rows (view.go).
	hole bool // the row is a hole, and has only an address and a size
	old  bool // its company is unavailable, and this is what was last known
}

func (a allocationRow) nameText() string {
	if a.NameUnknown {
		return "(unknown)"
	}
	return a.Name
}

// missingLeasesNote explains why `t` omits leases. It returns "" if why is nil.
func missingLeasesNote(why error) string {
	switch {
	case why == nil:
		return ""
	case errors.Is(why, context.DeadlineExceeded) || message.CodeOf(why) == message.Timeout:
		return "; some leases are not shown: a company did not respond in time"
	}
	return "; some leases are not shown: " + why.Error()
}
