package sim

import (
	"dmalloc/internal/core/leases/cache"
	"dmalloc/message"
)

// absorb caches a write if possible, and otherwise writes it through to the log.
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

// tryToCache offers a write to the cache, and reports whether the cache took it. Only then may it call end.
func (h *holder) tryToCache(x *cell, m *message.Message, end func(*message.Message)) bool {
	token := h.tokenOf(x)
	outcome := h.cache.Buffer(m.Address, x.txn, m.Data, h.clock)
	if outcome == cache.NotBuffered {
		return false
	}

	w := h.n.w
	value := decodeWord(m.Data)
	h.tried[requestID{m.Client, m.Seq}] = true
	w.count(statWriteCached)
	x.absorbed = append(x.absorbed, cachedWrite{by: h, value: value, token: token, since: w.stamp()})
	w.say(x.name, "node %s caches a write of %d under token %d", h.n.id, value, token)
	if outcome == cache.Buffered {
		end(writeAnswer(m))
		return true
	}

	// The write must reach the log before it is acknowledged. If that fails, its outcome is unknown, so there is no reply.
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

// writeThrough sends a write to the log with the lease's token, and then updates the cache.
func (h *holder) writeThrough(x *cell, m *message.Message, end func(*message.Message)) {
	h.begin(m, 0, func(u *cache.Write, pieces []cache.DirtyRange) {
		if u == nil {
			end(unavailable(m))
			return
		}
		h.flush(pieces, func(all bool) {
			if !all {
				h.recordLosses(h.cache.End(u, cache.Refused, nil))
				h.finishPending()
				end(unavailable(m))
				return
			}

			before := h.maxIndex[x.company]
			q := *m
			q.Token = u.Token
			if h.n.w.cfg.planted == readUnderWrite {
				h.cache.End(u, cache.Refused, nil)
			}
			h.n.self.forward(x.company, &q, 300, func(a *message.Message, sent bool) {
				h.observeIndex(x.company, a)
				h.end(u, m, a, sent, before)
				switch {
				case a == nil && sent:
					end(m.Answer(message.Retry, ""))
				case a == nil || a.Status == message.Fenced:
					end(unavailable(m))
				default:
					end(a)
				}
			})
		})
	})
}

// begin calls cache.Begin, and retries while it has to wait.
func (h *holder) begin(m *message.Message, try int, then func(*cache.Write, []cache.DirtyRange)) {
	u, pieces, wait := h.cache.Begin(m.Address, 8, h.clock())
	if wait && try < 20 {
		h.n.later(5, func() { h.begin(m, try+1, then) })
		return
	}
	then(u, pieces)
}

// end reports a write's outcome to the cache. before is the highest log index that the holder had seen when it sent the write.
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
		outcome = cache.Unknown
	case a.Status != message.Done || a.Index <= before:
		outcome = cache.Refused // an error, or a stored reply to a duplicate: the cache may hold newer data
	default:
		bytes = cache.WrittenBytes(m, a)
	}

	if h.n.w.cfg.planted == readUnderWrite {
		u, _, _ = h.cache.Begin(m.Address, 8, h.clock())
		if u == nil {
			return
		}
	}
	h.recordLosses(h.cache.End(u, outcome, bytes))
	h.finishPending()
}

// flush writes pieces back, and tells end whether all succeeded.
func (h *holder) flush(pieces []cache.DirtyRange, end func(all bool)) {
	if len(pieces) == 0 {
		end(true)
		return
	}

	done := gather(len(pieces), end)
	for _, p := range pieces {
		q := message.New(message.WRITE)
		q.Address = p.Address
		q.Size = uint64(len(p.Data))
		q.Data = p.Data
		q.Token = p.Token
		q.Txn = p.Txn
		h.do(p.Company, q, backgroundTimeout, func(a *message.Message, sent bool) {
			outcome := cache.Written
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
			case a.Status != message.Done:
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
