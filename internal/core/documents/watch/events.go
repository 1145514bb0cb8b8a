package watch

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
	Name    string
	State   *State
	Hash    string
	From    *State
	FromRev uint64 // the rev under which the watcher knows From
	Fresh   bool   // the state is known to be current
	Cached  bool   // it is not Fresh, because a custom pager has not confirmed it
	Since   int64
	Before  uint64 // for RolledBack: the versions between Before and After are lost
	After   uint64
	Memo    any  // of State
	Shared  bool // other watchers will get the same state
}

// queue marks an item as possibly having an event, and wakes its watcher.
func (b *Board) queue(it *item) {
	if !it.queued {
		it.queued = true
		it.w.queue = append(it.w.queue, it)
		it.c.waiting++
		if it.c.waiting == 1 && it.c.element != nil {
			b.updateLRU(it.c)
		}
	}
	b.wake(it.w)
}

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
	if silent := w.unreachable > 0; silent != w.toldUnreachable {
		w.toldUnreachable = silent
		e := Event{Kind: Reachability, Fresh: !silent}
		for i := range w.items {
			if f := b.feeds[w.items[i].c.Company]; f.unreachable && (e.Since == 0 || f.since < e.Since) {
				e.Since = f.since
			}
		}
		return e, true
	}
	for w.head < len(w.queue) || b.unpark(w) {
		it := w.queue[w.head]
		w.queue[w.head] = nil
		if w.head++; 2*w.head >= len(w.queue) { // compact once half of the queue is consumed
			w.queue, w.head = append(w.queue[:0], w.queue[w.head:]...), 0
		}
		if !it.queued {
			continue
		}
		it.queued = false
		it.c.waiting--
		if lost := it.pendingLoss; lost.after != 0 {
			it.pendingLoss, it.reportedLoss = lostRange{}, lost.after
			b.queue(it)
			return Event{Kind: RolledBack, Name: it.name, Before: lost.before, After: lost.after}, true
		}
		e, ok := b.eventFor(it)
		if it.c.waiting == 0 {
			b.dropHistory(it.c)
			b.updateLRU(it.c)
		}
		if ok {
			e.Shared = it.c.waiting > 0
			return e, true
		}
	}
	w.woken = false
	return Event{}, false
}

// SuspendIfIdle reports whether Next has nothing more for a watcher. If so, the watcher need not call Next until it is among Woken again.
func (b *Board) SuspendIfIdle(w *Watcher) bool {
	if w.woken && ((w.unreachable > 0) != w.toldUnreachable || w.head < len(w.queue) || len(w.parked) > 0) {
		return false
	}
	w.woken = false
	return true
}

// eventFor returns the event for an item, if it has one.
func (b *Board) eventFor(it *item) (Event, bool) {
	c, s := it.c, it.c.state
	fresh := b.fresh(c) && !c.awaitsReply(it) && !it.awaitsPager()
	if s == nil || c.stale {
		b.requestRead(it)
	}
	b.queueCheck(c)
	if s != nil && s.Gone && it.awaitsPager() {
		return b.uncachedEvent(it)
	}
	if s == nil || !fresh && (it.sync || s.Gone || s.Stored == nil) {
		return Event{}, false
	}
	e := Event{Name: it.name, State: s, Hash: s.Hash, Fresh: fresh, Cached: it.awaitsPager(), Memo: s.Memo}
	has := it.hasState && !it.gone
	switch {
	case s.Gone && it.gone, has && !s.Gone && (it.rev == s.Rev || it.sameRev == s.Rev) && (it.hash == "" || s.Hash == "" || it.hash == s.Hash), has && !s.Gone && it.rev == 0 && s.identifiedBy(it.hash):
		return b.currentEvent(it, e)
	case s.Gone:
		if e.Kind = Gone; it.rev > s.Rev { // the watcher would ignore a lower rev as stale
			e.State, e.Memo = &State{Rev: it.rev, Gone: true}, nil
		}
		it.rev, it.sameRev, it.hasState, it.gone, it.fresh, it.sync = e.State.Rev, 0, true, true, true, false
		return e, true
	case s.Stored == nil:
		b.requestRead(it)
		return Event{}, false
	case it.hasState && !fresh && (it.rev == 0 || it.rev > s.Rev):
		return Event{}, false // the watcher's state may be newer
	}
	e.Kind = Whole
	if has {
		for _, old := range c.history {
			if old.Rev != it.rev && old.Rev != it.sameRev {
				continue
			}
			if old.equal(s) {
				it.sameRev = s.Rev
				return b.currentEvent(it, e)
			}
			e.Kind, e.From, e.FromRev = Changes, old, it.rev
		}
	}
	it.rev, it.sameRev, it.hash, it.hasState, it.gone = s.Rev, 0, s.Hash, true, false
	it.fresh, it.sync = it.fresh || fresh, false
	return e, true
}

// currentEvent confirms the content that a watcher has: once at first, and again whenever the document has that content under a newer
// rev. The watcher needs the last rev for conditional writes (WATCH1).
func (b *Board) currentEvent(it *item, e Event) (Event, bool) {
	if newer := !e.State.Gone && e.State.Rev > it.rev; it.fresh && !newer || !e.Fresh {
		return Event{}, false
	}
	it.fresh, it.sync = true, false
	it.rev, it.sameRev = e.State.Rev, 0
	if e.Kind = Current; e.Hash == "" {
		e.Hash = it.hash
	}
	return e, true
}
