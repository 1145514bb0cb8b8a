package company

import (
	"bytes"

	"dmalloc/internal/core/company/keytree"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

// This file injects the fault that guard.go is there to notice: it flips one bit of stored data, and leaves the checksum as it is.
// Only this replica changes, and snapshots that were taken earlier stay intact.

// FlipTarget is a kind of stored data, in words for users.
type FlipTarget string

const (
	FlipBytes  FlipTarget = "the bytes of an allocation"
	FlipValue  FlipTarget = "a value in a table"
	FlipKey    FlipTarget = "a key in a table"
	FlipRecord FlipTarget = "the record of an allocation"
	FlipName   FlipTarget = "the name of an allocation"
)

// Flip flips a bit of an allocation's bytes or of a value. If the company stores neither, it takes a key or a record. The seed
// selects the bit. Flip returns what it has damaged, and its address if it has one. It reports false if the company is empty.
// It needs exclusive access, and time in proportion to the number of allocations or keys.
func (c *Company) Flip(seed uint64) (what string, address message.Addr, ok bool) {
	targets := []FlipTarget{FlipBytes, FlipValue, FlipKey, FlipRecord}
	if seed%2 == 1 {
		targets[0], targets[1] = targets[1], targets[0]
	}
	for _, target := range targets {
		if address, ok := c.FlipIn(target, seed/2); ok {
			return string(target), address, true
		}
	}
	return "", 0, false
}

// FlipIn is Flip for one kind of data.
func (c *Company) FlipIn(target FlipTarget, seed uint64) (address message.Addr, ok bool) {
	bit := int(seed % 8)
	seed /= 8

	switch target {
	case FlipBytes:
		return flipAny(c.allocations(), seed, func(r record) (message.Addr, bool) {
			return c.flipByte(c.addr(r.at), c.backed(r), seed, bit)
		})
	case FlipValue:
		return flipAny(c.storedKeys(), seed, func(k storedKey) (message.Addr, bool) {
			return c.flipByte(k.At, k.Size(), seed, bit)
		})
	case FlipKey:
		return flipAny(c.storedKeys(), seed, func(k storedKey) (message.Addr, bool) {
			return 0, c.tables.keys.Flip(k.key, bit)
		})
	case FlipRecord:
		return flipAny(c.allocations(), seed, func(r record) (message.Addr, bool) {
			r.size ^= 1 << bit
			ordered.Tamper(c.records, r)
			return c.addr(r.at), true
		})
	case FlipName:
		return flipAny(c.Names(0, c.tags.Len()), seed, func(n message.Name) (message.Addr, bool) {
			tag, _ := c.tags.At(c.at(n.Address))
			name := []byte(tag.Name)
			name[seed%uint64(len(name))] ^= 1 << bit
			tag.Name = string(name)
			ordered.Tamper(c.tags.tags, tag)
			return n.Address, true
		})
	}
	return 0, false
}

// flipAny tries flip on one candidate after the other, until it succeeds. The seed selects the first.
func flipAny[T any](candidates []T, seed uint64, flip func(T) (message.Addr, bool)) (message.Addr, bool) {
	n := uint64(len(candidates))
	for i := range n {
		if address, ok := flip(candidates[(seed+i)%n]); ok {
			return address, true
		}
	}
	return 0, false
}

// flipByte flips a bit in one of the size bytes at start. A page that was never written takes no memory, so it tries each page.
func (c *Company) flipByte(start message.Addr, size, seed uint64, bit int) (message.Addr, bool) {
	pages := (size + message.PageSize - 1) / message.PageSize
	first := uint64(integrity.Hash(0).Word(seed).Sum()) // so that small seeds, which users type, reach every page too
	for i := range pages {
		skipped := (first + i) % pages * message.PageSize
		a := start + message.Addr(skipped+seed%min(size-skipped, message.PageSize))
		if c.pages.Flip(c.off(a), bit) {
			return a, true
		}
	}
	return 0, false
}

// allocations lists the records of the allocations that users see, and of the parts that are stored here.
func (c *Company) allocations() (all []record) {
	ordered.Ascend(c.records, func(r record) bool {
		if r.isAllocation() || r.state == message.Part {
			all = append(all, r)
		}
		return true
	})
	return all
}

type storedKey struct {
	key []byte
	keytree.Entry
}

func (c *Company) storedKeys() (all []storedKey) {
	c.tables.keys.All(func(key []byte, k keytree.Entry) bool {
		all = append(all, storedKey{bytes.Clone(key), k})
		return true
	})
	return all
}
