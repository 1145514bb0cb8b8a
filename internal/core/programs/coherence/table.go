package coherence

import "dmalloc/message"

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

// reportOf encodes a table.
func reportOf(table []Entry) (r report) {
	for i, e := range table {
		if i+1 == len(table) || table[i+1] != e {
			r = byteOrder.AppendUint32(r, uint32(i+1))
			r = byteOrder.AppendUint64(r, uint64(e))
		}
	}
	return r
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
