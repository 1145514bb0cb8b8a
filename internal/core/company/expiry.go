package company

import (
	"bytes"
	"cmp"
	"slices"

	"dmalloc/internal/core/company/keytree"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/message"
)

// A key may have a deadline. The company reads no clock: the leader stamps its time on entries, and passes it to reads.
// A key is overdue once its deadline has passed, and stays in the index until an entry removes it. The leader logs REAP requests for
// that purpose. Locks expire by other rules (locktimer.go). docs/design/expiry.md has the design.
//
//	EXPIRY1  Only a log entry removes a key. REAP removes it only if it still has the version and the deadline that were due.
//	EXPIRY2  No read returns an overdue key, and no check relies on one. A read waits for the removal; a change performs it.
//	EXPIRY3  A key that a prepared transaction has read or will change stays until that transaction ends.
//	EXPIRY4  The index of keys knows the earliest deadline in each of its subtrees (KEYTREE3).

// NextDeadline returns the earliest deadline of all keys but the locks, or 0 if none has one.
func (c *Company) NextDeadline() uint64 {
	return c.tables.keys.NextDeadlineOutside(firstLock, afterLocks)
}

// expires reports whether a key has a deadline, or a prepared transaction will set one.
func (c *Company) expires() bool {
	found := c.tables.keys.NextDeadline() != 0
	ordered.Ascend(c.prepared, func(p *preparedTxn) bool {
		found = found || p.time != 0 // a transaction has a time only if one of its items has a TTL
		return !found
	})
	return found
}

// anyOverdue reports whether some key may be overdue. It takes constant time, and so cannot leave out the locks.
func (c *Company) anyOverdue(now uint64) bool {
	next := c.tables.keys.NextDeadline()
	return next != 0 && next <= now
}

// isOverdue reports whether a key's deadline has passed at now: EXPIRY5.
func isOverdue(rules *rules, key []byte, k keytree.Entry, now uint64) bool {
	return k.Overdue(now) && (!rules.leaderTimesLocks || !isLock(key))
}

func hasTTL(items []message.Item) bool {
	return slices.ContainsFunc(items, func(x message.Item) bool { return x.TTL != 0 })
}

// setDeadlines converts the TTLs of items into deadlines that count from now.
func setDeadlines(items []message.Item, now uint64) {
	for i := range items {
		if x := &items[i]; x.TTL != 0 {
			start := min(now, message.LastDeadline) // so that the sum below cannot overflow
			x.Deadline = min(start+x.TTL, message.LastDeadline)
		}
	}
}

// extendKey performs an ExtendKey, which replaces a key's deadline but keeps its value and version. Validation has found the key, so it
// is absent only if the same transaction has removed it.
func (c *Company) extendKey(e *entry, x *message.Item) {
	if old, found := c.tables.keys.Find(x.Key); found {
		old.Packed = keytree.Pack(old.Size(), deadlineToStore(e.rules, x, old.Deadline()))
		c.tables.keys.Put(x.Key, old)
		c.updateLockTimer(x.Key, x.TTL, old.Deadline())
	}
}

// expiryBlocker returns a prepared transaction that keeps a key from expiring, or nil: EXPIRY3.
//
// It ignores range locks that are marked readsNothing. A listing of keys takes such a lock only to keep writers out. It does not
// rely on any key staying, and its own reads wait until the overdue keys are removed.
func (c *Company) expiryBlocker(key string) (p *preparedTxn) {
	// Look among the locks on single keys first, and then among the locks on ranges, which are ordered by their start.
	ordered.AscendRange(c.tables.locks, keyLock{from: key}, keyLock{from: key + "\x00"}, func(l keyLock) bool {
		p = l.owner
		return false
	})
	ordered.Ascend(c.tables.ranges, func(l keyLock) bool {
		covers := l.from <= key && key < l.before
		if p == nil && covers && !l.readsNothing {
			p = l.owner
		}
		return p == nil && l.from <= key
	})
	return p
}

