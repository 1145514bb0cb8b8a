package watch

// Events are not stored. When a copy changes, the Board only queues its items, each in the queue of its watcher. Next takes an
// item from that queue, and derives the event by comparing the copy's state with the state that the item says its watcher has. A
// slow watcher therefore skips states (WATCH5).
//
// A State has the document's content in Stored. That is nil if the document does not exist (Gone), or if only its rev is known.

// Kind is the type of an Event.
type Kind uint8

const (
	Whole        Kind = iota + 1 // State is the whole document
	Changes                      // the document changed from From, which the watcher has, to State
	Current                      // the watcher's content is up to date
	Gone                         // the document does not exist
	RolledBack                   // versions were lost, including the watcher's last; the actual state follows if its content differs
	Reachability                 // Fresh says whether the owners of all documents are reachable; if not, Since says since when
)

// Event is a notification for a watcher.
type Event struct {
	Kind    Kind
	Name    string // the watcher's name for the document
	State   *State
	Hash    string // the hash of the content
	From    *State // for Changes
	FromRev uint64 // the rev under which the watcher knows From
	Fresh   bool   // the state is known to be current
	Cached  bool   // it is not Fresh, because a custom pager has not confirmed it
	Since   int64  // for Reachability: in milliseconds on the caller's clock
	Before  uint64 // for RolledBack: the versions between Before and After are lost
	After   uint64
	Memo    any  // what the caller has derived from State for another watcher, or nil; see SetMemo
	Shared  bool // other watchers will get the same state
}

// queue marks an item as possibly having an event, and wakes its watcher.
func (b *Board) queue(it *item) {
	if !it.queued {
		it.queued = true
		it.w.queue = append(it.w.queue, it)
		it.c.waiting++
		if it.c.waiting == 1 && it.c.element != nil { // the copy moves to the list of undelivered ones
			b.updateLRU(it.c)
		}
	}
	b.wake(it.w)
}

// wake adds w to the result of Woken, unless it is already there or is still calling Next.
func (b *Board) wake(w *Watcher) {
	if !w.woken {
		w.woken = true
		b.woken = append(b.woken, w)
	}
}

// Woken returns the watchers that may have got events since the last call. Each must call Next until it returns false.
func (b *Board) Woken() []*Watcher {
	all := b.woken
	b.woken = nil
	return all
}

// Next returns the next event for w, if there is one.
func (b *Board) Next(w *Watcher) (Event, bool) {
	// A change of reachability comes first. w.unreachable counts the watcher's documents whose owners cannot be reached.
	if unreachable := w.unreachable > 0; unreachable != w.toldUnreachable {
		w.toldUnreachable = unreachable
		return Event{Kind: Reachability, Fresh: !unreachable, Since: b.unreachableSince(w)}, true
	}

	// Examine the queued items until one has an event. When the queue is empty, unpark refills it with items that were waiting
	// for a place in the read window.
	for w.head < len(w.queue) || b.unpark(w) {
		it := w.pop()
		if !it.queued { // it was detached after it was queued
			continue
		}
		it.queued = false
		it.c.waiting--

		if lost := it.pendingLoss; lost.after != 0 { // a loss is waiting to be reported
			it.pendingLoss = lostRange{}
			it.reportedLoss = lost.after
			b.queue(it) // the actual state follows in another event
			return Event{Kind: RolledBack, Name: it.name, Before: lost.before, After: lost.after}, true
		}

		e, ok := b.eventFor(it)
		if it.c.waiting == 0 { // no other watcher has this copy in its queue
			b.dropHistory(it.c)
			b.updateLRU(it.c)
		}
		if ok {
			e.Shared = it.c.waiting > 0
			return e, true
		}
	}
	w.woken = false // so that the next change wakes it again
	return Event{}, false
}

// unreachableSince returns the earliest time since which the owners of one of w's documents are unreachable, or 0.
func (b *Board) unreachableSince(w *Watcher) (since int64) {
	for i := range w.items {
		f := b.feeds[w.items[i].c.Company]
		if f.unreachable && (since == 0 || f.since < since) {
			since = f.since
		}
	}
	return since
}

// pop removes the first item from the queue, which must not be empty.
func (w *Watcher) pop() *item {
	it := w.queue[w.head]
	w.queue[w.head] = nil
	w.head++
	if 2*w.head >= len(w.queue) { // compact once half of the queue is consumed
		w.queue = append(w.queue[:0], w.queue[w.head:]...)
		w.head = 0
	}
	return it
}

