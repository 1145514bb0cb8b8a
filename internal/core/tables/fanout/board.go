package fanout

import (
	"cmp"
	"maps"
	"slices"

	"dmalloc/message"
)

const (
	// DefaultLimit is the memory, in bytes, that the queues of a Board may use.
	DefaultLimit = 64 << 20
	// entryCost is the memory of a map entry or a Change, without its key and value.
	entryCost = 96
	// maxMarks bounds the keys of one table whose order is tracked while its slots move; see table.marks.
	maxMarks = 1 << 16
)

// Change is a state of one key. Watchers share it.
type Change struct {
	Key     string // the stored key
	Version uint64 // 0 if the key is gone
	Before  uint64 // the last version of a key that is gone
	Expired bool   // the key is gone because its deadline has passed

	Kind    uint64 // the number that identifies the value's type
	Value   []byte
	Expires int64 // in Unix milliseconds of the local clock; 0 if the key does not expire
	Partial bool  // Kind, Value and Expires are unknown, so the key must be read before it is delivered
	Size    int   // of the value, also if the change is partial

	Memo any // for the caller's own use; this package never reads it

	queues int // the number of queues that hold the change
}

// Order sorts the states of one key by time, whichever company reported them. Versions are doubled, so that a removal fits between
// the version that it removed and the next one.
func (c *Change) Order() uint64 {
	if c.Version == 0 {
		return 2*c.Before + 1
	}
	return 2 * c.Version
}

func (c *Change) cost() int { return entryCost + len(c.Key) + c.Size }

// Cursors holds a cursor, which is a log index, for the feed of each company.
type Cursors map[message.CompanyID]uint64

// Board holds the watchers of one client. The zero value is ready to use.
type Board struct {
	// Limit replaces DefaultLimit if it is not 0.
	Limit int

	cursors Cursors           // how far each feed has been heard; Advance sets them
	encoded string            // cursors as text, cached by Position; empty after they have changed
	tables  map[string]*table // the tables that have watchers, by ID

	// Memory accounts, in bytes.
	queued     int // of the undelivered changes of all watchers; evict keeps it within the limit
	remembered int // of Watcher.known of all watchers; remember keeps it within half of the limit
}

// table holds the watchers of one table.
type table struct {
	byKey  map[string][]*Watcher // the watchers of a single key
	ranges []*Watcher            // all others

	// The remaining fields keep the states of a key in order while it moves to another company. The feeds of two companies are not
	// ordered against each other, so the old company's feed may still report version 5 after the new one has reported version 6.
	//
	//  1. Moved creates marks.
	//  2. Heard marks the newest state of each key, and drops any state that is not newer than the key's mark.
	//  3. A barrier drains the old feed. When it ends, it removes the marks that were set before it began. If no move was heard
	//     since it began, it sets marks to nil.
	marks    map[string]mark // by key; nil unless the table is moving
	barriers uint64          // the number of barriers that have begun; it serves as the clock for lastMove and for each mark
	lastMove uint64          // the value of barriers when Moved was last called
}

// mark is the newest state that was heard of a key.
type mark struct {
	order    uint64 // see Change.Order
	barriers uint64 // the value of table.barriers when it was heard
}

// watchers returns all watchers of the table, in an order that does not depend on a map's.
func (t *table) watchers() []*Watcher {
	all := slices.Clone(t.ranges)
	for _, key := range slices.Sorted(maps.Keys(t.byKey)) {
		all = append(all, t.byKey[key]...)
	}
	return all
}

// Cursor returns the cursor of a company's feed, or 0 if that feed has not begun.
func (b *Board) Cursor(c message.CompanyID) uint64 { return b.cursors[c] }

// Advance sets the cursor of a company's feed; 0 forgets the company. The caller has passed the changes up to there to Heard,
// or calls Lost for the tables whose changes it has missed.
func (b *Board) Advance(c message.CompanyID, cursor uint64) {
	if b.cursors[c] == cursor {
		return
	}
	if b.cursors == nil {
		b.cursors = Cursors{}
	}
	b.cursors[c] = cursor
	b.encoded = ""
	if cursor == 0 {
		delete(b.cursors, c)
	}
}

