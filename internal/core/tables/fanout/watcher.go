package fanout

import "slices"

// A watcher queues the changes of its range until its consumer takes them:
//
//	Board.Heard ─▶ offer ─┬─ the key has been read ─────────────────────────▶ queue ─▶ Next ─▶ the consumer
//	                      ├─ a page is being read ─▶ early ─▶ Board.Paged ──▶ queue
//	                      └─ otherwise: dropped, because a later page has the key's state
//
// A watcher restarts when changes may have been missed, or when its queue is evicted. It drops the queue, and catches up in one of
// three ways:
//
//	it has a position (resume)                it replays the changes since then
//	it knows the consumer's versions (known)  it reads the state again, and delivers only the differences
//	neither                                   it delivers a Reset, the whole state, and a Ready

// maxKnownBytes bounds a watcher's record of the keys that it has delivered: about 1,000 short keys.
const maxKnownBytes = 128 << 10

// Range is the stored keys from From up to, but not including, Before.
type Range struct{ From, Before string }

// KeyRange returns the range that contains only key.
func KeyRange(key string) Range { return Range{key, key + "\x00"} }

// Contains reports whether key is in the range.
func (r Range) Contains(key string) bool { return r.From <= key && key < r.Before }

// Single reports whether the range contains only the key From.
func (r Range) Single() bool { return r == KeyRange(r.From) }

// phase is what a watcher is waiting for.
type phase int

const (
	syncing   phase = iota // a barrier, before it reads
	reading                // the pages of the state
	replaying              // the changes since the position that it resumes at
	following              // changes
)

// Watcher is one watch. The caller sets the exported fields before Join.
type Watcher struct {
	Table string // the table's ID
	Range Range
	Wake  func() // called when Next or Task may have something new; it must not call the Board

	table    *table // nil once the watcher has left
	id       string // identifies Table and Range; it is the prefix of this watcher's positions
	phase    phase
	attempt  int     // grows with each restart; a task that began in an earlier attempt is void
	busy     bool    // a task is running
	resume   Cursors // the position to resume at; nil if the state must be read
	readUpTo string  // the keys before this one have been read, so their changes are queued

	// The queue. A key appears in it once, with its newest state.
	keys  []string           // the keys that have undelivered changes, in the order of delivery
	queue map[string]*Change // the newest undelivered state of each element of keys
	early map[string]*Change // changes of unread keys that arrived while a page was being read
	bytes int                // the memory of queue and early, by which evict chooses the watchers to restart
	due   int                // how many of keys must be delivered before the next page is read, or before the event Ready

	oweReset, oweReady bool // Next has yet to deliver the event Reset, or Ready

	// A partial change lacks its value. Next puts it into partial, the task Load reads the key, and Loaded puts the result into
	// loaded, which Next then delivers.
	partial *Change
	loaded  *Change
	ahead   map[string]uint64 // by key, the Change.Order of a state that a Load returned before the feed reported it

	// known holds the versions that the consumer has. With it, a restart delivers only the differences, and no Reset. It is nil
	// if there are too many keys, or if the consumer got them from an earlier watch.
	known      map[string]uint64
	knownBytes int  // the memory that known uses
	comparing  bool // the state is being read again without a Reset, so the differences from known must be delivered
}

// EventKind is the kind of an Event.
type EventKind int

// The kinds of events.
const (
	Changed EventKind = iota // a key was set or is gone
	Reset                    // the consumer must forget all keys; the whole state follows
	Ready                    // the consumer has the whole state
)

// Event is what a watcher delivers.
type Event struct {
	Kind   EventKind
	Change *Change // for Changed; never partial
}

// Join adds a watcher. If position comes from Position of a watcher with the same table and range, the new one tries to continue
// there. Otherwise it begins with a Reset.
func (b *Board) Join(w *Watcher, position string) {
	t := b.tables[w.Table]
	if t == nil {
		t = &table{byKey: map[string][]*Watcher{}}
		if b.tables == nil {
			b.tables = map[string]*table{}
		}
		b.tables[w.Table] = t
	}

	w.table = t
	if w.Range.Single() {
		t.byKey[w.Range.From] = append(t.byKey[w.Range.From], w)
	} else {
		t.ranges = append(t.ranges, w)
	}

	w.id = watchID(w.Table, w.Range)
	w.resume = parsePosition(w.id, position) // nil if position is empty, invalid or from another watch
	w.oweReady = true
	b.restart(w) // a new watcher starts like one that has lost its queue
}

// Leave removes a watcher. Its running task becomes void.
func (b *Board) Leave(w *Watcher) {
	t := w.table
	if t == nil {
		return
	}
	b.discard(w)
	b.forget(w)
	w.table = nil

	same := func(x *Watcher) bool { return x == w }
	if w.Range.Single() {
		key := w.Range.From
		t.byKey[key] = slices.DeleteFunc(t.byKey[key], same)
		if len(t.byKey[key]) == 0 {
			delete(t.byKey, key)
		}
	} else {
		t.ranges = slices.DeleteFunc(t.ranges, same)
	}
	if len(t.ranges)+len(t.byKey) == 0 {
		delete(b.tables, w.Table)
	}
}

// discard drops everything that a watcher has not delivered, voids its task, and returns it to the phase syncing.
func (b *Board) discard(w *Watcher) {
	for _, states := range []map[string]*Change{w.queue, w.early} {
		for _, c := range states {
			b.release(w, c) // takes c out of the memory accounts
		}
	}
	w.keys = nil
	w.queue = nil
	w.early = nil
	w.due = 0
	w.partial = nil
	w.loaded = nil
	w.ahead = nil
	w.attempt++
	w.phase = syncing
	w.readUpTo = w.Range.From
}