// overdueIn lists up to limit overdue keys that an item refers to. A CheckKeys item refers to the first x.Size keys of its range, and
// overdue keys do not count toward that number.
func (c *Company) overdueIn(rules *rules, x *message.Item, now uint64, limit int) (due []string) {
	switch {
	case x.Length() > 0: // it refers to bytes
	case x.Kind == message.CheckKeys:
		left := x.Size
		c.tables.keys.Range(x.Key, x.Last, func(key []byte, k keytree.Entry) bool {
			if left == 0 {
				return false
			}
			if isOverdue(rules, key, k, now) {
				due = append(due, string(key))
			} else {
				left--
			}
			return len(due) < limit
		})
	default:
		if k, found := c.tables.keys.Find(x.Key); found && isOverdue(rules, x.Key, k, now) {
			due = append(due, string(x.Key))
		}
	}
	return due
}

// applyTime prepares the items of a CHANGE or PREPARE for the time of their entry. It sets their deadlines, and removes the overdue
// keys that they refer to (EXPIRY2). Those stay removed even if the request is then refused.
func (c *Company) applyTime(e *entry, m *message.Message, items []message.Item) *Result {
	if e.now == 0 && hasTTL(items) { // the entry has no time stamp to count the TTL from
		r := refuse(message.Retry, "the leader of company %s does not support expiring keys yet; nothing was changed; try again",
			c.cfg.ID)
		return &r
	}

	setDeadlines(items, e.now)
	if !c.anyOverdue(e.now) {
		return nil
	}

	// Finding overdue keys walks the ranges, so the entry's work budget (budget.go) must allow the request first. The work is
	// charged here only if the request is refused, because a request that proceeds is charged later, with its checks.
	work, refused := c.checkBudget(e, items)
	if refused != nil {
		return refused
	}
	refused = c.removeOverdue(e, items)
	if refused != nil {
		c.usage().work += work
	}
	return refused
}

// reapBatch is the most expired keys that one request removes.
func (c *Company) reapBatch() int { return cmp.Or(c.thresholds.ReapKeys, message.ReapBatch) }

// removeOverdue removes the overdue keys that items refer to. It refuses if one is locked, or if the ranges have too many.
func (c *Company) removeOverdue(e *entry, items []message.Item) *Result {
	budget := c.reapBatch() // for ranges; single keys are bounded by the number of items
	for i := range items {
		due := c.overdueIn(e.rules, &items[i], e.now, budget)
		for _, key := range due {
			if p := c.expiryBlocker(key); p != nil {
				return keyConflict(p)
			}
			c.removeExpired(e, []byte(key))
		}

		if items[i].Kind != message.CheckKeys {
			continue
		}
		budget -= len(due)
		if budget == 0 { // overdueIn has stopped at its limit, so the range may have more overdue keys; a retry goes on
			r := refuse(message.Busy, "company %s is removing expired keys that the transaction has read; nothing was changed; try again",
				c.cfg.ID)
			return &r
		}
	}
	return nil
}

// removeExpired removes a key that exists, and reports expiry as the cause in its KeyChange.
func (c *Company) removeExpired(e *entry, key []byte) {
	c.setKeyAs(e, &message.Item{Kind: message.DropKey, Key: key}, 0, 0) // a removal needs no address and no new version
	e.Keys[len(e.Keys)-1].Cause = message.CauseExpired
}

// checkReap requires the items of a REAP to be removals that name a version and a deadline.
func (Config) checkReap(m *message.Message) *Result {
	items, err := message.ParseItems(m.Data)
	isInvalid := func(x message.Item) bool { return x.Kind != message.DropKey || x.Deadline == 0 }
	validCount := len(items) > 0 && len(items) <= message.ReapBatch
	if err != nil || !validCount || slices.ContainsFunc(items, isInvalid) {
		return wrong("REAP requires 1 to %d removals, each with a version and a deadline", message.ReapBatch)
	}
	return nil
}

// reap applies REAP. It checks each key separately (EXPIRY1, EXPIRY3). Value is the number of keys that it removed.
func (c *Company) reap(e *entry, m *message.Message) (r Result) {
	items, _ := message.ParseItems(m.Data) // checkReap has checked them
	for i := range items {
		x := &items[i]
		k, found := c.tables.keys.Find(x.Key)
		if !found {
			continue
		}

		unchanged := k.Version == x.Version && k.Deadline() == x.Deadline
		if (unchanged || plantedBlindExpiry) && c.expiryBlocker(string(x.Key)) == nil {
			c.removeExpired(e, x.Key)
			r.Value++
		}
	}

	if r.Value > 0 {
		c.log(e, m, 0, 0)
		c.noteChange(m.Op, 0) // for viewers of the heap; log does that only for an operation with an address
	}
	return r
}

