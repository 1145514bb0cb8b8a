package past

import (
	"cmp"
	"encoding/json"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// Change is one difference between two snapshots. Its Kind says which other fields are set:
//
//	allocated, freed, changed                                Address, Size; for changed also Pages, Differ and Detail
//	name_added, name_removed, name_changed                   Name, Address
//	table_added, table_removed, table_changed                Name, Added, Removed, Changed, Expired, Detail
//	namespace_added, namespace_removed, namespace_changed    the same
//	key_added, key_removed, key_changed                      Name of the table, Key, Detail
//	document_added, document_removed, document_changed       Name of the namespace, Key: the document's ID
//	register_added, register_removed, register_changed       Key: the register's address, in decimal
type Change struct {
	Kind    string       `json:"kind"`
	Address message.Addr `json:"address"`
	Size    uint64       `json:"size"`
	Pages   uint64       `json:"pages,omitempty"`  // pages that the allocation touches
	Differ  uint64       `json:"differ,omitempty"` // how many of them differ
	Name    string       `json:"name,omitempty"`
	Key     string       `json:"key,omitempty"`
	// Added, Removed and Changed count the keys of a table, or the documents of a namespace.
	Added   uint64 `json:"added,omitempty"`
	Removed uint64 `json:"removed,omitempty"`
	Changed uint64 `json:"changed,omitempty"`
	// Expired counts the removed and changed keys whose deadline in the first snapshot had passed when the second was taken.
	// After a restore of the first, they expire at once.
	Expired uint64 `json:"expired,omitempty"`
	// Detail lists the properties that differ, separated by commas: "size" and "acks" of an allocation, or "type"
	// and "pager" of a table or namespace. For a key it is "expired" if Expired counts the key, and
	// otherwise "deadline" or "value, deadline" if its deadline differs.
	Detail string `json:"detail,omitempty"`
}

// MarshalJSON omits the address and the size where they do not apply.
func (c Change) MarshalJSON() ([]byte, error) {
	type fields Change // has no MarshalJSON method, so that json.Marshal does not recurse
	if c.Size > 0 {    // a change of an allocation, which has both
		return json.Marshal(fields(c))
	}
	// The outer fields hide the embedded ones of the same name, and are omitted if they are zero.
	return json.Marshal(struct {
		fields
		Address message.Addr `json:"address,omitempty"`
		Size    uint64       `json:"size,omitempty"`
	}{fields: fields(c), Address: c.Address})
}

// errStopped ends a comparison whose caller has left its loop.
var errStopped = errors.New("iteration stopped by the caller")

// Diff lists what has changed from this snapshot to another (PAST2): allocations by address, then names, then tables and
// namespaces by name, each followed by its keys or documents in order, and then registers. It reads only memory that differs or
// has moved.
func (h *Heap) Diff(to *Heap) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		if h.ID == to.ID { // the ID is a hash of the whole snapshot
			return
		}
		d := differ{from: h, to: to, pages: map[message.CompanyID][]uint64{}}
		emit := func(c Change) error {
			if !yield(c, nil) {
				return errStopped
			}
			return nil
		}

		steps := []func(func(Change) error) error{d.allocations, d.names, d.tables, d.registers}
		for _, step := range steps {
			if err := step(emit); err != nil {
				if !errors.Is(err, errStopped) {
					yield(Change{}, err)
				}
				return
			}
		}
	}
}

// differ holds the state of one Diff.
type differ struct {
	from, to *Heap
	pages    map[message.CompanyID][]uint64 // the pages that differ, in order; differing fills it on demand
}

// join walks two sorted sequences together and calls f once for each distinct element, with nil for a side that lacks it.
// f must not keep the pointers.
func join[T any](left, right iter.Seq2[T, error], compare func(a, b *T) int, f func(a, b *T) error) error {
	nextLeft, stopLeft := iter.Pull2(left)
	defer stopLeft()
	nextRight, stopRight := iter.Pull2(right)
	defer stopRight()

	a, errA, hasA := nextLeft()
	b, errB, hasB := nextRight()
	for hasA || hasB {
		if err := cmp.Or(errA, errB); err != nil {
			return err
		}

		// Only the smaller element takes part in this step, or both if they are equal.
		x, y := &a, &b
		switch {
		case !hasB, hasA && compare(x, y) < 0:
			y = nil
		case !hasA || compare(x, y) > 0:
			x = nil
		}
		if err := f(x, y); err != nil {
			return err
		}

		if x != nil {
			a, errA, hasA = nextLeft()
		}
		if y != nil {
			b, errB, hasB = nextRight()
		}
	}
	return nil
}

// action returns the last word of a Change's Kind, for something that differs between the snapshots.
func action(existed, exists bool) string {
	switch {
	case !existed:
		return "added"
	case !exists:
		return "removed"
	}
	return "changed"
}

// allocations reports the allocations that were made, freed or changed, in address order.
func (d *differ) allocations(yield func(Change) error) error {
	byAddress := func(a, b *message.Allocation) int { return cmp.Compare(a.Address, b.Address) }
	// Table(0) lists all allocations, from address 0 on.
	return join(d.from.Table(0), d.to.Table(0), byAddress, func(a, b *message.Allocation) error {
		// An allocation that is being freed is listed, but can no longer be used.
		existed := a != nil && a.State == message.Allocated
		exists := b != nil && b.State == message.Allocated
		switch {
		case existed && exists:
			c, err := d.changed(*a, *b)
			if err != nil || c.Kind == "" {
				return err
			}
			return yield(c)
		case existed:
			return yield(Change{Kind: "freed", Address: a.Address, Size: a.Size})
		case exists:
			return yield(Change{Kind: "allocated", Address: b.Address, Size: b.Size})
		}
		return nil
	})
}

