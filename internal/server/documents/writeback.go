package documents

import (
	"cmp"
	"math"
	"time"

	"dmalloc/internal/core/documents/live"
	"dmalloc/message"
)

// This file writes the cache's dirty documents to the company's log. One PAGEOUT is in flight at a time, and it has up to three
// tasks:
//
//   - It stores dirty documents.
//   - It reserves a range of versions, which the cache gives to later changes. The cache is open only while it has such a range.
//   - After a change of leader, it renews namespaces: it gives all their documents new versions, above any that the previous
//     leader may have issued. The reply lists the old and new versions, the renewals, for watchers.
//
// startWriteBack builds and proposes the PAGEOUT, and finishWriteBack handles its reply. A PAGEOUT is "opening" if the cache is
// closed or has a namespace to renew. The cache then serves nothing until the reply. All methods here require c.mu.
//
// retryAt and flushAt are deadlines for cache.tick. c.s.kick wakes the goroutine that calls tick, so that it sees a new deadline.

// flushWaiter waits until everything that was dirty at mark is in the log.
type flushWaiter struct {
	mark live.Mark // a moment in the sequence of the cache's changes
	do   func()
}

// afterFlush calls do once everything that is dirty now is in the log.
func (c *cache) afterFlush(do func()) {
	mark := c.set.Mark()
	if c.set.Passed(mark) { // everything before mark is already in the log
		c.afterUnlock(do)
		return
	}
	c.flushWaiters = append(c.flushWaiters, flushWaiter{mark, do})
	c.startWriteBack()
}

// startWriteBack proposes a PAGEOUT with dirty documents. The entry also reserves versions if the cache is closed or
// has few left.
func (c *cache) startWriteBack() {
	if c.writing || c.term == 0 {
		return
	}

	m := message.New(message.PAGEOUT)
	m.Company = c.r.ID
	m.Term = c.term
	m.Source = c.s.host.ID()

	// Decide whether to reserve versions and renew namespaces: to open the cache, or because its versions are running out.
	// Opening is pointless while a change bypasses the cache, because the end of that change closes it again.
	var q message.PageOutRequest
	var renew []string // the namespaces whose documents need versions of this term
	if !c.ready() && c.bypassing == 0 {
		q.Reserve = versionBatch
		for id := range c.s.liveIDs() {
			if !c.renewed[id] {
				renew = append(renew, id)
			}
		}
		// The cache must not open while a change from before a namespace became live is in flight (DOCUMENTS1). Try again soon.
		if c.s.hasEarlierChange(c.r.ID, renew) {
			q.Reserve = 0
			renew = nil
			c.retryAt = time.Now().Add(retryInterval)
			c.s.kick()
		}
	}
	if c.open && c.set.Left() < versionBatch/4 {
		q.Reserve = versionBatch
	}

	// Add the dirty documents. sent is their number.
	var sent int
	limit := cmp.Or(c.s.cfg.Thresholds.WriteBackBytes, maxWriteBackBytes)
	if !c.guard(func() { m.Data, sent = c.set.NextWriteBack(limit) }) {
		return
	}
	if sent == 0 && q.Reserve == 0 {
		return
	}
	// Once the company has applied this entry, it has all changes up to the version Written. If this leader fails, only higher
	// versions count as lost. Written is the latest version issued (Clock) if the entry has all dirty documents, and otherwise 0.
	q.Written = c.set.Written()
	opening := !c.open || len(renew) > 0
	// If the entry has all dirty documents and is opening, no change follows it until the reply. So no version at all is lost.
	if opening && q.Written == c.set.Clock() {
		q.Written = math.MaxUint64
	}
	message.Set(m, q)
	for _, id := range renew {
		m.Data = message.AppendFeedRow(m.Data, &message.FeedRow{Key: []byte(id)}) // a key that is only a table ID asks for a renewal
	}

	c.writing = true
	// Propose it. Comparing the counters afterward shows whether the cache was reset or bypassed in the meantime.
	resets, bypasses := c.resets, c.bypasses
	c.afterUnlock(func() {
		c.r.Do(m, func(a *message.Message) {
			c.mu.Lock()
			defer c.unlock()
			c.writing = false
			if c.resets == resets { // otherwise the reply concerns documents that have been discarded
				c.finishWriteBack(m, a, renew, c.bypasses == bypasses)
			}
		})
	})
}

