package grant

import "dmalloc/message"

// State is what a node has of a page.
type State uint16

const (
	Absent    State = iota
	Shared          // a valid copy, to read
	Exclusive       // the only valid copy, to write
	spare           // bytes that programs do not see, and that others may have written over
	spareFor        // and above: a spare that only the node with the number State-spareFor can have written over
)

// Valid says whether programs may read the page.
func (s State) Valid() bool { return s == Shared || s == Exclusive }

// Allows says whether programs may read the page, or write it.
func (s State) Allows(write bool) bool { return s == Exclusive || s == Shared && !write }

// Entry is a page's state and stamp in one word, so that one store changes both (GRANT3). An absent page keeps its last stamp.
type Entry uint64

const (
	stateBits = 11
	countBits = 28 // of a stamp; its epoch is above them
	// MaxEpoch is the last epoch of a mapping.
	MaxEpoch = 1<<(64-stateBits-countBits) - 1
)

func entry(s State, stamp uint64) Entry { return Entry(stamp<<stateBits) | Entry(s) }

// State is what the node has of the page.
func (e Entry) State() State { return State(e & (1<<stateBits - 1)) }

// Stamp says when the copy was known to be the newest (GRANT5).
func (e Entry) Stamp() uint64 { return uint64(e >> stateBits) }

// heir is the one node that can have newer bytes than a spare; NoNode if any can.
func (e Entry) recipient() message.NodeID {
	if e.State() < spareFor {
		return message.NoNode
	}
	return message.NodeID(e.State() - spareFor)
}

func firstStamp(epoch uint64) uint64 { return epoch << countBits }

// report is a table as runs of equal entries: the page before which each ends, and the entry.
type report []byte

const runSize = 12

func reportOf(table []Entry) (r report) {
	for i, e := range table {
		if i+1 == len(table) || table[i+1] != e {
			r = byteOrder.AppendUint64(byteOrder.AppendUint32(r, uint32(i+1)), uint64(e))
		}
	}
	return r
}

// at is the entry of a page. Pages are asked for in rising order.
func (r *report) at(page int) Entry {
	for ; len(*r) >= runSize; *r = (*r)[runSize:] {
		if page < int(byteOrder.Uint32(*r)) {
			return Entry(byteOrder.Uint64((*r)[4:]))
		}
	}
	return 0
}
