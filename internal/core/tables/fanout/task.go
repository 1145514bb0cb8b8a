package fanout

import (
	"maps"
	"slices"
)

// A Board does no I/O, so a watcher that needs some gives its caller a Task. The methods below complete tasks, and so move the
// watcher through its phases:
//
//	syncing ── Synced ─┬─▶ reading ──── Paged, once for each page ─┬─▶ following
//	                   └─▶ replaying ── Resumed ───────────────────┘
//
// A page is a batch of consecutive keys with their current states. A Load changes no phase: it fetches a value that a feed has
// omitted. A restart returns the watcher to syncing. The methods use these fields of a Watcher:
//
//	readUpTo  the keys before this one have been read, so their changes go directly to the queue
//	early     changes of later keys that arrive while a page is being read
//	keys      the keys in the queue, in the order of delivery
//	due       how many of them must be delivered before the next page is read, or before the event Ready
//	known     the versions that the consumer has, if the watcher knows them
//	resume    the cursors at which to resume, or nil if the state must be read
//
// In a Change, Version is 0 if the key is gone, and Order sorts the states of one key by time.

// TaskKind is the kind of a Task.
type TaskKind int

// The kinds of tasks, with the method that completes each.
const (
	Sync   TaskKind = iota // run a barrier; then call Synced
	Page                   // read the first keys of Range linearizably, and run a barrier; then call Paged
	Load                   // read the key of Change linearizably; then call Loaded
	Replay                 // pass the changes between the cursors From and To to Replayed; then call Resumed
)

// Task is I/O that a watcher needs. A watcher has one task at a time, and the caller must complete it or call Leave.
type Task struct {
	Kind     TaskKind
	Range    Range   // for Page: the keys that are still unread
	Change   *Change // for Load: the change that lacks its value
	From, To Cursors // for Replay: the position to resume at, and the feeds' cursors when the task began

	watcher *Watcher
	attempt int // the watcher's restart count when the task began; see Void
}

// Task returns the I/O that a watcher needs now, if any. It asks for a page only when the previous one has been delivered, so a
// watcher holds one page of the state at a time.
func (b *Board) Task(w *Watcher) (Task, bool) {
	t := Task{watcher: w, attempt: w.attempt}
	switch { // the first case that applies wins, so a Load precedes the work of any phase
	case w.busy || w.table == nil: // a task is running, or the watcher has left
		return t, false
	case w.partial != nil: // the next change to deliver lacks its value
		t.Kind = Load
		t.Change = w.partial
	case w.phase == syncing:
		t.Kind = Sync
	case w.phase == replaying:
		t.Kind = Replay
		t.From = w.resume
		t.To = maps.Clone(b.cursors)
	case w.phase == reading && w.due == 0:
		t.Kind = Page
		t.Range = Range{From: w.readUpTo, Before: w.Range.Before}
		w.early = map[string]*Change{} // from now on, offer collects the changes of unread keys
	default:
		return t, false
	}
	w.busy = true
	return t, true
}

// Void reports whether the task's watcher has restarted or left since the task began.
func (t *Task) Void() bool { return t.attempt != t.watcher.attempt }

// finish ends a task, and reports whether its result is still wanted.
func (t *Task) finish() bool {
	t.watcher.busy = false
	t.watcher.Wake()
	return !t.Void()
}

// Synced completes a Sync, and lets the watcher read or replay.
//
// The barrier is needed for keys that move between companies. The feeds begin at different times, so one feed could report a
// change of a key, while the key's later move is missed by a feed that had not begun yet. After the barrier, every change that a
// feed reports was made after all feeds had begun. The board therefore hears of any later move, and can keep the key's states in
// order (see table.marks).
func (b *Board) Synced(t *Task) {
	w := t.watcher
	if !t.finish() {
		return
	}
	if w.resume == nil {
		w.phase = reading
		return
	}
	w.phase = replaying
	w.readUpTo = w.Range.Before // the consumer already has the state, so every change in the range is queued
}

// Paged completes a Page. rows are all keys of the task's range that precede end.
//
// The barrier has brought the feeds past the instant of the page. So if a key changed while the page was read, its last change is
// at least as new as the page, and no older change can follow.
func (b *Board) Paged(t *Task, rows []*Change, end string) {
	w := t.watcher
	if !t.finish() {
		return
	}

	page := Range{From: w.readUpTo, Before: end}
	states := make(map[string]*Change, len(rows))
	for _, c := range rows {
		states[c.Key] = c
	}

	// Merge the changes that arrived while the page was read. Each replaces the page's state of its key if it is newer.
	//   - A change beyond the page is dropped, because a later page will have the key's state.
	//   - A removal is delivered only if the consumer may have the key. That is so if w.comparing is set: the watcher is reading
	//     the state again after a restart, and the consumer has kept its keys.
	for key, c := range w.early {
		b.release(w, c) // c leaves w.early, so it no longer counts toward the memory limit
		old := states[key]
		newer := old == nil || old.Order() < c.Order()
		deliverable := page.Contains(key) && (c.Version != 0 || w.comparing)
		switch {
		case newer && deliverable:
			states[key] = c
		case newer && old != nil: // the key was removed after the page was read, and the consumer never had it
			delete(states, key)
		}
	}

	// A key that the consumer has, but the page lacks, was removed.
	for key, version := range w.known {
		if page.Contains(key) && states[key] == nil {
			states[key] = &Change{Key: key, Before: version}
		}
	}

	// Queue the page, and advance to the next one. After the last, only changes follow.
	for _, key := range slices.Sorted(maps.Keys(states)) {
		b.enqueue(w, states[key])
	}
	w.early = nil
	w.readUpTo = end
	w.due = len(w.keys) // all that is queued now must be delivered before the next page, or before Ready
	if end >= w.Range.Before {
		w.phase = following
		w.comparing = false
	}
	b.evict() // the page may have taken the queues over their limit
}

// Loaded completes a Load. c is the key's state, or nil if it is gone; the feed then reports its removal or expiry.
func (b *Board) Loaded(t *Task, c *Change) {
	w := t.watcher
	if !t.finish() {
		return
	}

	w.partial = nil
	w.loaded = c // Next delivers it in place of the partial change
	// If the read is ahead of the feed, the feed will still report older states of the key. Note the order of this one, so that
	// Next skips those.
	if c != nil && c.Order() > t.Change.Order() {
		if w.ahead == nil {
			w.ahead = map[string]uint64{}
		}
		w.ahead[c.Key] = c.Order()
	}
}

// Replayed queues a change that the consumer may have missed. Only the newest change of each key is delivered, because the
// consumer may already have seen changes after its position (FANOUT2).
func (b *Board) Replayed(t *Task, c *Change) {
	if w := t.watcher; !t.Void() && w.Range.Contains(c.Key) {
		b.enqueue(w, c)
		b.evict()
	}
}

// Resumed completes a Replay. If the feeds no longer had all changes, the watcher starts again with a Reset.
func (b *Board) Resumed(t *Task, complete bool) {
	w := t.watcher
	if !t.finish() {
		return
	}
	w.resume = nil
	if !complete {
		b.restart(w)
		return
	}
	w.phase = following
	w.due = len(w.keys) // the replayed changes must be delivered before Ready
}
