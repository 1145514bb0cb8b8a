package watch

import (
	"bytes"
	"cmp"

	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// This file passes the replies of the cluster to the copies, and decides which reads and checks to send.
//
// Three log indexes say how current a Copy is. Its state includes all entries up to knownIndex, and at least one change of the
// entry partialIndex. It is up to date once knownIndex reaches requiredIndex. A copy that is behind needs only a check, unless it
// is stale, which means that the document is known to have changed. Then it needs a read.
//
// b.queue(it) makes Next examine an item, which may produce an event or request a read. In a row of the feed, Index is the log
// entry, Before and Version are the document's revs before and after it, and Edit is the edit if the feed carries it.
//
// Revs and log indexes are on one scale: a rev is never lower than the index of the entry that created it. That is why an index
// can serve as a bound for revs below.

// Begin records that a company's feed starts at cursor. Every copy must be validated up to that index.
func (b *Board) Begin(id message.CompanyID, cursor uint64) {
	f := b.feed(id)
	f.cursor = cursor
	// Renewed fills these again, if a new leader has lost versions.
	f.renewed = nil
	f.gaps = nil
	for _, c := range f.copies {
		c.requiredIndex = max(c.requiredIndex, cursor)
		c.buffered = nil
		b.queueCheck(c)
		for _, it := range c.items {
			b.queue(it)
		}
	}
}

// Renewed is called after Begin when a new leader serves the live documents, whose edits are acknowledged from memory. That leader
// has only the versions that reached the log, and gives each document a new, higher version. Each row has the version from the
// log in Before, and the new one in Version. For a row with Before 10 and Version 20, a copy at version 10 keeps its content and
// becomes version 20. A copy at version 12 has been rolled back: its watchers saw a state that is lost.
func (b *Board) Renewed(id message.CompanyID, rows []message.FeedRow) {
	f := b.feed(id)
	if len(rows) > 0 {
		f.renewed = make(map[string]lostRange, len(rows))
	}
	defer b.reportLosses(f)

	for i := range rows {
		r := &rows[i]
		lost := lostRange{r.Before, r.Version}
		// A row without a key describes a gap: a range of versions, of any document, that an earlier leader may have lost.
		if len(r.Key) == 0 {
			f.gaps = append(f.gaps, lost)
			continue
		}
		if r.Version == 0 { // the document has changed again since it got its new version, so the range ends at the cursor
			lost.after = f.cursor
		}
		f.renewed[string(r.Key)] = lost

		c := b.copies[string(r.Key)]
		if c == nil || c.Company != id || c.state == nil || c.state.Gone {
			continue
		}
		if r.Version == 0 || c.state.Rev != r.Before || c.reading || c.stale {
			continue // the copy cannot simply be renumbered; a read or a check brings it up to date
		}

		// The copy has the content that is in the log, so only its version changes.
		old, next := c.state.Rev, *c.state
		next.Rev = r.Version
		next.Memo = nil
		c.knownIndex = max(c.knownIndex, f.cursor)
		for _, it := range c.items {
			if it.rev == old || it.sameRev == old {
				it.sameRev = next.Rev // the watcher already has the content of this rev
			}
		}
		b.setState(c, &next)
	}
}

// loss returns the range of lost versions of a document that contains rev, or the zero value if rev is not lost. For the last
// change of leader, f.renewed has the document's exact range. For earlier ones there are only f.gaps, which are the same for all
// documents.
func (f *feed) loss(key string, rev uint64) lostRange {
	exact := f.renewed[key]
	if exact.contains(rev) {
		return exact
	}
	for _, gap := range f.gaps {
		// exact.before is the document's version in the log. If that is inside the gap, the leader of that time did write the
		// document to the log, and the gap does not apply to it.
		if gap.contains(rev) && !gap.contains(exact.before) {
			return gap
		}
	}
	return lostRange{}
}

// reportLosses tells each watcher, once, if a version that it has seen or that the caller has written is lost.
func (b *Board) reportLosses(f *feed) {
	for _, c := range f.copies {
		if c.state == nil || c.state.Gone {
			continue
		}
		// c.acked is the rev of the caller's own last edit (see Acked). A range whose after is 0 means that nothing was lost.
		written := f.loss(c.Key, c.acked)
		if written.after != 0 {
			c.acked = 0 // report it only once
		}

		for _, it := range c.items {
			seen := f.loss(c.Key, max(it.rev, it.sameRev)) // the last rev that has the watcher's content
			lost := cmp.Or(seen, written)
			unreported := lost.after != 0 && lost.after > it.reportedLoss
			if unreported && it.hasContent() {
				it.pendingLoss = lost
				b.queue(it)
			}
		}
	}
}

// Acked records that an edit of a live document was acknowledged with rev. If that version is lost, the document's watchers are
// notified.
func (b *Board) Acked(id message.CompanyID, key string, rev uint64) {
	c := b.copies[key]
	if c == nil || c.Company != id {
		return
	}
	c.acked = max(c.acked, rev)
	if lost := b.feed(id).loss(key, rev); lost.after != 0 {
		c.acked = 0 // so that reportLosses does not report it again
		for _, it := range c.items {
			it.pendingLoss = lost
			b.queue(it)
		}
	}
}

// End stops a company's feed. From now on its copies may be stale.
func (b *Board) End(id message.CompanyID) {
	f := b.feed(id)
	f.cursor = 0
	f.reads = nil
	f.checks = nil
	for _, c := range f.copies {
		c.readQueued = false
		c.checkQueued = false
		c.reading = false // the reply will not be delivered
		c.buffered = nil
	}
}

// Heard processes a reply to FEED: the changes in log order, and the next cursor.
func (b *Board) Heard(id message.CompanyID, rows []message.FeedRow, cursor uint64) {
	f := b.feed(id)
	f.cursor = cursor
	for i := range rows {
		if c := b.copies[string(rows[i].Key)]; c != nil && c.Company == id {
			b.applyChange(c, &rows[i])
		} else if slots.IsRecord(rows[i].Key) { // not a document, but a company's record of which slots (groups of keys) it has
			b.placementChanged(f, &rows[i])
		}
	}
}

// markStale records that the document changed in the log entry index, and so must be read again.
func (c *Copy) markStale(index uint64) {
	c.requiredIndex = max(c.requiredIndex, index)
	c.stale = true
}

// applyChange applies a change from the feed to c.
func (b *Board) applyChange(c *Copy, r *message.FeedRow) {
	if r.Index <= c.knownIndex {
		return // the leader has supplied or confirmed a later state, and the feed's replica lags
	}
	if len(c.items) == 0 { // the next watcher will have to read it
		c.markStale(r.Index)
		if r.Version == 0 { // the document was removed
			b.forget(c)
		}
		return
	}
	if c.reading { // the reply may or may not include this change, so keep it for Got to apply afterward
		if len(c.buffered) < maxBufferedChanges {
			late := *r
			late.Edit = bytes.Clone(r.Edit)
			c.buffered = append(c.buffered, late)
		}
		c.markStale(r.Index)
		return
	}

	// Compute the new state from the row, if that is possible.
	var next *State
	switch {
	case r.Cause == message.CauseMoved: // a read will find its new company
	case r.Version == 0: // the document was removed
		// A removal has no rev of its own. It gets one below r.Index, because the same entry may create the document again.
		next = &State{Rev: max(r.Before, r.Index-1), Gone: true}
	case r.Edit != nil:
		b.dropIfDamaged(c)
		next = c.state.merged(r)
	}
	if next == nil { // it has to be read
		c.markStale(r.Index)
		for _, it := range c.items {
			b.queue(it)
		}
		return
	}

	// An entry may change a document several times, so only the previous entry is known to be complete.
	c.partialIndex = r.Index
	c.knownIndex = max(c.knownIndex, r.Index-1)
	b.setState(c, next)
}

// setState replaces the state of c, and queues its watchers.
func (b *Board) setState(c *Copy, next *State) {
	b.dropIfDamaged(c)
	if old := c.state; old != nil && old.Stored != nil && len(c.items) > 0 {
		old.Memo = nil
		c.history = append(c.history, old)
		size := 0
		for _, s := range c.history {
			size += s.size()
		}
		for len(c.history) > maxHistory || (len(c.history) > 1 && size > maxHistoryBytes) {
			size -= c.history[0].size()
			c.history = append(c.history[:0], c.history[1:]...)
		}
	}
	c.state = next
	c.stale = c.knownIndex < c.requiredIndex // the new state may still lack a change that is required
	for _, it := range c.items {
		b.queue(it)
	}
	b.account(c)
}

// awaitsReply reports whether the item still needs the reply to a request that was sent after its watcher joined. A copy numbers
// its reads and checks in c.requests, and c.answered is the number of the last one that was answered.
func (c *Copy) awaitsReply(it *item) bool { return it.minRequest > c.answered }

// fresh reports whether c is known to be up to date.
func (b *Board) fresh(c *Copy) bool {
	return c.state != nil && b.feeds[c.Company].cursor != 0 && c.knownIndex >= c.requiredIndex && !c.stale
}

// queueCheck schedules a revalidation of c if it needs one. A copy that is known to be stale needs a read instead.
func (b *Board) queueCheck(c *Copy) {
	if f := b.feeds[c.Company]; !c.checkQueued && f.cursor != 0 && c.needsCheck() {
		c.checkQueued = true
		b.hasRequests = true
		f.checks = append(f.checks, c)
	}
}

// needsCheck reports whether c is watched and must be revalidated.
func (c *Copy) needsCheck() bool {
	if len(c.items) == 0 || c.state == nil || c.stale || c.reading {
		return false
	}
	behind := c.knownIndex < c.requiredIndex
	replyAwaited := c.minRequest > c.answered // an item or a custom pager requires a newer request than the last answered one
	return behind || replyAwaited
}

// requestRead schedules a read for an item, or parks the item if its watcher's read window is full.
func (b *Board) requestRead(it *item) {
	w, c := it.w, it.c
	if it.reading { // it already has a place in the window
		b.queueRead(c)
		return
	}
	if w.reading >= w.window() {
		w.parked = append(w.parked, it)
		return
	}
	it.reading = true
	w.reading++
	b.queueRead(c)
}

// queueRead schedules a read of c, unless one is queued or in flight, or the feed has not started (WATCH3).
func (b *Board) queueRead(c *Copy) {
	if f := b.feeds[c.Company]; !c.readQueued && !c.reading && f.cursor != 0 {
		c.readQueued = true
		b.hasRequests = true
		f.reads = append(f.reads, c)
	}
}

// HasRequests reports whether Reads or Checks has new work since the last call. Any other method, including Next, can create such
// work.
func (b *Board) HasRequests() bool {
	pending := b.hasRequests
	b.hasRequests = false
	return pending
}

// Reads returns up to limit documents to read now. The caller reports each outcome to Got or Failed.
func (b *Board) Reads(id message.CompanyID, limit int) (all []*Copy) {
	f := b.feed(id)
	for len(f.reads) > 0 && len(all) < limit {
		c := f.reads[0]
		f.reads[0] = nil
		f.reads = f.reads[1:]
		c.readQueued = false
		if len(c.items) > 0 && !c.reading {
			c.reading = true
			c.requests++
			all = append(all, c)
		}
	}
	return all
}

// NeededIndex returns the log index that a read must reflect to bring the copy up to date.
func (c *Copy) NeededIndex() uint64 { return max(c.knownIndex, c.partialIndex, c.requiredIndex) }

// Got processes the result of a read: s is the document's state as of exactly the log entry index.
func (b *Board) Got(c *Copy, index uint64, s *State) {
	c.reading = false
	c.answered = c.requests // this read was the last request, because no other read or check is sent during a read
	if b.copies[c.Key] != c {
		return // nobody watches it any more
	}

	late := c.buffered // the changes that arrived during the read
	c.buffered = nil
	if index >= max(c.knownIndex, c.partialIndex) { // otherwise the replying owner lags behind what another one has reported
		c.knownIndex = index
		old := c.state
		// The rev of a removal must be at least every earlier rev (WATCH1). A rev that a watcher has only claimed does not count.
		if s.Gone && old != nil && !old.isUnverified() {
			s.Rev = max(s.Rev, old.Rev)
		}
		changed := old == nil || old.Gone != s.Gone || old.Rev != s.Rev
		if changed || (old.Stored == nil && !s.Gone) { // a state without content gets it now
			b.setState(c, s)
		}
	}

	for i := range late {
		b.applyChange(c, &late[i]) // skips the changes that the reply already includes
	}
	if c.knownIndex >= c.requiredIndex { // needed if the reply showed no change, so that setState was not called
		c.stale = false
	}
	if len(c.items) == 0 && s.Gone { // a copy with neither watchers nor content is of no use
		b.forget(c)
	}
	for _, it := range c.items {
		b.release(it)
		b.queue(it)
	}
}

// Failed records that a read failed, and schedules it again.
func (b *Board) Failed(c *Copy) {
	c.reading = false
	c.buffered = nil // the next reply will include the buffered changes
	if b.copies[c.Key] == c && len(c.items) > 0 {
		b.queueRead(c)
	}
}

// release frees an item's place in its watcher's read window. It also updates the largest recent document size, from which window
// computes the number of places.
func (b *Board) release(it *item) {
	if it.reading {
		it.reading = false
		it.w.reading--
		it.w.size = max(it.c.state.size(), it.w.size-it.w.size/8) // the maximum decays by an eighth with each read
	}
}

// window returns the limit on concurrent reads for w.
func (w *Watcher) window() int {
	if w.size == 0 {
		return Window
	}
	return min(max(WindowBytes/w.size, Window), MaxWindow)
}

// unpark queues as many parked items as fit in the read window, and reports whether there were any.
func (b *Board) unpark(w *Watcher) bool {
	n := min(w.window()-w.reading, len(w.parked))
	if n <= 0 {
		return false
	}
	for _, it := range w.parked[:n] {
		b.queue(it)
	}
	w.parked = w.parked[n:]
	if len(w.parked) == 0 {
		w.parked = nil
	}
	return true
}

// A Check asks whether a document still has Rev or, if Rev is 0, still does not exist.
type Check struct {
	Copy    *Copy
	Rev     uint64
	request uint64 // its number among the copy's reads and checks
}

// checkedRev returns the Rev of a Check for the state.
func (s *State) checkedRev() uint64 {
	if s.Gone {
		return 0
	}
	return s.Rev
}

// Checks returns up to limit documents to revalidate. The caller sends the requests and reports each outcome to Checked.
func (b *Board) Checks(id message.CompanyID, limit int) (all []Check) {
	f := b.feed(id)
	for len(f.checks) > 0 && len(all) < limit {
		c := f.checks[0]
		f.checks[0] = nil
		f.checks = f.checks[1:]
		c.checkQueued = false
		if c.needsCheck() {
			c.requests++
			all = append(all, Check{Copy: c, Rev: c.state.checkedRev(), request: c.requests})
		}
	}
	return all
}

// Unchecked records that a check got no reply, and schedules it again.
func (b *Board) Unchecked(k Check) {
	if b.copies[k.Copy.Key] == k.Copy {
		b.queueCheck(k.Copy)
	}
}

// Checked processes the reply to a check. holds reports whether the document was unchanged as of log entry index.
func (b *Board) Checked(k Check, index uint64, holds bool) {
	c := k.Copy
	if b.copies[c.Key] != c || c.state == nil {
		return
	}

	switch {
	case c.state.checkedRev() != k.Rev: // the copy has changed since the check was sent, so the reply says nothing about it
	case holds:
		c.knownIndex = max(c.knownIndex, index)
		c.answered = max(c.answered, k.request)
	default:
		c.markStale(index)
	}
	b.queueCheck(c)
	for _, it := range c.items {
		b.queue(it)
	}
}

// SetUnreachable records whether a company's owners are unreachable, and since when.
func (b *Board) SetUnreachable(id message.CompanyID, unreachable bool, since int64) {
	f := b.feed(id)
	if f.unreachable == unreachable {
		return
	}
	f.unreachable = unreachable
	f.since = since
	for _, c := range f.copies {
		for _, it := range c.items {
			if unreachable {
				it.w.unreachable++
			} else {
				it.w.unreachable--
			}
			b.wake(it.w)
		}
	}
}
