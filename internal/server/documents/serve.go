package documents

import (
	"slices"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/documents/live"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// This file serves requests for live documents from the leader's memory. c.mu is held throughout. Each serve method returns true
// if it has dealt with the request, and false if the request must bypass the cache and go to the log or the replica.
// To have dealt with a request is to have answered it, or to have arranged that it is served again later.
//
// c.set (package live) holds the cached documents and issues their versions, and c.r is the replica, whose state service.View
// reads. c.afterUnlock defers a function until c.mu is released, and c.afterFlush until the dirty documents are in the log.
//
// Each method checks the leader lease after its work and before it replies (DOCUMENTS2). Without the lease, another node may
// have become the leader, so confirmLeadership asks a majority, and then serves the request again.

// load reads a document into the cache. It returns false if a prepared transaction has locked the key, or if the replica is
// withdrawn. The request must then go through the log.
func (c *cache) load(key []byte) bool {
	if _, _, known := c.set.Get(key); known {
		return true
	}
	if c.s.cachedBytes.Load() > c.s.memoryLimit { // the node's caches are over their memory limit
		c.set.Shrink(0) // evict all clean documents
	}

	unlocked := false
	err := service.View(c.r, func(x *company.Company) {
		var version uint64
		version, unlocked = x.Version(key)
		if !unlocked {
			return
		}
		m := message.New(message.GET)
		m.Data = key
		a := x.Read(m)
		c.set.Load(string(key), version, a.Data[:a.Size]) // version 0 caches the fact that the document does not exist
	})
	return unlocked && err == nil
}

// misrouted reports whether items may belong to another company. The replica must then answer, with a redirect.
func (c *cache) misrouted(items []message.Item) (is bool) {
	err := service.View(c.r, func(x *company.Company) { is = x.Misrouted(items) })
	return is || err != nil
}

// locked reports whether a prepared transaction may lock the key of an item. Moving keys to another company is one such
// transaction.
func (c *cache) locked(items []message.Item) (is bool) {
	// Version's second result is false if the key is locked or has moved.
	err := service.View(c.r, func(x *company.Company) {
		is = slices.ContainsFunc(items, func(item message.Item) bool {
			_, free := x.Version(item.Key)
			return !free
		})
	})
	return is || err != nil
}

// loggedVersion returns the version that a key has in the replica, which is its current one if it is not cached. The result
// counts only if the replica still holds its lease afterward (DOCUMENTS2), which a withdrawn one does not.
func (c *cache) loggedVersion(key []byte) (version uint64) {
	_ = service.View(c.r, func(x *company.Company) { version, _ = x.Version(key) })
	return version
}

// serveChange serves a CHANGE of one document.
func (c *cache) serveChange(q *request) bool {
	// If the node's caches are over their memory limit, free memory first.
	if c.s.cachedBytes.Load() > c.s.memoryLimit {
		c.set.Shrink(0)    // evict all clean documents
		if c.set.Dirty() { // only a write-back frees the rest
			q.tries++
			if q.tries > maxTries {
				return false
			}
			c.afterFlush(func() { c.serve(q) })
			return true
		}
	}

	if !c.load(q.items[q.changed].Key) {
		return false
	}

	// Check whether this is a retry of a request that has been answered, either from memory or by the log.
	x := &q.items[q.changed] // the one item that changes a key; the others are checks
	firstOutcome, repeated := c.set.Answered(q.m, x.Key)
	if !repeated {
		if err := service.View(c.r, func(log *company.Company) { repeated = log.Answered(q.m) }); err != nil {
			return false
		}
		if repeated { // the company has stored the first reply, and returns it again
			return false
		}
	}

	// Work out the step: the reply, and the change to the document. It has no effect until Accept below.
	var step live.Step
	if repeated {
		step = c.set.Repeat(q.m, x, firstOutcome)
	} else {
		step = c.set.Plan(q.m, q.items, q.changed, c.loggedVersion)
	}

	// Accept the step only if nothing stands in its way. The first two obstacles send the request through the log, and after the
	// other two it is served again.
	switch {
	case !c.hasSpace(step.Space): // the company might have no space for the write-back (DOCUMENTS3)
		return false
	case !repeated && c.s.losingMajority(c.r.ID): // the write-back might find no majority (DOCUMENTS5)
		return false
	case step.MustWait: // it needs more reserved versions, or space for its reply to be remembered
		c.enqueue(q)
		c.startWriteBack()
		return true
	case !c.r.HoldsLease(): // DOCUMENTS2
		c.afterUnlock(func() { c.confirmLeadership(q) })
		return true
	}

	row := c.set.Accept(&step)
	if row != nil {
		c.feed.recordLive(row)
		if c.set.Left() < versionBatch/4 { // few of the reserved versions are left, so reserve more before they run out
			c.startWriteBack()
		}
	}
	if c.flushAt.IsZero() && c.set.Dirty() { // the first dirty document starts the write-back timer
		c.flushAt = time.Now().Add(writeBackInterval)
		c.s.kick() // wakes the goroutine that runs the timers, so that it sees the new deadline
	}
	c.respond(q, step.Answer)
	return true
}

// respond sends a as the reply to q, once the cache is unlocked.
func (c *cache) respond(q *request, a *message.Message) {
	a.Term = c.term
	c.afterUnlock(func() { q.reply(a) })
}

// serveGet serves GET.
func (c *cache) serveGet(q *request) bool {
	a := q.m.Answer(message.Done, "")
	// m.Data is the key. Use the cache even if the namespace has just stopped being live, because it still has the newest
	// version.
	if isDocument(q.m.Data) {
		if !c.load(q.m.Data) {
			return false
		}
		version, value, _ := c.set.Get(q.m.Data)
		// Start with the reply for a document that does not exist. Clock is the latest version issued.
		got := message.GetReply{Newest: c.set.Clock()}
		if version != 0 {
			const documentType = 1 // the type number with which a document is stored
			got = message.GetReply{Version: version, Type: documentType, Size: uint64(len(value))}
			a.Data = value
		}
		message.Set(a, got)
	} else { // an internal key of the namespace, such as its marker; those are never cached
		if err := service.View(c.r, func(x *company.Company) { a = x.Read(q.m) }); err != nil {
			return false
		}
	}

	if !c.r.HoldsLease() {
		c.afterUnlock(func() { c.confirmLeadership(q) })
		return true
	}

	// For a live document, the reply's Index is the cache's latest version instead of a log index. The exception is the table's
	// placement record. A move of slots reads the company's generation from the Index of that reply, and a version would give the
	// wrong one, because versions may derive from those of another company.
	if !slots.IsRecord(q.m.Data) {
		got := a.GetReply()
		a.Index = c.set.Clock()
		got.Live = true
		message.Set(a, got)
	}
	c.respond(q, a)
	return true
}

// serveLook serves a LOOK that only checks versions.
func (c *cache) serveLook(q *request) bool {
	if c.locked(q.items) { // the transaction may have committed, and another company may have newer versions
		return false
	}
	a := c.set.Look(q.m, q.items, c.loggedVersion)
	if !c.r.HoldsLease() {
		c.afterUnlock(func() { c.confirmLeadership(q) })
		return true
	}
	c.respond(q, a)
	return true
}

// serveRefresh serves REFRESH. It returns the documents whose version differs from the caller's, with their values, as
// many as fit.
func (c *cache) serveRefresh(q *request) bool {
	a := q.m.Answer(message.Done, "")
	var examined uint64                          // how many items the reply covers; the caller asks again for the rest
	limit := int(min(q.m.Size, message.MaxData)) // the most bytes that the caller wants
	for i := range q.items {
		x := &q.items[i]
		row := message.RefreshRow{Item: uint64(i)}
		// If the cache cannot serve a document, the caller must ask for it in a request of its own.
		row.Alone = c.misrouted(q.items[i:i+1]) || !c.load(x.Key)
		if !row.Alone {
			row.Version, row.Value, _ = c.set.Get(x.Key)
		}
		if limit == 0 { // the caller wants no values
			row.Value = nil
		}

		callerVersion := x.Value
		if row.Alone || row.Version != callerVersion {
			extended := message.AppendRefreshRow(a.Data, &row)
			overLimit := limit > 0 && len(extended) > limit
			tooLong := overLimit || len(extended) > message.MaxData
			if i > 0 && tooLong { // the first item always fits, so that the caller makes progress
				break
			}
			a.Data = extended
		}
		examined++
	}

	if !c.r.HoldsLease() {
		c.afterUnlock(func() { c.confirmLeadership(q) })
		return true
	}
	a.Index = c.set.Clock()
	message.Set(a, message.RefreshReply{Examined: examined, Newest: a.Index, Live: true})
	c.respond(q, a)
	return true
}
