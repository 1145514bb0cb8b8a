package watch

import (
	"bytes"
	"cmp"

	"dmalloc/internal/core/slots"
	"dmalloc/message"
)

// Begin takes in where the feed of a company begins: all copies have to be known up to there.
func (b *Board) Begin(id message.CompanyID, cursor uint64) {
	f := b.feed(id)
	f.cursor, f.renewed, f.gaps = cursor, nil, nil
	for _, c := range f.copies {
		c.requiredIndex = max(c.requiredIndex, cursor)
		c.buffered = nil
		b.queueCheck(c)
		for _, it := range c.items {
			b.queue(it)
		}
	}
}

// Renewed takes in, after Begin, which versions documents have now that another leader answers what is live, and which they had in the log. One
// that is known under a later version has fallen back: what its watchers were told last is lost.
func (b *Board) Renewed(id message.CompanyID, rows []message.FeedRow) {
	f := b.feed(id)
	if len(rows) > 0 {
		f.renewed = make(map[string]lostRange, len(rows))
	}
	defer b.reportLosses(f)
	for i := range rows {
		r := &rows[i]
		now := lostRange{r.Before, r.Version}
		if len(r.Key) == 0 {
			f.gaps = append(f.gaps, now)
			continue
		}
		if r.Version == 0 { // it has got another one since
			now.after = f.cursor
		}
		f.renewed[string(r.Key)] = now
		c := b.copies[string(r.Key)]
		if c == nil || c.Company != id || c.state == nil || c.state.Gone {
			continue
		}
		if r.Version == 0 || c.state.Rev != r.Before || c.reading || c.stale {
			continue // it has to be read
		}
		old, next := c.state.Rev, *c.state
		next.Rev, next.Memo = r.Version, nil
		c.knownIndex = max(c.knownIndex, f.cursor)
		for _, it := range c.items {
			if it.rev == old || it.sameRev == old {
				it.sameRev = next.Rev
			}
		}
		b.setState(c, &next)
	}
}

// loss returns the lost versions of a document that include rev, or the zero value. The newest leader knows exactly which version of
// each document was written back. For earlier leaders there are only the company's gaps.
func (f *feed) loss(key string, rev uint64) lostRange {
	exact := f.renewed[key]
	if exact.contains(rev) {
		return exact
	}
	for _, gap := range f.gaps {
		if gap.contains(rev) && !gap.contains(exact.before) {
			return gap
		}
	}
	return lostRange{}
}

// reportLosses tells each watcher once that a version is lost which it has seen or written.
func (b *Board) reportLosses(f *feed) {
	for _, c := range f.copies {
		if c.state == nil || c.state.Gone {
			continue
		}
		written := f.loss(c.Key, c.acked)
		if written.after != 0 {
			c.acked = 0
		}
		for _, it := range c.items {
			if now := cmp.Or(f.loss(c.Key, max(it.rev, it.sameRev)), written); now.after != 0 && now.after > it.reportedLoss && it.hasState && !it.gone {
				it.pendingLoss = now
				b.queue(it)
			}
		}
	}
}

// Acked takes in that an edit has made a version of a document which is live. If it is lost, those who watch the document hear of that, too.
func (b *Board) Acked(id message.CompanyID, key string, rev uint64) {
	c := b.copies[key]
	if c == nil || c.Company != id {
		return
	}
	c.acked = max(c.acked, rev)
	if now := b.feed(id).loss(key, rev); now.after != 0 {
		c.acked = 0
		for _, it := range c.items {
			it.pendingLoss = now
			b.queue(it)
		}
	}
}

// End has the feed of a company not be asked any more. What is known of its documents may be old from now on.
func (b *Board) End(id message.CompanyID) {
	f := b.feed(id)
	f.cursor, f.reads, f.checks = 0, nil, nil
	for _, c := range f.copies {
		c.readQueued, c.checkQueued = false, false
		c.reading, c.buffered = false, nil // nobody takes in an answer any more
	}
}

// Heard takes in an answer to FEED: changes, in the order of the log, and the next cursor.
func (b *Board) Heard(id message.CompanyID, rows []message.FeedRow, cursor uint64) {
	f := b.feed(id)
	f.cursor = cursor
	for i := range rows {
		if c := b.copies[string(rows[i].Key)]; c != nil && c.Company == id {
			b.applyChange(c, &rows[i])
		} else if slots.IsRecord(rows[i].Key) {
			b.placementChanged(f, &rows[i])
		}
	}
}

