package heapmap

import "dmalloc/message"

const (
	// MaxRanges limits the ranges of a Map. It is more than a screen can show.
	MaxRanges = 512
	// SmallHeap is the most blocks that a company can have for its Map to include the first bytes of each (Range.Head).
	SmallHeap = 30
	// HeadSize is the most bytes in a Range.Head.
	HeadSize = 16
)

// Map is one replica's view of a company. It is the reply to a SPACE request for ranges.
type Map struct {
	Ranges      []Range `json:"ranges"` // by address, up to the last extent in use; never nil
	Allocations uint64  `json:"allocations"`
	TableBytes  uint64  `json:"table_bytes"`  // the keys and values of tables, documents and locks
	LargestFree uint64  `json:"largest_free"` // the largest block that the addresses and the capacity allow
	Last        Change  `json:"last"`
	// Restricted says that reading the cluster needs a token or a certificate, so the bytes in the Map are confidential.
	Restricted bool `json:"restricted,omitempty"`
}

// Change is the last operation that changed a company's data. It is zero if the replica has applied none since it loaded its state.
type Change struct {
	Operation string       `json:"operation,omitempty"` // as `log` shows it; for a transaction, what its last item did
	Address   message.Addr `json:"address,omitzero"`    // 0 for a change of keys
	Index     uint64       `json:"index,omitempty"`     // of its log entry
}

// Range is one extent or hole, or several adjacent ones.
type Range struct {
	Address message.Addr `json:"address"`
	Length  uint64       `json:"length"` // of the addresses that it covers, with padding
	Contents

	// The remaining fields describe a range that is a single block.
	State message.State   `json:"state,omitempty"`
	Name  string          `json:"name,omitempty"`
	Head  []byte          `json:"head,omitempty"`  // its first bytes; nil if a lease or a transaction may have newer ones
	Home  message.Addr    `json:"home,omitzero"`   // its allocation, if that spans companies
	Parts []message.Block `json:"parts,omitempty"` // in the first block of such an allocation: all of its blocks
}

// Contents counts what a range contains.
type Contents struct {
	Blocks        int    `json:"blocks,omitempty"`
	BlockBytes    uint64 `json:"block_bytes,omitempty"` // as requested, without padding
	Notable       int    `json:"notable,omitempty"`     // blocks that have a name, or whose allocation spans companies; Builder counts them
	Holes         int    `json:"holes,omitempty"`
	HoleBytes     uint64 `json:"hole_bytes,omitempty"`
	ArenaBytes    uint64 `json:"arena_bytes,omitempty"`    // set aside for the values of tables, documents and locks
	ReservedBytes uint64 `json:"reserved_bytes,omitempty"` // preallocated, or part of an unfinished allocation
}

func (c *Contents) add(d Contents) {
	c.Blocks += d.Blocks
	c.BlockBytes += d.BlockBytes
	c.Notable += d.Notable
	c.Holes += d.Holes
	c.HoleBytes += d.HoleBytes
	c.ArenaBytes += d.ArenaBytes
	c.ReservedBytes += d.ReservedBytes
}

// Total returns the contents of all ranges.
func (m *Map) Total() (sum Contents) {
	for i := range m.Ranges {
		sum.add(m.Ranges[i].Contents)
	}
	return sum
}

// End returns the first address after r.
func (r *Range) End() message.Addr { return r.Address + message.Addr(r.Length) }

// Contains reports whether a is in r.
func (r *Range) Contains(a message.Addr) bool { return r.Address <= a && a < r.End() }

// IsBlock reports whether r is a single block.
func (r *Range) IsBlock() bool { return r.State != message.Free }

// IsHole reports whether all of r is free.
func (r *Range) IsHole() bool { return r.HoleBytes == r.Length }

// IsArena reports whether all of r belongs to tables.
func (r *Range) IsArena() bool { return r.ArenaBytes == r.Length }

// IsReserved reports whether all of r is reserved.
func (r *Range) IsReserved() bool { return r.ReservedBytes == r.Length }
