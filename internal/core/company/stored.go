package company

import "dmalloc/block"

// Stored returns the bytes that allocations, keys and values take. Unlike Status.Used it leaves out the gaps between values, which
// new values can fill, so it falls when keys move away.
func (c *Company) Stored() uint64 {
	// c.used includes whole arenas, so their free space is subtracted. keyBytes is the memory of the keys.
	return remaining(c.used, c.tables.space.Free()) + c.tables.keyBytes
}

// InTables returns the part of Stored that keys and values take.
func (c *Company) InTables() uint64 {
	return c.tables.arenaBytes - c.tables.space.Free() + c.tables.keyBytes
}

// StoredSize returns how much a key with a value of the given size adds to Stored.
func StoredSize(key []byte, size uint64) uint64 { return keyCost(key) + block.Footprint(size) }
