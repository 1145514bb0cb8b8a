package message

import (
	"cmp"
	"strings"
)

// MemoryUse breaks down a node's memory by purpose, and has its limits. All numbers are in bytes.
//
//	limit = heap + cache + Overhead            docs/design/memory.md
//	resident = the parts + other
//
// With --spill, pages are stored in a memory-mapped file. They then do not count as resident, and the limit includes only the
// part of the heap that stays in memory: the index of the pages, and the tables.
type MemoryUse struct {
	Limit      uint64 `json:"limit"`       // for the whole process
	HeapLimit  uint64 `json:"heap_limit"`  // for pages: the node's contribution to the heap
	CacheLimit uint64 `json:"cache_limit"` // for pages cached under leases
	Pages      uint64 `json:"pages"`       // pages of the node's replicas
	Snapshots  uint64 `json:"snapshots"`   // upper bound: pages retained only for snapshots that are being written
	Cache      uint64 `json:"cache"`       // pages cached under leases
	Log        uint64 `json:"log"`         // queued requests and log entries in flight
	Tables     uint64 `json:"tables"`      // estimate: allocations, transactions, stored replies and the SQL page table
	Registers  uint64 `json:"registers"`   // the index, and writes that are not yet on disk
	Other      uint64 `json:"other"`       // code, buffers and uncollected garbage
	Resident   uint64 `json:"resident"`    // as reported by the operating system
	// Spill is the disk space used by the file that stores the pages, or 0 if the pages are in memory.
	Spill uint64 `json:"spill,omitempty"`
}

// Overhead is the memory that a node may use in addition to pages and cache. It covers the idle process (about 35 MiB), queued
// and in-flight log entries and register writes, tables, and the garbage between two collections.
const Overhead = 192 << 20

const (
	// spillIndexDivisor allows 1/16 of a spilled heap's size for the index of its pages.
	spillIndexDivisor = 16
	// spillGarbageDivisor allows a quarter of the tables' size for garbage, because a collection takes longer as they grow.
	spillGarbageDivisor = 4
)

// InMemory returns the process memory that pages occupy, which is 0 if they are spilled.
func (u MemoryUse) InMemory() uint64 {
	if u.Spill > 0 {
		return 0
	}
	return u.Pages + u.Snapshots
}

// WithLimits returns u with the limits of a node that has the given heap and cache sizes.
func (u MemoryUse) WithLimits(heap, cache uint64) MemoryUse {
	u.HeapLimit = heap
	u.CacheLimit = cache
	if u.Spill > 0 {
		// Only the index of the pages, the tables and their garbage stay in memory.
		heap = min(heap, heap/spillIndexDivisor+u.Tables+u.Tables/spillGarbageDivisor)
	}
	u.Limit = heap + cache + Overhead
	if u.Limit < heap { // overflow
		u.Limit = 1<<64 - 1
	}
	return u
}

// WithResident returns u with the process's resident size, and with Other set to the part of it that no other field counts.
func (u MemoryUse) WithResident(bytes uint64) MemoryUse {
	u.Resident = bytes
	counted := u.InMemory() + u.Cache + u.Log + u.Tables + u.Registers
	u.Other = bytes - min(bytes, counted) // not below 0: counted has estimates, and memory that was never touched
	return u
}

// MemoryPart is one row of MemoryUse.
type MemoryPart struct {
	Name  string
	Bytes uint64
}

// Parts returns the breakdown of Resident. The parts add up to it, provided that all counted memory has been touched.
func (u MemoryUse) Parts() []MemoryPart {
	if u.Spill > 0 {
		u.Pages, u.Snapshots = 0, 0
	}
	return []MemoryPart{
		{"pages", u.Pages},
		{"snapshots", u.Snapshots},
		{"cache", u.Cache},
		{"log", u.Log},
		{"tables", u.Tables},
		{"registers", u.Registers},
		{"other", u.Other},
	}
}

// Full reports whether the resident size exceeds the limit.
func (u MemoryUse) Full() bool { return u.Limit > 0 && u.Resident > u.Limit }

// CacheBudget returns the size that the cache may have now. That is CacheLimit, or less if the memory that cannot be released
// (pages, log, tables and registers) approaches the process's limit. Half of Overhead is reserved for memory that is not counted.
func (u MemoryUse) CacheBudget() uint64 {
	need := u.InMemory() + u.Log + u.Tables + u.Registers + Overhead/2
	return min(u.CacheLimit, u.Limit-min(u.Limit, need))
}

// Memory returns a node's --memory: the number of bytes that it contributes to the heap, if its Machine can hold them.
func (d *Directory) Memory(id NodeID) uint64 {
	if n := d.Node(id); n != nil {
		return cmp.Or(n.Memory, d.Settings.Memory)
	}
	return d.Settings.Memory
}

// DiskFullText explains an OutOfMemory that a node's nearly full disk has caused. Such a reply has the node in Final.
func DiskFullText(id NodeID) string {
	return "the disk of node " + id.String() + diskFull
}

const diskFull = " is nearly full, so its companies refuse new data; nothing was changed; free some space on that disk, or delete data"

// IsDiskFull reports whether err ends with a DiskFullText.
func IsDiskFull(err error) bool {
	return CodeOf(err) == OutOfMemory && strings.HasSuffix(err.Error(), diskFull)
}

// DiskAlarm returns the DiskFullText for the first owner of a company whose disk is nearly full, or "" if there is none.
func (d *Directory) DiskAlarm(id CompanyID) string {
	for _, o := range d.Companies[id].Owners {
		if n := d.Node(o.Node); n != nil && n.DiskFull {
			return DiskFullText(n.ID)
		}
	}
	return ""
}

// Fits checks that the n bytes at address a are within the allocation. OutOfBounds means that they extend past its end, and
// NotAllocated that x does not contain a. action names the operation in the error text: "read" or "write".
func (x Allocation) Fits(action string, a Addr, n uint64) error {
	if a < x.Address || uint64(a-x.Address) >= x.Size {
		return Errorf(NotAllocated, "%s is outside the allocation of %s at %s; run `t` to list the allocations",
			a, SizeText(x.Size), x.Address)
	}
	if left := x.Size - uint64(a-x.Address); n > left {
		return Errorf(OutOfBounds, "cannot %s %s at %s: the allocation of %s at %s has only %s left from that address",
			action, SizeText(n), a, SizeText(x.Size), x.Address, SizeText(left))
	}
	return nil
}
