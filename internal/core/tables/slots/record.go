package slots

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"dmalloc/message"
)

// Each company that has taken part in a move stores a Record, which has one entry for each slot of the table. The records of
// different companies may disagree, because a move updates only its two companies. Entries are therefore ordered by age, and
// merge keeps the newer one of each slot. The directory's slot map takes part as one more record (recordOf).

// entry says where the keys of one slot are.
type entry struct {
	// move and batch order the entries of a slot. Each batch stores a newer one in both of its companies.
	move  uint64 // the rank of the move that stored the entry; 0 if the slot has never moved
	batch uint64 // the number of the batch within that move

	owner message.CompanyID // has the slot's keys, except for those in target
	// While the slot moves, the keys at the positions [from, before) are in the company target. Otherwise target is 0.
	target       message.CompanyID
	from, before Position
}

// rank orders moves. Each move takes two numbers, so that its cancellation outranks it, and the next move outranks both.
func rank(m *message.SlotMove) uint64 {
	if m.Cancelled {
		return 2*m.ID + 1
	}
	return 2 * m.ID
}

// lastBatch is the batch number of the entries that derive from the directory. The directory knows only the moves that have ended,
// so its entries must be newer than those of any batch of these moves.
const lastBatch = math.MaxUint32

// compare orders entries by age. Entries of the same age differ only after a recovery, and any fixed order then converges.
func (x entry) compare(y entry) int {
	return cmp.Or(
		cmp.Compare(x.move, y.move),
		cmp.Compare(x.batch, y.batch),
		cmp.Compare(x.owner, y.owner),
		cmp.Compare(x.target, y.target),
		x.from.Compare(y.from),
		x.before.Compare(y.before),
	)
}

// route returns x without its age (move and batch), so that entries can be compared by where they send keys.
func (x entry) route() entry {
	x.move, x.batch = 0, 0
	return x
}

// Record is what one company knows about the placement of a table. It is exact for the keys that the company owns. For other
// keys it names a company that has owned them more recently. A Record is immutable.
type Record struct {
	Layout
	slots []entry
	span  int // one more than the highest company that the record mentions; see Span
}

// newRecord returns the record with the entries that f returns.
func newRecord(l Layout, f func(slot int) entry) *Record {
	r := &Record{Layout: l, slots: make([]entry, l.table().SlotCount()), span: l.Companies}
	for slot := range r.slots {
		x := f(slot)
		r.slots[slot] = x
		r.span = max(r.span, int(x.owner)+1, int(x.target)+1)
	}
	return r
}

// Initial returns what a company without a record knows: no slot has moved.
func Initial(l Layout) *Record {
	t := l.table()
	return newRecord(l, func(slot int) entry { return entry{owner: t.SlotOwner(slot)} })
}

// recordOf returns what the directory knows: the result of the moves that have ended.
func recordOf(t *message.Table) *Record {
	ended := t.Moves // counts the moves that have begun, including t.Move, which is still running
	if t.Move != nil {
		ended--
	}
	move := 2*ended + 1 // the highest rank that those moves can have: that of the cancellation of the last one
	return newRecord(LayoutOf(t), func(slot int) entry {
		return entry{move: move, batch: lastBatch, owner: t.SlotOwner(slot)}
	})
}

// Owner returns the company to ask for a stored key that is [Placed].
func (r *Record) Owner(key []byte) message.CompanyID {
	x := &r.slots[r.Slot(key)]
	if x.target != 0 {
		if p := PositionOf(key); x.from.Compare(p) <= 0 && p.Compare(x.before) < 0 {
			return x.target
		}
	}
	return x.owner
}

// Span returns the number of companies, including the directory, that a client has to cover to see every key that the record
// mentions.
func (r *Record) Span() int { return r.span }

// merge returns the newer entry of each slot.
func (r *Record) merge(other *Record) *Record {
	return newRecord(r.Layout, func(slot int) entry {
		if r.slots[slot].compare(other.slots[slot]) < 0 {
			return other.slots[slot]
		}
		return r.slots[slot]
	})
}

// with returns r with x as the entry of all slots of a move.
func (r *Record) with(m *message.SlotMove, x entry) *Record {
	return newRecord(r.Layout, func(slot int) entry {
		if m.Has(slot) {
			return x
		}
		return r.slots[slot]
	})
}

// sameRoutes reports whether two records send every key to the same company.
func (r *Record) sameRoutes(other *Record) bool {
	return slices.EqualFunc(r.slots, other.slots, func(x, y entry) bool { return x.route() == y.route() })
}

// sameShare reports whether two records give company c the same keys.
func (r *Record) sameShare(other *Record, c message.CompanyID) bool {
	return slices.EqualFunc(r.slots, other.slots, func(x, y entry) bool {
		return x.route() == y.route() || (!x.isStoredIn(c) && !y.isStoredIn(c))
	})
}

