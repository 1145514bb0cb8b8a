package company

import (
	"dmalloc/internal/core/company/ordered"
	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

// mapTable holds a company's mappings, by address. They are immutable, because snapshots share them.
type mapTable struct{ tree ordered.Tree[mapEntry] }

// mapEntry is a mapping with the checksum of its contents. A mapping can be large, and every request for memory searches the table.
// So the tree checks only the bounds, and the contents are checked only if the mapping is used.
type mapEntry struct {
	address message.Addr
	size    uint64
	mapping *message.Mapping
	sum     uint32
}

func newMaps() mapTable {
	less := func(a, b mapEntry) bool { return a.address < b.address }
	sum := func(x mapEntry) uint32 {
		return integrity.Hash(0).Words(uint64(x.address), x.size, uint64(x.sum)).Sum()
	}
	return mapTable{ordered.NewChecked(ofMappings, less, sum)}
}

func sumMapping(x *message.Mapping) uint32 {
	// The units are too many for reflection.
	rest := *x
	rest.Units = nil
	h := integrity.Hash(integrity.DeepSum(&rest)).Word(uint64(len(x.Units)))
	for i := range x.Units {
		u := &x.Units[i]
		h = h.Word(uint64(u.Loan)).Word(u.Floor).Word(uint64(u.AtMS)).Flag(&u.Blank)
	}
	return h.Sum()
}

// checked returns the mapping after it has checked the contents.
func (x mapEntry) checked() *message.Mapping {
	if x.sum != sumMapping(x.mapping) {
		integrity.Fail(ofMappings)
	}
	return x.mapping
}

func (t mapTable) Len() int { return t.tree.Len() }

// Clone copies the table in constant time. It needs exclusive access, as a write does.
func (t mapTable) Clone() mapTable { return mapTable{ordered.Clone(t.tree)} }

// Put adds or replaces a mapping.
func (t mapTable) Put(x *message.Mapping) {
	t.tree.ReplaceOrInsert(mapEntry{x.Address, x.Size, x, sumMapping(x)})
}

// Delete removes the mapping that starts at a, if there is one.
func (t mapTable) Delete(a message.Addr) { t.tree.Delete(mapEntry{address: a}) }

// Each calls f for the mappings that start at or after from, until f returns false.
func (t mapTable) Each(from message.Addr, f func(*message.Mapping) bool) {
	ordered.AscendFrom(t.tree, mapEntry{address: from}, func(x mapEntry) bool { return f(x.checked()) })
}

// Overlapping calls f for the mappings that overlap the n bytes at a, from the last to the first, until f returns false.
func (t mapTable) Overlapping(a message.Addr, n uint64, f func(*message.Mapping) bool) {
	ordered.DescendFrom(t.tree, mapEntry{address: a + message.Addr(n) - 1}, func(x mapEntry) bool {
		return x.address+message.Addr(x.size) > a && f(x.checked())
	})
}