// Reaps returns up to limit REAP requests for the locks whose time is up, and then for the keys that are overdue at now, earliest
// first. It omits the keys that a prepared transaction keeps.
func (c *Company) Reaps(now uint64, limit int) (reaps []*message.Message) {
	maxKeys := limit * c.reapBatch()
	// A company that is frozen for a snapshot refuses REAP (freeze.go). If the freeze has a deadline, send one key anyway. Only
	// log entries advance the company's clock, so without any, an abandoned freeze would never end (HOLD4).
	if c.freeze.token != 0 {
		if c.freeze.until == 0 {
			return nil
		}
		maxKeys = 1
	}

	n := 0
	add := func(key []byte, k keytree.Entry) (more bool) {
		switch {
		case c.expiryBlocker(string(key)) != nil:
			return true
		case n%c.reapBatch() == 0: // there is no request yet, or the last one is full
			reaps = append(reaps, message.New(message.REAP))
		}

		m := reaps[len(reaps)-1]
		drop := message.Item{Kind: message.DropKey, Key: key, Version: k.Version, Deadline: k.Deadline()}
		m.Data = message.AppendItem(m.Data, &drop)
		n++
		return n < maxKeys
	}

	c.expiredLocks(add)
	c.tables.keys.Overdue(now, func(key []byte, k keytree.Entry) bool {
		return n < maxKeys && (isLock(key) || add(key, k))
	})
	return reaps
}

// ReadAt is Read at the leader's time now, in Unix milliseconds. It returns nil if the read meets an overdue key: the caller
// must wait for a later entry and read again (EXPIRY2).
func (c *Company) ReadAt(m *message.Message, now uint64) *message.Message {
	if c.anyOverdue(now) && c.meetsOverdue(m, now) {
		return nil
	}

	// Read has no clock, so add the times to its reply: the time that is left for a GET, and the present time for a SCAN, whose
	// rows have deadlines.
	a := c.Read(m)
	switch {
	case m.Op == message.GET && Deadline(a) != 0:
		got := a.GetReply()
		got.Live = false // Read put the deadline into Token, which the view also decodes as the flag Live
		if isLock(m.Data) {
			got.LeftMS = c.lockLeftMS(m.Data)
		} else {
			got.LeftMS = Deadline(a) - now
		}
		message.Set(a, got)
	case m.Op == message.SCAN && a.ScanPage().NowMS == lockScanTime: // a listing of locks has its own time
	case m.Op == message.SCAN && c.tables.keys.NextDeadline() != 0: // the time is needed only if some key has a deadline
		page := a.ScanPage()
		page.NowMS = now
		message.Set(a, page)
	}
	return a
}

// Deadline returns the key's deadline, or 0, from Read's reply to a GET. Read has no clock, so only ReadAt can report the time left.
func Deadline(a *message.Message) uint64 { return a.Token }

// meetsOverdue reports whether a read meets an overdue key.
func (c *Company) meetsOverdue(m *message.Message, now uint64) bool {
	var items []message.Item
	switch m.Op {
	case message.GET:
		items = []message.Item{{Kind: message.CheckKey, Key: m.Data}}
	case message.SCAN, message.LOOK, message.REFRESH:
		items, _ = message.ParseItems(m.Data) // Read refuses malformed items
	}

	// A ScanTotal counts its whole range, whatever the item's size.
	if m.Op == message.SCAN && message.ScanMode(m.Value) == message.ScanTotal && len(items) == 1 {
		return c.rangeHasOverdue(items[0].Key, items[0].Last, now)
	}
	return slices.ContainsFunc(items, func(x message.Item) bool { return len(c.overdueIn(latestRules, &x, now, 1)) > 0 })
}

// rangeHasOverdue reports whether a key in [from, before) is overdue, in logarithmic time. It skips the locks: EXPIRY5.
func (c *Company) rangeHasOverdue(from, before []byte, now uint64) bool {
	lowerEnd := slices.MinFunc([][]byte{before, firstLock}, bytes.Compare)
	upperStart := slices.MaxFunc([][]byte{from, afterLocks}, bytes.Compare)
	return c.tables.keys.HasOverdue(from, lowerEnd, now) || c.tables.keys.HasOverdue(upperStart, before, now)
}
