package fanout

import (
	"maps"
	"slices"
)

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
	Range    Range
	Change   *Change
	From, To Cursors

	watcher *Watcher
	attempt int
}

// Task returns the I/O that a watcher needs now, if any. It asks for a page only when the previous one has been delivered, so a
// watcher holds one page of the state at a time.
func (b *Board) Task(w *Watcher) (Task, bool) {
	t := Task{watcher: w, attempt: w.attempt}
	switch {
	case w.busy || w.table == nil:
		return t, false
	case w.partial != nil:
		t.Kind, t.Change = Load, w.partial
	case w.phase == syncing:
		t.Kind = Sync
	case w.phase == replaying:
		t.Kind, t.From, t.To = Replay, w.resume, maps.Clone(b.cursors)
	case w.phase == reading && w.due == 0:
		t.Kind, t.Range = Page, Range{w.readUpTo, w.Range.Before}
		w.early = map[string]*Change{}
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

// Synced completes a Sync. Every later change in the feeds was made after all of them had begun, so no move that separates it from
// a newer state of its key can have been missed.
func (b *Board) Synced(t *Task) {
	if w := t.watcher; t.finish() {
		if w.phase = reading; w.resume != nil {
			w.phase, w.readUpTo = replaying, w.Range.Before
		}
	}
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
	page := Range{w.readUpTo, end}
	states := make(map[string]*Change, len(rows))
	for _, c := range rows {
		states[c.Key] = c
	}
	for key, c := range w.early {
		b.release(w, c)
		if old := states[key]; page.Contains(key) && (old == nil || old.Order() < c.Order()) && (c.Version != 0 || w.comparing) {
			states[key] = c
		} else if old != nil && old.Order() < c.Order() {
			delete(states, key)
		}
	}
	for key, version := range w.known {
		if page.Contains(key) && states[key] == nil {
			states[key] = &Change{Key: key, Before: version}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(states)) {
		b.enqueue(w, states[key])
	}
	if w.early, w.readUpTo, w.due = nil, end, len(w.keys); end >= w.Range.Before {
		w.phase, w.comparing = following, false
	}
	b.evict()
}

// Loaded completes a Load. c is the key's state, or nil if it is gone; the feed then reports how it went.
func (b *Board) Loaded(t *Task, c *Change) {
	w := t.watcher
	if !t.finish() {
		return
	}
	if w.partial, w.loaded = nil, c; c != nil && c.Order() > t.Change.Order() {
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
	if w.resume = nil; !complete {
		b.restart(w)
		return
	}
	w.phase, w.due = following, len(w.keys)
}
