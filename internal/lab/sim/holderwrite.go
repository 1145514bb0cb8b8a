package sim

import (
	"dmalloc/internal/core/leases/cache"
	"dmalloc/message"
)

// This file is the write path of a lease holder (see holder.go). With write-back caching, the holder absorbs a write: it stores
// the write in its cache, and flushes it to the log later. Otherwise it writes through: the write goes to the log first, with
// the lease's token, and the cache is updated afterwards.
//
// In both cases, m is the client's WRITE of the 8-byte cell x, and the callback end gets the reply. A write-through has four
// steps:
//
//  1. holder.begin announces the write to the cache, which hides its page from readers. The cache returns a cache.Write, which
//     stands for the write in flight, and the dirty ranges (pieces): absorbed writes that must reach the log first.
//  2. holder.flush writes those back.
//  3. The holder forwards the write to the company.
//  4. holder.end, which is unrelated to the callback, tells the cache the outcome, so that it can serve the page again.

// absorb caches a write if possible, and otherwise writes it through to the log. If the cache does not take the write at first,
// absorb loads the cell's page into the cache (fill) and tries once more.
func (h *holder) absorb(x *cell, m *message.Message, end func(*message.Message)) {
	if h.tryToCache(x, m, end) {
		return
	}
	h.fill(x, func() {
		if !h.tryToCache(x, m, end) {
			h.writeThrough(x, m, end)
		}
	})
}

// tryToCache offers a write to the cache, and reports whether the cache took it. It never calls end if it returns false.
func (h *holder) tryToCache(x *cell, m *message.Message, end func(*message.Message)) bool {
	token := h.tokenOf(x)
	outcome := h.cache.Buffer(m.Address, x.txn, m.Data, h.clock)
	if outcome == cache.NotBuffered {
		return false
	}

	w := h.n.w
	value := decodeWord(m.Data)
	h.tried[requestID{m.Client, m.Seq}] = true // so that a retry is only acknowledged
	w.count(statWriteCached)
	// Record the write for the checks, which follow it until it reaches the log or is lost.
	x.absorbed = append(x.absorbed, cachedWrite{by: h, value: value, token: token, since: w.stamp()})
	w.say(x.name, "node %s caches a write of %d under token %d", h.n.id, value, token)
	if outcome == cache.Buffered {
		end(writeAnswer(m))
		return true
	}

	// The cache took the write, but the lease has expired meanwhile (cache.Late), so the write must reach the log before it is
	// acknowledged. If the flush fails, the outcome is unknown, so the holder sends no reply.
	h.flush(h.cache.Flush(x.at, 8), func(all bool) {
		if all {
			end(writeAnswer(m))
		}
	})
	return true
}

// writeAnswer returns the acknowledgment of a WRITE.
func writeAnswer(m *message.Message) *message.Message {
	a := m.Answer(message.Done, "")
	a.Address = m.Address
	a.Size = uint64(len(m.Data))
	return a
}

// writeThrough sends a write to the log with the lease's token, and then updates the cache. It first flushes the dirty ranges
// that the cache says must precede the write. The reply Unavailable tells the client to send the write to the leader itself.
func (h *holder) writeThrough(x *cell, m *message.Message, end func(*message.Message)) {
	h.begin(m, 0, func(u *cache.Write, pieces []cache.DirtyRange) {
		if u == nil { // the node has no suitable lease, or the cache stayed busy
			end(unavailable(m))
			return
		}
		h.flush(pieces, func(all bool) {
			if !all { // a flush has failed, so the write is not sent
				h.recordLosses(h.cache.End(u, cache.Refused, nil)) // End returns the dirty ranges that are lost, if any
				h.finishPending()                                  // a release or a sync may have been waiting for the write
				end(unavailable(m))
				return
			}

			before := h.maxIndex[x.company] // the highest log index seen so far; see holder.end
			q := *m
			q.Token = u.Token
			if h.n.w.cfg.planted == readUnderWrite {
				h.cache.End(u, cache.Refused, nil) // the planted bug ends the write early, so that reads are served during it
			}
			// forward keeps the client's ID and sequence number, so the company recognizes the client's own retry.
			h.n.self.forward(x.company, &q, 300, func(a *message.Message, sent bool) {
				h.observeIndex(x.company, a)
				h.end(u, m, a, sent, before)
				switch {
				case a == nil && sent: // the outcome is unknown
					end(m.Answer(message.Retry, ""))
				case a == nil || a.Status == message.Fenced: // it had no effect; Fenced means that the lease has ended
					end(unavailable(m))
				default:
					end(a)
				}
			})
		})
	})
}

