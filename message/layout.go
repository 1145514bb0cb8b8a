package message

// Layout is an occupancy map of a company's address window, which it divides into cells of equal size, starting at the base.
type Layout struct {
	Cell uint64 `json:"cell"` // bytes
	// Used has one digit for each cell, up to the last one in use: from 0 for an empty cell to 9 for a full one.
	Used  string `json:"used"`
	Free  uint64 `json:"free"`  // bytes of the largest free range that can be allocated
	AtMS  int64  `json:"at_ms"` // when the map was computed
	Holes int    `json:"holes"` // free ranges between allocations
	// Bar shows the addresses in use at a finer scale than the cells.
	Bar *Bar `json:"bar,omitempty"`
}

// MaxCells is the maximum number of cells in a Layout.
const MaxCells = 512

// SpaceRanges is the Value of a SPACE request for the blocks and free ranges of a company, instead of its Layout.
const SpaceRanges = 1

// Bar is the part of a company's address window that is in use, divided into segments for drawing it to scale.
type Bar struct {
	Start Addr `json:"start"`
	// Length is the number of bytes that the whole bar stands for. It is a round number, and more than the segments add up to.
	// The rest of the bar is the unused addresses after the last block.
	Length   uint64    `json:"length"`
	Segments []Segment `json:"segments"` // in address order, without gaps, from Start
}

// Segment is a block, a hole or another range of a Bar, or a run of neighbors that are too small to draw one by one.
type Segment struct {
	Length uint64      `json:"length"` // bytes, with padding
	Kind   SegmentKind `json:"kind"`   // of a run: the kind that occupies the most bytes, other than holes
	// Free is the number of bytes in holes. A drawing leaves that share of the segment's area blank.
	Free uint64 `json:"free,omitempty"`
	Run  bool   `json:"run,omitempty"`  // it stands for several ranges
	Tiny bool   `json:"tiny,omitempty"` // it is too narrow to see at the bar's scale, and one of few such: a drawing points it out
}

// SegmentKind says what occupies the addresses of a Segment.
type SegmentKind string

// The kinds of segments.
const (
	SegmentBlock   SegmentKind = "block"
	SegmentPart    SegmentKind = "part" // a block of an allocation that spans companies
	SegmentHole    SegmentKind = "hole"
	SegmentTables  SegmentKind = "tables"  // set aside for the values of tables, documents and locks
	SegmentUnknown SegmentKind = "unknown" // between the blocks that a node has listed
	// SegmentReserved is preallocated, belongs to an allocation that is being made or freed, or is the addresses of the blocks
	// that other companies store for an allocation.
	SegmentReserved SegmentKind = "reserved"
)

// SpaceRows is the Value of a SPACE request for one replica's copy of the rows that a TABLE with TableDetails lists.
const SpaceRows = 2

// TableDetails is the Size of a TABLE request for rows of the type DetailedAllocation.
const TableDetails = 1

// DetailedAllocation is an allocation, with its name and the free addresses next to it.
type DetailedAllocation struct {
	Allocation
	Name string `json:"name,omitempty"` // if its company stores one
	// HoleBefore and HoleAfter are the sizes of the holes that touch the allocation and its padding, or 0. The unused addresses
	// at the end of a company's window are not a hole.
	HoleBefore uint64 `json:"hole_before,omitempty"`
	HoleAfter  uint64 `json:"hole_after,omitempty"`
}