// restart makes a watcher begin again with a barrier. The consumer gets a Reset only if the watcher neither knows which versions the
// consumer has, nor has a position to resume at.
func (b *Board) restart(w *Watcher) {
	b.discard(w)
	// An empty known says that the consumer has no keys, so there is nothing to compare. A nil one says that its keys are unknown.
	w.comparing = len(w.known) > 0
	if w.known == nil && w.resume == nil {
		w.oweReset = true
		w.oweReady = true
		w.known = map[string]uint64{} // after the Reset, the consumer has no keys
	}
	w.Wake()
}

// forget drops a watcher's record of the versions that its consumer has.
func (b *Board) forget(w *Watcher) {
	b.remembered -= w.knownBytes
	w.known = nil
	w.knownBytes = 0
}

// offer gives a watcher a change in its range. The change is queued if its key has been read, and is kept for Paged if a page is
// being read. Otherwise it is dropped, because a later page will have the key's state.
func (b *Board) offer(w *Watcher, c *Change) {
	switch {
	case c.Key < w.readUpTo:
		b.enqueue(w, c)
	case w.phase == reading && w.early != nil:
		b.keepNewest(w, &w.early, c)
	}
}

// enqueue adds a change to the queue. A key that is already there keeps its place, so that a busy key is not starved.
func (b *Board) enqueue(w *Watcher, c *Change) {
	added := b.keepNewest(w, &w.queue, c)
	if !added {
		return
	}
	w.keys = append(w.keys, c.Key)
	if len(w.keys) == 1 {
		w.Wake()
	}
}

// dequeue removes and returns the first change in a watcher's queue, which must not be empty.
func (b *Board) dequeue(w *Watcher) *Change {
	c := w.queue[w.keys[0]]
	delete(w.queue, c.Key)
	b.release(w, c)

	w.keys[0] = "" // so that the key can be garbage-collected
	w.keys = w.keys[1:]
	w.due = max(w.due-1, 0)
	if len(w.keys) == 0 { // a map never shrinks
		w.keys = nil
		w.queue = nil
	}
	return c
}

// Next returns a watcher's next event. If there is none, the caller asks for a Task, and then waits for Wake.
func (b *Board) Next(w *Watcher) (Event, bool) {
	for w.table != nil {
		// Find the next candidate for delivery, unless a Reset or a Ready is due first. The cases are in order of priority.
		var c *Change
		switch {
		case w.oweReset:
			w.oweReset = false
			return Event{Kind: Reset}, true
		// A task must finish first. During a replay, a newer state may still replace a queued one (see Replayed).
		case w.partial != nil, w.phase == replaying:
			return Event{}, false
		case w.loaded != nil:
			c = w.loaded
			w.loaded = nil
		case w.oweReady && w.phase == following && w.due == 0:
			w.oweReady = false
			return Event{Kind: Ready}, true
		case len(w.keys) == 0:
			return Event{}, false
		default:
			c = b.dequeue(w)
			if w.overtaken(c) {
				continue
			}
		}

		// Deliver the candidate, unless the consumer has it already or its value is missing.
		switch {
		case w.redundant(c): // skip it
		case c.Partial: // the next Task reads the value
			w.partial = c
		default:
			b.remember(w, c)
			return Event{Change: c}, true
		}
	}
	return Event{}, false
}

// overtaken reports whether a Load has already delivered this state or a newer one. Once the feed has caught up with that Load, it
// also removes the key from w.ahead.
func (w *Watcher) overtaken(c *Change) bool {
	order := w.ahead[c.Key]
	if c.Order() >= order {
		delete(w.ahead, c.Key)
	}
	return c.Order() <= order
}

// redundant reports whether the consumer is known to have this state.
func (w *Watcher) redundant(c *Change) bool {
	version, has := w.known[c.Key]
	if w.known == nil {
		return false
	}
	notNewer := c.Order() <= 2*version // 2*version is the Change.Order of the state that the consumer has
	alreadyGone := c.Version == 0 && !has
	return notNewer || alreadyGone
}

// remember records a delivered change in known, or gives that record up if it has become too large.
func (b *Board) remember(w *Watcher, c *Change) {
	if w.known == nil {
		return
	}

	before := len(w.known)
	w.known[c.Key] = c.Version
	if c.Version == 0 {
		delete(w.known, c.Key)
	}
	grown := (len(w.known) - before) * (entryCost + len(c.Key)) // negative if the key was removed
	w.knownBytes += grown
	b.remembered += grown

	if grown <= 0 {
		return
	}
	watcherTooLarge := w.knownBytes > min(maxKnownBytes, b.limit()/8)
	boardTooLarge := b.remembered > b.limit()/2
	if watcherTooLarge || boardTooLarge {
		b.forget(w)
		if w.comparing { // the differences cannot be found without known, so start again with a Reset
			b.restart(w)
		}
	}
}

// Position returns the text with which another watcher can continue after the events that Next has returned. It is empty while
// there are undelivered changes, and while the table moves: the feeds' cursors may then not describe one instant.
func (b *Board) Position(w *Watcher) string {
	if w.table == nil || w.table.marks != nil || !w.caughtUp() { // the table has marks while it moves
		return ""
	}
	if b.encoded == "" {
		b.encoded = encodeCursors(b.cursors)
	}
	return w.id + b.encoded
}

// caughtUp reports whether a watcher has delivered the whole state, and every change since.
func (w *Watcher) caughtUp() bool {
	hasUndelivered := len(w.keys) > 0 || w.partial != nil || w.loaded != nil
	return w.phase == following && !w.oweReady && !hasUndelivered
}
