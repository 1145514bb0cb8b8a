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
		c.need = max(c.need, cursor)
		c.late = nil
		b.doubt(c)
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
		f.renewed = make(map[string]renewal, len(rows))
	}
	defer b.reportLosses(f)
	for i := range rows {
		r := &rows[i]
		now := renewal{r.Before, r.Version}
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
		if r.Version == 0 || c.state.Rev != r.Before || c.asked || c.behind {
			continue // it has to be read
		}
		old, next := c.state.Rev, *c.state
		next.Rev, next.Memo = r.Version, nil
		c.at = max(c.at, f.cursor)
		for _, it := range c.items {
			if it.rev == old || it.same == old {
				it.same = next.Rev
			}
		}
		b.become(c, &next)
	}
}

// loss returns the lost versions of a document that include rev, or the zero value. The newest leader knows exactly which version of
// each document was written back. For earlier leaders there are only the company's gaps.
func (f *feed) loss(key string, rev uint64) renewal {
	exact := f.renewed[key]
	if exact.lost(rev) {
		return exact
	}
	for _, gap := range f.gaps {
		if gap.lost(rev) && !gap.lost(exact.before) {
			return gap
		}
	}
	return renewal{}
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
			if now := cmp.Or(f.loss(c.Key, max(it.rev, it.same)), written); now.after != 0 && now.after > it.told && it.knows && !it.gone {
				it.fell = now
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
			it.fell = now
			b.queue(it)
		}
	}
}

// End has the feed of a company not be asked any more. What is known of its documents may be old from now on.
func (b *Board) End(id message.CompanyID) {
	f := b.feed(id)
	f.cursor, f.reads, f.checks = 0, nil, nil
	for _, c := range f.copies {
		c.wanted, c.doubted = false, false
		c.asked, c.late = false, nil // nobody takes in an answer any more
	}
}

// Heard takes in an answer to FEED: changes, in the order of the log, and the next cursor.
func (b *Board) Heard(id message.CompanyID, rows []message.FeedRow, cursor uint64) {
	f := b.feed(id)
	f.cursor = cursor
	for i := range rows {
		if c := b.copies[string(rows[i].Key)]; c != nil && c.Company == id {
			b.change(c, &rows[i])
		} else if slots.IsRecord(rows[i].Key) {
			b.placementChanged(f, &rows[i])
		}
	}
}

// change takes in a change of a document.
func (b *Board) change(c *Copy, r *message.FeedRow) {
	if r.Index <= c.at {
		return // the leader has supplied or confirmed a later state, and the feed's replica lags
	}
	if len(c.items) == 0 { // whoever watches it next has to read it
		if c.need, c.behind = max(c.need, r.Index), true; r.Version == 0 {
			b.forget(c)
		}
		return
	}
	if c.asked { // the answer may have it or not
		if len(c.late) < mostLate {
			late := *r
			late.Edit = bytes.Clone(r.Edit)
			c.late = append(c.late, late)
		}
		c.need, c.behind = max(c.need, r.Index), true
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
		c.need, c.behind = max(c.need, r.Index), true
		for _, it := range c.items {
			b.queue(it)
		}
		return
	}
	c.part, c.at = r.Index, max(c.at, r.Index-1) // an entry may change a document several times
	b.become(c, next)
}

// become has a document be in another state.
func (b *Board) become(c *Copy, next *State) {
	if old := c.state; old != nil && old.Stored != nil && len(c.items) > 0 {
		old.Memo = nil
		c.earlier = append(c.earlier, old)
		size := 0
		for _, s := range c.earlier {
			size += s.size()
		}
		for len(c.earlier) > mostEarlier || len(c.earlier) > 1 && size > earlierBytes {
			size -= c.earlier[0].size()
			c.earlier = append(c.earlier[:0], c.earlier[1:]...)
		}
	}
	c.state, c.behind = next, c.at < c.need
	for _, it := range c.items {
		b.queue(it)
	}
	b.account(c)
}

// unsure says whether somebody has come since it was asked last, and does not rely on what was told before.
func (c *Copy) unsure(it *item) bool { return it.after > c.sure }

// fresh says whether a document is known to be as its copy is.
func (b *Board) fresh(c *Copy) bool {
	return c.state != nil && b.feeds[c.Company].cursor != 0 && c.at >= c.need && !c.behind
}

