package company

import (
	"math"

	"dmalloc/internal/core/company/evicted"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/message"
)

// From data format 7 on, a company keeps more about past requests: which replies it has evicted (package evicted), the version that
// each ended transaction issued, and the versions of live documents that a leader may have lost (liveLog).
//
// Two terms are used below. A horizon is the time up to which replies may be gone, so that retries of older requests must be
// refused. A gap is a range of versions, between Before and Version, that a leader issued from its memory and may not have
// logged.
//
// A Raft snapshot stores these records in one section. This file has two small methods for the horizons, and then the code that
// writes and reads the section. A heap snapshot omits the section: released clients must be able to read heap snapshots, and a
// restore discards the history that the section describes.

// RetryWindows returns for how many milliseconds the company has kept replies and idempotency keys.
func (c *Company) RetryWindows() (replies, keys uint64) {
	set := &c.clients.evicted
	return set.Replies.Window(c.clock), set.Keys.Window(c.clock)
}

// NoteLostReplies is called after a recovery, which may have lost any recent reply. It moves the horizon for recoveries to the
// present (EVICTED5).
func (c *Company) NoteLostReplies() {
	c.CheckFields()
	defer c.sealFields()

	if c.clients.keepsHistory { // otherwise the Raft snapshot would not carry the horizon to the other replicas
		c.clients.evicted.Recovery = evicted.Horizon(c.clock + 1) // a Horizon is a time plus 1, so that 0 can mean none
	}
}

// writeHistory writes the section. It has no counts or IDs for clients and ended transactions: it extends the lists that the snapshot
// has written earlier, in the same order.
func (s *Snapshot) writeHistory(w *writer) {
	// For each client: the horizon when it was added, the hash of its idempotency key, and the ID of its attempt.
	for _, c := range s.clients {
		c.check()
		w.num(uint64(c.since), c.attempt.Key, uint64(c.attempt.ID))
	}

	w.text(string(s.evicted.Append(nil)))
	ordered.Ascend(s.ended, func(x endedTxn) bool {
		w.num(x.version)
		return w.err == nil
	})

	// The term of the leader that last wrote documents back, that leader's gap, which is still open, and the gaps of earlier
	// leaders.
	w.num(s.live.term, s.live.open.Before, s.live.open.Version, uint64(len(s.live.lost)))
	for _, x := range s.live.lost {
		w.num(x.Before, x.Version)
	}
}

// loadHistory reads what writeHistory wrote. The clients and the ended transactions must be loaded already.
// The arguments of r.num are the largest valid value and a name for error messages.
func (c *Company) loadHistory(r *reader) {
	for e := c.clients.lru.Front(); e != nil; e = e.Next() {
		x := clientAt(e)
		x.since = evicted.Horizon(r.num(c.clock+1, "horizon of a client"))
		x.attempt = message.Attempt{
			Key: r.num(math.MaxUint64, "key of a client"),
			ID:  uint32(r.num(math.MaxUint32, "attempt of a client")),
		}
		x.seal()
	}

	set, err := evicted.Parse([]byte(r.text(evicted.MaxEncoded, "record of evicted replies")), c.clock)
	r.check(err)
	c.clients.keepsHistory = true
	c.clients.evicted = set

	// Walk a clone, because setVersion changes the tree.
	ordered.Ascend(ordered.Clone(c.ended.byAge), func(x endedTxn) bool {
		c.ended.setVersion(x.txn, r.num(math.MaxUint64, "version of an ended transaction"))
		return r.err == nil
	})

	readGap := func() versionGap {
		return versionGap{
			Before:  r.num(math.MaxUint64, "start of a gap"),
			Version: r.num(math.MaxUint64, "end of a gap"),
		}
	}
	c.live = liveLog{term: r.num(math.MaxUint64, "term of a write-back"), open: readGap()}
	for range r.num(maxGaps, "number of gaps") {
		c.live.lost = append(c.live.lost, readGap())
	}
}