// isStoredIn reports whether company c stores any keys of the slot.
func (x entry) isStoredIn(c message.CompanyID) bool { return x.owner == c || x.target == c }

// Doubts compares the record of company c, which may be nil, with the directory's definition of the table. It is for a company
// that may have been rolled back. surplus lists the slots in which c may still have keys that it has given away. lacking counts
// the slots whose keys may have been moved to c, but are not there.
func Doubts(r *Record, t *message.Table, c message.CompanyID) (surplus []int, lacking int) {
	if r == nil || r.Layout != LayoutOf(t) {
		r = Initial(LayoutOf(t))
	}
	for slot, newest := range recordOf(t).merge(r).slots {
		own := r.slots[slot]
		// The directory does not know how far a running move has come, so each of its slots may be in doubt both ways.
		moving := t.Move.Involves(c) && t.Move.Has(slot)
		if own.isStoredIn(c) && (moving || !newest.isStoredIn(c)) {
			surplus = append(surplus, slot)
		}
		ownsWholeSlot := own.route() == entry{owner: c} // by its own record, c has all keys of the slot, so it lacks none
		if (moving || newest.isStoredIn(c)) && !ownsWholeSlot {
			lacking++
		}
	}
	return surplus, lacking
}

// recordMagic begins an encoded record. Its last byte is the version of the encoding.
const recordMagic = "slots\x01"

// Append encodes the record: its layout, its distinct entries, and for each slot the number of its entry. Numbers are varints,
// and strings follow their length.
func (r *Record) Append(b []byte) []byte {
	var distinct []entry
	var numbers []byte
	for _, x := range r.slots {
		i := slices.Index(distinct, x)
		if i < 0 {
			i = len(distinct)
			distinct = append(distinct, x)
		}
		numbers = binary.AppendUvarint(numbers, uint64(i))
	}

	b = append(b, recordMagic...)
	b = binary.AppendUvarint(b, uint64(r.Companies))
	b = appendString(b, r.Namespace)
	b = binary.AppendUvarint(b, uint64(len(distinct)))
	for _, x := range distinct {
		for _, v := range [...]uint64{x.move, x.batch, uint64(x.owner), uint64(x.target)} {
			b = binary.AppendUvarint(b, v)
		}
		b = appendString(b, string(x.from))
		b = appendString(b, string(x.before))
	}
	return append(b, numbers...)
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

var errRecord = message.Errorf(message.Corrupt, "the placement record of the table is corrupt")

// Parse decodes a record. It keeps no reference to b.
func Parse(b []byte) (*Record, error) {
	rest, ok := bytes.CutPrefix(b, []byte(recordMagic))
	in := reader{rest: rest, ok: ok}
	l := Layout{
		Companies: int(in.number(message.MaxCompany + 1)),
		Namespace: in.text(message.MaxNameLen),
	}
	if l.Companies < 2 { // the directory and at least one other
		return nil, errRecord
	}

	// The argument of number and text is the largest value or length that is valid.
	count := in.number(uint64(l.table().SlotCount()))
	distinct := make([]entry, count)
	for i := range distinct {
		distinct[i] = entry{
			move:   in.number(math.MaxInt64),
			batch:  in.number(lastBatch),
			owner:  in.company(),
			target: in.company(),
			from:   Position(in.text(message.MaxKey)),
			before: Position(in.text(message.MaxKey)),
		}
		if !distinct[i].valid() {
			return nil, errRecord
		}
	}
	if len(distinct) == 0 {
		return nil, errRecord
	}

	r := newRecord(l, func(int) entry {
		i := in.number(uint64(len(distinct) - 1))
		return distinct[i]
	})
	if !in.ok || len(in.rest) > 0 {
		return nil, errRecord
	}
	return r, nil
}

// valid reports whether x describes a slot that is entirely in one company, or is divided between two.
func (x entry) valid() bool {
	if x.owner == 0 {
		return false
	}
	if x.target == 0 {
		return x.from == "" && x.before == ""
	}
	validRange := x.from.valid() && x.before.valid() && x.from.Compare(x.before) < 0
	return x.target != x.owner && validRange
}

// reader decodes a record. After a failure it returns zero values.
type reader struct {
	rest []byte
	ok   bool
}

// number reads a varint that must not exceed limit.
func (r *reader) number(limit uint64) uint64 {
	v, n := binary.Uvarint(r.rest)
	r.ok = r.ok && n > 0 && v <= limit
	if !r.ok {
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

func (r *reader) company() message.CompanyID { return message.CompanyID(r.number(message.MaxCompany)) }

// text reads a string of up to limit bytes.
func (r *reader) text(limit uint64) string {
	n := r.number(limit)
	r.ok = r.ok && n <= uint64(len(r.rest))
	if !r.ok {
		return ""
	}
	s := string(r.rest[:n])
	r.rest = r.rest[n:]
	return s
}