// begin starts a write in the cache, and passes the results of cache.Begin to then. While the cache tells it to wait, it
// retries, up to 20 times. try counts those retries, and starts at 0.
func (h *holder) begin(m *message.Message, try int, then func(*cache.Write, []cache.DirtyRange)) {
	u, pieces, wait := h.cache.Begin(m.Address, 8, h.clock())
	if wait && try < 20 {
		h.n.later(5, func() { h.begin(m, try+1, then) })
		return
	}
	then(u, pieces)
}

// end reports the outcome of the write m to the cache. a is the reply or nil, and sent says whether an unanswered write may have
// taken effect. before is the highest log index that the holder had seen when it sent the write.
func (h *holder) end(u *cache.Write, m, a *message.Message, sent bool, before uint64) {
	outcome := cache.Written
	var bytes []byte
	switch {
	case a == nil && !sent:
		outcome = cache.Refused
	case a == nil:
		outcome = cache.Unknown
	case a.Status == message.Fenced:
		outcome = cache.Fenced
	case a.Status == message.TooOld && h.n.w.cfg.planted != tooOldRefused:
		outcome = cache.Unknown // the company no longer has the stored reply, so an earlier attempt may have been applied
	case a.Status != message.Done || a.Index <= before:
		// Either the write failed, or this is the stored reply to a duplicate that was applied earlier. In the second case the
		// cache may already hold newer data, so it must not take these bytes.
		outcome = cache.Refused
	default:
		bytes = cache.WrittenBytes(m, a)
	}

	if h.n.w.cfg.planted == readUnderWrite { // writeThrough has already ended the write, so begin another
		u, _, _ = h.cache.Begin(m.Address, 8, h.clock())
		if u == nil {
			return
		}
	}
	h.recordLosses(h.cache.End(u, outcome, bytes))
	h.finishPending()
}

// flush writes dirty ranges back to the log concurrently, and tells end whether all succeeded.
func (h *holder) flush(pieces []cache.DirtyRange, end func(all bool)) {
	if len(pieces) == 0 {
		end(true)
		return
	}

	done := gather(len(pieces), end) // calls end once every piece has reported its result
	for _, p := range pieces {
		q := message.New(message.WRITE)
		q.Address = p.Address
		q.Size = uint64(len(p.Data))
		q.Data = p.Data
		q.Token = p.Token
		q.Txn = p.Txn
		h.do(p.Company, q, backgroundTimeout, func(a *message.Message, sent bool) {
			outcome := cache.Written
			// The planted bug sends a fenced write-back again, without its token.
			if h.n.w.cfg.planted == unfencedFlush && a != nil && a.Status == message.Fenced {
				again := *q
				again.Token = 0
				again.Seq = 0
				h.n.self.do(p.Company, &again, backgroundTimeout, func(*message.Message, bool) {})
			}

			switch {
			case a == nil && !sent:
				outcome = cache.Refused
			case a == nil:
				outcome = cache.Unknown
			case a.Status != message.Done: // any refusal counts as the end of the lease
				outcome = cache.Fenced
			default:
				h.n.w.count(statWrittenBack)
			}
			h.recordLosses(h.cache.Flushed(p, outcome))
			h.finishPending()
			done(outcome == cache.Written)
		})
	}
}
