package documents

import (
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/live"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// load has the set know a document; false: a transaction has it, and the log has to say what becomes of the request.
func (c *cache) load(key []byte) bool {
	if _, _, known := c.set.Get(key); known {
		return true
	}
	if c.s.cachedBytes.Load() > c.s.memoryLimit {
		c.set.Shrink(0)
	}
	free := false
	service.View(c.r, func(x *company.Company) {
		var version uint64
		if version, free = x.Version(key); !free {
			return
		}
		m := message.New(message.GET)
		m.Data = key
		a := x.Read(m)
		c.set.Load(string(key), version, a.Data[:a.Size])
	})
	return free
}

// loggedVersion is that of a key which the set does not have.
func (c *cache) loggedVersion(key []byte) (version uint64) {
	service.View(c.r, func(x *company.Company) { version, _ = x.Version(key) })
	return version
}

// serveChange does a CHANGE of one document.
func (c *cache) serveChange(q *request) bool {
	if c.s.cachedBytes.Load() > c.s.memoryLimit {
		if c.set.Shrink(0); c.set.Dirty() {
			if q.tries++; q.tries > 3 {
				return false
			}
			c.afterFlush(func() { c.serve(q) })
			return true
		}
	}
	if !c.load(q.items[q.changed].Key) {
		return false
	}
	x := &q.items[q.changed]
	first, repeated := c.set.Answered(q.m, x.Key)
	if !repeated {
		service.View(c.r, func(log *company.Company) { repeated = log.Answered(q.m) })
		if repeated { // the log repeats its own answers
			return false
		}
	}
	c.set.LogAnswers = c.s.host.Directory().Format() >= 6
	var step live.Step
	if repeated {
		step = c.set.Repeat(q.m, x, first)
	} else {
		step = c.set.Judge(q.m, q.items, q.changed, c.loggedVersion)
	}
	switch {
	case !c.hasSpace(step.Space): // LIVENODE3
		return false
	case step.Lacks:
		c.enqueue(q)
		c.startWriteBack()
		return true
	case !c.r.Holds(): // LIVENODE2
		c.afterUnlock(func() { c.confirmLeadership(q) })
		return true
	}
	if row := c.set.Accept(&step); row != nil {
		c.feed.recordLive(row)
		if c.set.Left() < versionBatch/4 {
			c.startWriteBack()
		}
	}
	if c.flushAt.IsZero() && c.set.Dirty() {
		c.flushAt = time.Now().Add(writeBackInterval)
		c.s.kick()
	}
	c.respond(q, step.Answer)
	return true
}

func (c *cache) respond(q *request, a *message.Message) {
	a.Term = c.term
	c.afterUnlock(func() { q.reply(a) })
}

// serveGet does GET.
func (c *cache) serveGet(q *request) bool {
	a := q.m.Answer(message.Done, "")
	if isDocument(q.m.Data) { // the directory may have another pager by now, and memory still the newest version
		if !c.load(q.m.Data) {
			return false
		}
		version, value, _ := c.set.Get(q.m.Data)
		if a.Value = c.set.Clock(); version != 0 {
			a.Value, a.Length, a.Size, a.Data = 1, version, uint64(len(value)), value
		}
	} else {
		service.View(c.r, func(x *company.Company) { a = x.Read(q.m) })
	}
	if !c.r.Holds() {
		c.afterUnlock(func() { c.confirmLeadership(q) })
		return true
	}
	a.Index, a.Token = c.set.Clock(), 1
	c.respond(q, a)
	return true
}

// serveLook does a LOOK that only checks versions.
func (c *cache) serveLook(q *request) bool {
	a := c.set.Look(q.m, q.items, c.loggedVersion)
	if !c.r.Holds() {
		c.afterUnlock(func() { c.confirmLeadership(q) })
		return true
	}
	c.respond(q, a)
	return true
}

// serveRefresh does REFRESH: which documents have other versions, with what they are, as many as fit.
func (c *cache) serveRefresh(q *request) bool {
	a := q.m.Answer(message.Done, "")
	room := int(min(q.m.Size, message.MaxData))
	for i := range q.items {
		x, row := &q.items[i], message.RefreshRow{Item: uint64(i)}
		if row.Alone = !c.load(x.Key); !row.Alone {
			row.Version, row.Value, _ = c.set.Get(x.Key)
		}
		if room == 0 {
			row.Value = nil
		}
		if row.Alone || row.Version != x.Value {
			with := message.AppendRefreshRow(a.Data, &row)
			if i > 0 && (len(with) > message.MaxData || room > 0 && len(with) > room) {
				break
			}
			a.Data = with
		}
		a.Value++
	}
	if !c.r.Holds() {
		c.afterUnlock(func() { c.confirmLeadership(q) })
		return true
	}
	a.Index, a.Length, a.Token = c.set.Clock(), c.set.Clock(), 1
	c.respond(q, a)
	return true
}