// change takes in a change of a document.
func (b *Board) applyChange(c *Copy, r *message.FeedRow) {
	if r.Index <= c.knownIndex {
		return // the leader has supplied or confirmed a later state, and the feed's replica lags
	}
	if len(c.items) == 0 { // whoever watches it next has to read it
		if c.requiredIndex, c.stale = max(c.requiredIndex, r.Index), true; r.Version == 0 {
			b.forget(c)
		}
		return
	}
	if c.reading { // the answer may have it or not
		if len(c.buffered) < maxBufferedChanges {
			late := *r
			late.Edit = bytes.Clone(r.Edit)
			c.buffered = append(c.buffered, late)
		}
		c.requiredIndex, c.stale = max(c.requiredIndex, r.Index), true
		return
	}
	var next *State
	switch {
	case r.Cause == message.CauseMoved: // the read will tell where it is
	case r.Version == 0:
		next = &State{Rev: max(r.Before, r.Index-1), Gone: true} // the same entry may make it again
	case r.Edit != nil:
		next = c.state.merged(r)
	}
	if next == nil { // it has to be read
		c.requiredIndex, c.stale = max(c.requiredIndex, r.Index), true
		for _, it := range c.items {
			b.queue(it)
		}
		return
	}
	c.partialIndex, c.knownIndex = r.Index, max(c.knownIndex, r.Index-1) // an entry may change a document several times
	b.setState(c, next)
}

// become has a document be in another state.
func (b *Board) setState(c *Copy, next *State) {
	if old := c.state; old != nil && old.Stored != nil && len(c.items) > 0 {
		old.Memo = nil
		c.history = append(c.history, old)
		size := 0
		for _, s := range c.history {
			size += s.size()
		}
		for len(c.history) > maxHistory || len(c.history) > 1 && size > maxHistoryBytes {
			size -= c.history[0].size()
			c.history = append(c.history[:0], c.history[1:]...)
		}
	}
	c.state, c.stale = next, c.knownIndex < c.requiredIndex
	for _, it := range c.items {
		b.queue(it)
	}
	b.account(c)
}

// unsure says whether somebody has come since it was asked last, and does not rely on what was told before.
func (c *Copy) awaitsReply(it *item) bool { return it.minRequest > c.answered }

// fresh says whether a document is known to be as its copy is.
func (b *Board) fresh(c *Copy) bool {
	return c.state != nil && b.feeds[c.Company].cursor != 0 && c.knownIndex >= c.requiredIndex && !c.stale
}

// doubt has it checked whether a copy is up to date, if somebody wants to know. If it is known not to be, it has to be read.
func (b *Board) queueCheck(c *Copy) {
	if f := b.feeds[c.Company]; !c.checkQueued && f.cursor != 0 && c.needsCheck() {
		c.checkQueued, b.hasRequests = true, true
		f.checks = append(f.checks, c)
	}
}

// doubtful says whether it has to be checked if a copy is up to date.
func (c *Copy) needsCheck() bool {
	return len(c.items) > 0 && c.state != nil && !c.stale && !c.reading && (c.knownIndex < c.requiredIndex || c.minRequest > c.answered)
}

