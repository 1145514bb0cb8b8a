package coherence

import (
	"iter"

	"dmalloc/message"
)

// State is the state of a node's copy of a page.
type State uint16

const (
	Absent    State = iota
	Shared          // a valid, read-only copy
	Exclusive       // the only valid copy; writable
	spare           // a backup copy that programs cannot access; any node may have a newer version
	spareFor        // spareFor+n is a spare that only node n can have superseded
)

// Valid reports whether programs may read the page.
func (s State) Valid() bool { return s == Shared || s == Exclusive }

// Allows reports whether programs may read the page or, if write is set, write it.
func (s State) Allows(write bool) bool { return s == Exclusive || (s == Shared && !write) }

// Entry packs a page's state and stamp into one word, so that a single store updates both (COHERENCE3). An absent page keeps its last
// stamp.
type Entry uint64

const (
	stateBits = 11 // the low bits of an Entry, which hold the State
	countBits = 28 // the counter of a stamp; the epoch is in the bits above it
	// MaxEpoch is the last epoch of a mapping.
	MaxEpoch = 1<<(64-stateBits-countBits) - 1
)

func entry(s State, stamp uint64) Entry { return Entry(stamp<<stateBits) | Entry(s) }

// State returns the state of the node's copy.
func (e Entry) State() State { return State(e & (1<<stateBits - 1)) }

// Stamp returns the logical time at which the copy was known to be up to date (COHERENCE5).
func (e Entry) Stamp() uint64 { return uint64(e >> stateBits) }

// recipient returns the only node that can have a newer version than this spare, or NoNode if any node can.
func (e Entry) recipient() message.NodeID {
	if e.State() < spareFor {
		return message.NoNode
	}
	return message.NodeID(e.State() - spareFor)
}

// firstStamp returns the lowest stamp of an epoch.
func firstStamp(epoch uint64) uint64 { return epoch << countBits }

// report is a run-length encoded table. Each run consists of its end page (exclusive) and its entry.
type report []byte

// runSize is the size of one run of a report: 4 bytes for its end, and 8 for its entry.
const runSize = 12

// reportOf encodes a table, whose entries are 0 outside the given extents.
func reportOf(table []Entry, extents iter.Seq2[int, int]) (r report) {
	reported := 0
	add := func(end int, e Entry) {
		r = byteOrder.AppendUint32(r, uint32(end))
		r = byteOrder.AppendUint64(r, uint64(e))
		reported = end
	}

	for first, end := range extents {
		if first > reported {
			add(first, 0)
		}
		for i := first; i < end; i++ {
			if i+1 == end || table[i+1] != table[i] {
				add(i+1, table[i])
			}
		}
	}
	return r
}

// copies iterates over the ranges [first, end) of the pages of which a report has a valid copy or a spare.
func (r report) copies(yield func(first, end int) bool) {
	for first := 0; len(r) >= runSize; r = r[runSize:] {
		end := int(byteOrder.Uint32(r))
		e := Entry(byteOrder.Uint64(r[4:]))
		if e.State() != Absent && !yield(first, end) {
			return
		}
		first = end
	}
}

// at returns the entry of a page. It consumes the report, so pages must be looked up in ascending order.
func (r *report) at(page int) Entry {
	for ; len(*r) >= runSize; *r = (*r)[runSize:] {
		if page < int(byteOrder.Uint32(*r)) {
			return Entry(byteOrder.Uint64((*r)[4:]))
		}
	}
	return 0
}