// names reports each name with the address that it has, or had until it was removed.
func (d *differ) names(yield func(Change) error) error {
	addresses := map[string][2]message.Addr{} // by name: its address in the first and in the second snapshot, or 0
	for side, h := range []*Heap{d.from, d.to} {
		if err := h.LoadNames(); err != nil { // makes Record.Names complete
			return err
		}
		for _, n := range h.Record.Names {
			both := addresses[n.Name]
			both[side] = n.Address
			addresses[n.Name] = both
		}
	}

	for _, name := range slices.Sorted(maps.Keys(addresses)) {
		from, to := addresses[name][0], addresses[name][1]
		if from == to {
			continue
		}
		kind := "name_" + action(from != 0, to != 0)
		if err := yield(Change{Kind: kind, Name: name, Address: cmp.Or(to, from)}); err != nil {
			return err
		}
	}
	return nil
}

// changed compares two allocations at the same address. The Kind of the result is empty if they are equal.
func (d *differ) changed(a, b message.Allocation) (c Change, err error) {
	sameBlock := func(x, y message.Block) bool {
		return x.Company == y.Company && x.Behind == y.Behind && x.Size == y.Size
	}
	// If the blocks are stored at the same places in both snapshots, it is enough to look at the pages that differ.
	compare := d.inPlace
	if !slices.EqualFunc(a.Blocks, b.Blocks, sameBlock) {
		compare = d.byPages
	}

	var properties []string
	if a.Size != b.Size {
		properties = append(properties, "size")
	}
	if a.Acks != b.Acks {
		properties = append(properties, "acks")
	}

	c, err = compare(a, b)
	if err == nil && (c.Differ > 0 || len(properties) > 0) {
		c.Kind = "changed"
		c.Address = b.Address
		c.Size = b.Size
		c.Detail = strings.Join(properties, ", ")
	}
	return c, err
}

// inPlace compares an allocation that has the same blocks in both snapshots, so one of its two descriptions will do. It returns
// a Change with only Pages and Differ set, and reads only the differing pages that the allocation does not cover entirely.
func (d *differ) inPlace(_, b message.Allocation) (c Change, err error) {
	for _, k := range b.Blocks {
		differing, err := d.differing(k.Company)
		if err != nil {
			return c, err
		}

		off := uint64(k.Behind - k.Company.Base()) // where the block is in its company's memory
		firstPage := off / message.PageSize
		endPage := (off+k.Size-1)/message.PageSize + 1
		i, _ := slices.BinarySearch(differing, firstPage) // differing[i:j] are those within the block
		j, _ := slices.BinarySearch(differing, endPage)
		c.Pages += endPage - firstPage

		for _, page := range differing[i:j] {
			// A page that the block covers only in part may differ outside the block, so its bytes must be compared.
			from := max(off, page*message.PageSize)
			to := min(off+k.Size, (page+1)*message.PageSize)
			differs := to-from == message.PageSize
			if !differs {
				if differs, err = d.bytes(k.Company, from, to-from); err != nil {
					return c, err
				}
			}
			if differs {
				c.Differ++
			}
		}
	}
	return c, nil
}

// bytes reports whether the n bytes at the offset off in a company's memory differ. n is at most a page. A company that one
// snapshot lacks counts as all zeros there.
func (d *differ) bytes(id message.CompanyID, off, n uint64) (bool, error) {
	var both [2][message.PageSize]byte
	for i, h := range []*Heap{d.from, d.to} {
		if !slices.Contains(h.Record.Companies, id) {
			continue
		}
		p, err := h.part(id)
		if err == nil {
			err = p.read(h.src, both[i][:n], off)
		}
		if err != nil {
			return false, err
		}
	}
	return both[0] != both[1], nil
}

// byPages compares allocations with different blocks or sizes, which means that the address was freed and allocated again. It
// reads both, page by page, up to the size of b.
func (d *differ) byPages(a, b message.Allocation) (c Change, err error) {
	var both [2][message.PageSize]byte
	for off := uint64(0); off < b.Size; off += message.PageSize {
		clear(both[0][:])
		clear(both[1][:])
		if off < a.Size {
			n := min(message.PageSize, a.Size-off)
			err = d.from.ReadAt(both[0][:n], a.Address+message.Addr(off))
		}
		if err == nil {
			n := min(message.PageSize, b.Size-off)
			err = d.to.ReadAt(both[1][:n], b.Address+message.Addr(off))
		}
		if err != nil {
			return c, err
		}

		c.Pages++
		if both[0] != both[1] {
			c.Differ++
		}
	}
	return c, nil
}

// differing returns the sorted numbers of a company's pages that differ between the snapshots.
func (d *differ) differing(id message.CompanyID) ([]uint64, error) {
	if all, known := d.pages[id]; known {
		return all, nil
	}

	var memory [2]*image.Name // the root of the company's pages in each snapshot; nil if it has none
	for i, h := range []*Heap{d.from, d.to} {
		if !slices.Contains(h.Record.Companies, id) {
			continue
		}
		p, err := h.part(id)
		if err != nil {
			return nil, err
		}
		memory[i] = p.Memory
	}

	all := []uint64{}
	err := image.Differ(d.to.src, memory[0], memory[1], func(page uint64) bool {
		all = append(all, page)
		return true
	})
	d.pages[id] = all
	return all, err
}