// want has a document read, for a watcher that needs more than is known of it.
func (b *Board) requestRead(it *item) {
	w, c := it.w, it.c
	if it.reading {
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

func (b *Board) queueRead(c *Copy) {
	if f := b.feeds[c.Company]; !c.readQueued && !c.reading && f.cursor != 0 {
		c.readQueued, b.hasRequests = true, true
		f.reads = append(f.reads, c)
	}
}

// Asks says whether there is something new for Reads or Checks since the last call. It can come from any other one, also from Next.
func (b *Board) Asks() bool {
	asks := b.hasRequests
	b.hasRequests = false
	return asks
}

// Reads lists at most so many documents that have to be read now. The caller reports each outcome to Got or Failed.
func (b *Board) Reads(id message.CompanyID, most int) (all []*Copy) {
	f := b.feed(id)
	for len(f.reads) > 0 && len(all) < most {
		c := f.reads[0]
		f.reads[0] = nil
		f.reads = f.reads[1:]
		if c.readQueued = false; len(c.items) > 0 && !c.reading {
			c.reading = true
			c.requests++
			all = append(all, c)
		}
	}
	return all
}

// Got takes in what was read of a document after entry index had been applied, and no later one.
func (b *Board) Got(c *Copy, index uint64, s *State) {
	c.reading, c.answered = false, c.requests // there is one at a time
	if b.copies[c.Key] != c {
		return // nobody watches it any more
	}
	late := c.buffered
	c.buffered = nil
	if index >= max(c.knownIndex, c.partialIndex) { // otherwise an owner has answered that knows less than another one has told
		c.knownIndex = index
		old := c.state
		if s.Gone && old != nil && !old.isUnverified() {
			s.Rev = max(s.Rev, old.Rev)
		}
		if old == nil || old.Gone != s.Gone || old.Rev != s.Rev || old.Stored == nil && !s.Gone {
			b.setState(c, s)
		}
	}
	for i := range late {
		b.applyChange(c, &late[i])
	}
	if c.knownIndex >= c.requiredIndex {
		c.stale = false
	}
	if len(c.items) == 0 && s.Gone {
		b.forget(c)
	}
	for _, it := range c.items {
		b.release(it)
		b.queue(it)
	}
}

// Failed takes in that a document could not be read. It is among the next Reads again.
func (b *Board) Failed(c *Copy) {
	c.reading, c.buffered = false, nil // the next answer has what has come meanwhile
	if b.copies[c.Key] == c && len(c.items) > 0 {
		b.queueRead(c)
	}
}

// release notes that a document was read that the watcher needs.
func (b *Board) release(it *item) {
	if it.reading {
		it.reading = false
		it.w.reading--
		it.w.size = max(it.c.state.size(), it.w.size-it.w.size/8)
	}
}

// window is how many documents are read at once for a watcher.
func (w *Watcher) window() int {
	if w.size == 0 {
		return Window
	}
	return min(max(WindowBytes/w.size, Window), WindowMost)
}

// unpark looks at documents that have waited until the others were read and taken, and says whether there are any.
func (b *Board) unpark(w *Watcher) bool {
	n := min(w.window()-w.reading, len(w.parked))
	if n <= 0 {
		return false
	}
	for _, it := range w.parked[:n] {
		b.queue(it)
	}
	if w.parked = w.parked[n:]; len(w.parked) == 0 {
		w.parked = nil
	}
	return true
}

// A Check asks whether a document still has a rev; 0: is not there.
type Check struct {
	Copy    *Copy
	Rev     uint64
	request uint64
}

// Checks lists at most so many documents that may have changed. The caller asks, and reports each outcome to Checked.
func (b *Board) Checks(id message.CompanyID, most int) (all []Check) {
	f := b.feed(id)
	for len(f.checks) > 0 && len(all) < most {
		c := f.checks[0]
		f.checks[0] = nil
		f.checks = f.checks[1:]
		if c.checkQueued = false; c.needsCheck() {
			rev := c.state.Rev
			if c.state.Gone {
				rev = 0
			}
			c.requests++
			all = append(all, Check{c, rev, c.requests})
		}
	}
	return all
}

// Unchecked takes in that there is no answer. The document is among the next Checks again.
func (b *Board) Unchecked(k Check) {
	if b.copies[k.Copy.Key] == k.Copy {
		b.queueCheck(k.Copy)
	}
}

// Checked takes in whether a document was as it is known here, after entry index had been applied.
func (b *Board) Checked(k Check, index uint64, holds bool) {
	c := k.Copy
	if b.copies[c.Key] != c || c.state == nil {
		return
	}
	is := c.state.Rev
	if c.state.Gone {
		is = 0
	}
	switch {
	case is != k.Rev: // it has changed meanwhile
	case holds:
		c.knownIndex, c.answered = max(c.knownIndex, index), max(c.answered, k.request)
	default:
		c.stale, c.requiredIndex = true, max(c.requiredIndex, index)
	}
	b.queueCheck(c)
	for _, it := range c.items {
		b.queue(it)
	}
}

// Silent takes in whether the owners of a company can be reached, and since when not.
func (b *Board) Silent(id message.CompanyID, silent bool, since int64) {
	f := b.feed(id)
	if f.unreachable == silent {
		return
	}
	f.unreachable, f.since = silent, since
	for _, c := range f.copies {
		for _, it := range c.items {
			if silent {
				it.w.unreachable++
			} else {
				it.w.unreachable--
			}
			b.wake(it.w)
		}
	}
}