// finishWriteBack handles the reply a to the PAGEOUT m, which has asked to renew the namespaces in renewed. undisturbed is true
// if no change bypassed the cache meanwhile.
func (c *cache) finishWriteBack(m, a *message.Message, renewed []string, undisturbed bool) {
	if a.Status != message.Done { // for example, frozen for a snapshot; the next PAGEOUT carries the same documents
		c.set.Failed()
		c.retryAt = time.Now().Add(retryInterval)
		c.s.kick()
		return
	}

	// The reply has one result byte for each row of the request, and then the renewals.
	renewalsAt := c.set.Sent() + len(renewed)
	// lost lists the documents that someone else has changed in the log. again says that some rows must be sent once more.
	lost, again := c.set.WriteBackDone(a.Data)
	if m.PageOutRequest().Reserve > 0 {
		reserved := a.PageOutReply()
		c.set.Open(reserved.After, reserved.Last) // the set may now issue the versions in (After, Last]
	}

	// Collect the renewals for watchers. The feed gets them when the cache opens.
	for _, id := range renewed {
		if c.renewed == nil {
			c.renewed = map[string]bool{}
		}
		c.renewed[id] = true
	}
	if len(renewed) > 0 {
		c.renewals = append(c.renewals, a.Data[renewalsAt:]...)
	}
	if !undisturbed && len(c.renewals) > 0 {
		c.renewals = withoutVersions(c.renewals)
	}

	// Open the cache with the reserved versions, unless a bypassing change may have taken greater ones meanwhile.
	opening := !c.open || len(renewed) > 0
	if undisturbed && m.PageOutRequest().Reserve > 0 && opening {
		c.open = true
		c.feed.restart(c.set.Clock(), c.renewals)
		c.renewals = nil
		c.renewalsUntil = time.Now().Add(renewalRetention)
	}
	// The cache has dropped the lost documents, so tell the watchers to read them again. Each notice needs a position in the
	// feed, so Tick issues a new version for it, which Clock then repeats.
	for _, key := range lost {
		c.feed.recordLive(&message.FeedRow{
			Key:     []byte(key),
			Index:   c.set.Tick(),
			Version: c.set.Clock(),
			Before:  1, // a placeholder: 0 would mean that the document did not exist
		})
	}

	// Continue what has waited for this write-back, and schedule the next one.
	c.releaseFlushWaiters(again)
	if len(c.flushWaiters) > 0 {
		c.startWriteBack()
	}
	c.flushAt = time.Time{}
	if c.set.Dirty() {
		c.flushAt = time.Now().Add(writeBackInterval)
	}
	if c.bypassing == 0 {
		c.retryQueued()
	}
}

// releaseFlushWaiters runs the waiters whose documents are now in the log. again says that some rows of the last write-back must
// be sent once more.
func (c *cache) releaseFlushWaiters(again bool) {
	// Some documents may still be dirty, and WriteBackDone has queued them for the next write-back. If they may have changes from
	// before a waiter's mark, Extend moves the mark past them, so that the waiter waits for them too.
	for i := range c.flushWaiters {
		c.set.Extend(&c.flushWaiters[i].mark, again)
	}

	waiting := c.flushWaiters[:0]
	for _, w := range c.flushWaiters {
		if c.set.Passed(w.mark) {
			c.afterUnlock(w.do)
		} else {
			waiting = append(waiting, w)
		}
	}
	clear(c.flushWaiters[len(waiting):])
	c.flushWaiters = waiting
}

// withoutVersions clears the new versions in renewal rows, because a bypassing change may have superseded them. The
// rows then tell only which versions the documents had before.
func withoutVersions(rows []byte) (next []byte) {
	all, _ := message.ParseFeedRows(rows)
	for i := range all {
		all[i].Version = 0
		next = message.AppendFeedRow(next, &all[i])
	}
	return next
}