// doubt has it checked whether a copy is up to date, if somebody wants to know. If it is known not to be, it has to be read.
func (b *Board) doubt(c *Copy) {
	if f := b.feeds[c.Company]; !c.doubted && f.cursor != 0 && c.doubtful() {
		c.doubted, b.asks = true, true
		f.checks = append(f.checks, c)
	}
}

// doubtful says whether it has to be checked if a copy is up to date.
func (c *Copy) doubtful() bool {
	return len(c.items) > 0 && c.state != nil && !c.behind && !c.asked && (c.at < c.need || c.after > c.sure)
}

// want has a document read, for a watcher that needs more than is known of it.
func (b *Board) want(it *item) {
	w, c := it.w, it.c
	if it.wants {
		b.read(c)
		return
	}
	if w.wants >= w.window() {
		w.parked = append(w.parked, it)
		return
	}
	it.wants = true
	w.wants++
	b.read(c)
}

func (b *Board) read(c *Copy) {
	if f := b.feeds[c.Company]; !c.wanted && !c.asked && f.cursor != 0 {
		c.wanted, b.asks = true, true
		f.reads = append(f.reads, c)
	}
}

// Asks says whether there is something new for Reads or Checks since the last call. It can come from any other one, also from Next.
func (b *Board) Asks() bool {
	asks := b.asks
	b.asks = false
	return asks
}

// Reads lists at most so many documents that have to be read now. The caller reports each outcome to Got or Failed.
func (b *Board) Reads(id message.CompanyID, most int) (all []*Copy) {
	f := b.feed(id)
	for len(f.reads) > 0 && len(all) < most {
		c := f.reads[0]
		f.reads[0] = nil
		f.reads = f.reads[1:]
		if c.wanted = false; len(c.items) > 0 && !c.asked {
			c.asked = true
			c.asks++
			all = append(all, c)
		}
	}
	return all
}

// Got takes in what was read of a document after entry index had been applied, and no later one.
func (b *Board) Got(c *Copy, index uint64, s *State) {
	c.asked, c.sure = false, c.asks // there is one at a time
	if b.copies[c.Key] != c {
		return // nobody watches it any more
	}
	late := c.late
	c.late = nil
	if index >= max(c.at, c.part) { // otherwise an owner has answered that knows less than another one has told
		c.at = index
		old := c.state
		if s.Gone && old != nil && !old.claimed() {
			s.Rev = max(s.Rev, old.Rev)
		}
		if old == nil || old.Gone != s.Gone || old.Rev != s.Rev || old.Stored == nil && !s.Gone {
			b.become(c, s)
		}
	}
	for i := range late {
		b.change(c, &late[i])
	}
	if c.at >= c.need {
		c.behind = false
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
	c.asked, c.late = false, nil // the next answer has what has come meanwhile
	if b.copies[c.Key] == c && len(c.items) > 0 {
		b.read(c)
	}
}

// release notes that a document was read that the watcher needs.
func (b *Board) release(it *item) {
	if it.wants {
		it.wants = false
		it.w.wants--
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
	n := min(w.window()-w.wants, len(w.parked))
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
	Copy *Copy
	Rev  uint64
	ask  uint64
}

// Checks lists at most so many documents that may have changed. The caller asks, and reports each outcome to Checked.
func (b *Board) Checks(id message.CompanyID, most int) (all []Check) {
	f := b.feed(id)
	for len(f.checks) > 0 && len(all) < most {
		c := f.checks[0]
		f.checks[0] = nil
		f.checks = f.checks[1:]
		if c.doubted = false; c.doubtful() {
			rev := c.state.Rev
			if c.state.Gone {
				rev = 0
			}
			c.asks++
			all = append(all, Check{c, rev, c.asks})
		}
	}
	return all
}

// Unchecked takes in that there is no answer. The document is among the next Checks again.
func (b *Board) Unchecked(k Check) {
	if b.copies[k.Copy.Key] == k.Copy {
		b.doubt(k.Copy)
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
		c.at, c.sure = max(c.at, index), max(c.sure, k.ask)
	default:
		c.behind, c.need = true, max(c.need, index)
	}
	b.doubt(c)
	for _, it := range c.items {
		b.queue(it)
	}
}

// Silent takes in whether the owners of a company can be reached, and since when not.
func (b *Board) Silent(id message.CompanyID, silent bool, since int64) {
	f := b.feed(id)
	if f.silent == silent {
		return
	}
	f.silent, f.since = silent, since
	for _, c := range f.copies {
		for _, it := range c.items {
			if silent {
				it.w.silent++
			} else {
				it.w.silent--
			}
			b.wake(it.w)
		}
	}
}