// Heard passes a change from a feed to the watchers of its key. The caller omits the changes that only move a key (FANOUT3).
func (b *Board) Heard(tableID string, c *Change) {
	t := b.tables[tableID]
	if t == nil {
		return
	}

	// While the table moves, drop a state that is older than one from another company's feed.
	if t.marks != nil {
		if t.marks[c.Key].order >= c.Order() {
			return
		}
		t.marks[c.Key] = mark{order: c.Order(), barriers: t.barriers}
		// Only barriers remove marks, and they cannot end while a company is unreachable. Give up, and read the state again.
		if len(t.marks) > maxMarks {
			clear(t.marks)
			b.Lost(tableID)
			return
		}
	}

	// Queue the change for each watcher of its key. That may take the queues over their limit.
	for _, w := range t.byKey[c.Key] {
		b.offer(w, c)
	}
	for _, w := range t.ranges {
		if w.Range.Contains(c.Key) {
			b.offer(w, c)
		}
	}
	b.evict()
}

// Moved records that a feed has reported a change of the table's placement. From now on, Heard keeps marks for the table. The
// caller must then run a barrier, whose end removes them.
func (b *Board) Moved(tableID string) {
	if t := b.tables[tableID]; t != nil {
		t.lastMove = t.barriers
		if t.marks == nil {
			t.marks = map[string]mark{}
		}
	}
}

// Moving reports whether the table needs a barrier because of a move.
func (b *Board) Moving(tableID string) bool {
	t := b.tables[tableID]
	return t != nil && t.marks != nil
}

// BeginBarrier starts a barrier: the caller reads the log index of each of the table's companies linearizably, waits until their
// feeds have reached it, and calls end.
func (b *Board) BeginBarrier(tableID string) (end func()) {
	t := b.tables[tableID]
	if t == nil {
		return func() {}
	}
	t.barriers++
	n := t.barriers // the number of this barrier
	return func() {
		if t.lastMove < n { // no move was heard since this barrier began
			t.marks = nil
		}
		// The feeds have now passed every state that was heard before this barrier began, so nothing older can follow.
		maps.DeleteFunc(t.marks, func(_ string, m mark) bool { return m.barriers < n })
	}
}

// Lost makes the watchers of a table read its state again, because changes may have been missed.
func (b *Board) Lost(tableID string) {
	if t := b.tables[tableID]; t != nil {
		for _, w := range t.watchers() {
			b.restart(w) // drops its queue
		}
	}
}

// Queued returns the bytes in all queues.
func (b *Board) Queued() int { return b.queued }

func (b *Board) limit() int {
	return cmp.Or(b.Limit, DefaultLimit)
}

// evict keeps the queues within their limit (FANOUT4). It restarts the watchers with the largest queues, which drops those
// queues. It frees a quarter of the limit at a time, because it has to sort the watchers.
func (b *Board) evict() {
	if b.queued <= b.limit() {
		return
	}

	var all []*Watcher
	for _, id := range slices.Sorted(maps.Keys(b.tables)) {
		all = append(all, b.tables[id].watchers()...)
	}
	slices.SortStableFunc(all, func(x, y *Watcher) int { return y.bytes - x.bytes })
	for _, w := range all {
		if b.queued <= b.limit()/4*3 {
			return
		}
		w.resume = nil // read the state, and do not replay from a position, which would fill the queue again
		b.restart(w)
	}
}

// charge accounts for a change that enters one of a watcher's queues. The watcher is charged its full cost. The board is charged
// for each queue entry, but only once for the change itself, which the watchers share.
func (b *Board) charge(w *Watcher, c *Change) {
	w.bytes += entryCost + c.cost()
	b.queued += entryCost
	c.queues++
	if c.queues == 1 {
		b.queued += c.cost()
	}
}

// release undoes charge.
func (b *Board) release(w *Watcher, c *Change) {
	w.bytes -= entryCost + c.cost()
	b.queued -= entryCost
	c.queues--
	if c.queues == 0 {
		b.queued -= c.cost()
	}
}

// keepNewest stores c in states, which is w.queue or w.early, unless the key has a state there that is at least as new. It reports
// whether the key was not in states before.
func (b *Board) keepNewest(w *Watcher, states *map[string]*Change, c *Change) (added bool) {
	old := (*states)[c.Key]
	if old != nil && old.Order() >= c.Order() {
		return false
	}
	if old != nil {
		b.release(w, old)
	}
	if *states == nil {
		*states = map[string]*Change{}
	}
	(*states)[c.Key] = c
	b.charge(w, c)
	return old == nil
}