// SuspendIfIdle reports whether Next has nothing more for a watcher. If so, the watcher need not call Next until it is among Woken
// again.
func (b *Board) SuspendIfIdle(w *Watcher) bool {
	reachabilityChanged := (w.unreachable > 0) != w.toldUnreachable
	hasItems := w.head < len(w.queue) || len(w.parked) > 0
	if w.woken && (reachabilityChanged || hasItems) { // without woken, Next has run dry, and nothing has happened since
		return false
	}
	w.woken = false
	return true
}

// eventFor returns the event for an item, if it has one, and records that the watcher has got it. It also schedules the read or
// the check that the item's copy needs.
func (b *Board) eventFor(it *item) (Event, bool) {
	c, s := it.c, it.c.state
	// The state is fresh for this watcher if the copy is up to date, and the watcher waits neither for the reply to a request
	// that was sent after it joined, nor for a custom pager.
	fresh := b.fresh(c) && !c.awaitsReply(it) && !it.awaitsPager()
	if s == nil || c.stale {
		b.requestRead(it)
	}
	b.queueCheck(c)

	if s == nil {
		return Event{}, false
	}
	if s.Gone && it.awaitsPager() { // the cluster has not cached the document, but the pager may have it
		return b.uncachedEvent(it)
	}
	// A state without content is delivered only if it is fresh, and so is any state for a watcher that asked for that (it.sync).
	needsFresh := it.sync || s.Gone || s.Stored == nil
	if needsFresh && !fresh {
		return Event{}, false
	}

	// Handle the cases in which no content is sent. The first that applies wins: a watcher that knows s needs nothing else.
	e := Event{Name: it.name, State: s, Hash: s.Hash, Fresh: fresh, Cached: it.awaitsPager(), Memo: s.Memo}
	switch {
	case it.knows(s):
		return b.currentEvent(it, e)
	case s.Gone:
		e.Kind = Gone
		if it.rev > s.Rev { // the watcher would ignore a lower rev as stale
			e.State = &State{Rev: it.rev, Gone: true}
			e.Memo = nil
		}
		// Record what the watcher now has.
		it.rev = e.State.Rev
		it.sameRev = 0
		it.hasState = true
		it.gone = true
		it.fresh = true
		it.sync = false
		return e, true
	case s.Stored == nil: // only the rev is known, and the watcher does not have it
		b.requestRead(it)
		return Event{}, false
	case it.hasState && !fresh && (it.rev == 0 || it.rev > s.Rev):
		return Event{}, false // s is not known to be current, and the watcher's rev is unknown or higher, so s may be a step back
	}

	// Send only the changes if the history still has the watcher's state. The watcher knows that state under it.rev, and
	// it.sameRev is a later rev with the same content.
	e.Kind = Whole
	if it.hasContent() {
		for _, old := range c.history {
			if old.Rev != it.rev && old.Rev != it.sameRev {
				continue
			}
			if old.equal(s) { // only the rev has changed
				it.sameRev = s.Rev
				return b.currentEvent(it, e)
			}
			e.Kind = Changes
			e.From = old
			e.FromRev = it.rev
		}
	}

	// Record what the watcher now has.
	it.rev = s.Rev
	it.sameRev = 0
	it.hash = s.Hash
	it.hasState = true
	it.gone = false
	it.fresh = it.fresh || fresh
	it.sync = false
	return e, true
}

// hasContent reports whether the watcher has a state in which the document exists.
func (it *item) hasContent() bool { return it.hasState && !it.gone }

// knows reports whether the watcher already has the state s.
func (it *item) knows(s *State) bool {
	if s.Gone {
		return it.gone
	}
	if !it.hasContent() {
		return false
	}

	sameRev := it.rev == s.Rev || it.sameRev == s.Rev
	hashesAgree := it.hash == "" || s.Hash == "" || it.hash == s.Hash
	if sameRev && hashesAgree {
		return true
	}
	return it.rev == 0 && s.identifiedBy(it.hash) // the watcher has given only a hash
}

// currentEvent turns e into an event that confirms the content that a watcher has. The watcher gets one when its content is
// first known to be fresh, and again whenever the document has that content under a newer rev, because conditional writes need
// the last rev (WATCH1).
func (b *Board) currentEvent(it *item, e Event) (Event, bool) {
	newer := !e.State.Gone && e.State.Rev > it.rev
	alreadyTold := it.fresh && !newer
	if alreadyTold || !e.Fresh {
		return Event{}, false
	}

	it.fresh = true
	it.sync = false
	it.rev = e.State.Rev
	it.sameRev = 0
	e.Kind = Current
	if e.Hash == "" {
		e.Hash = it.hash
	}
	return e, true
}
