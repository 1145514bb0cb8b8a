package documents

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/live"
	"dmalloc/internal/server/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// liveCompany has the documents of one company that this node answers from memory while it leads.
//
//	closed ──a request──▶ PAGEOUT with versions ──▶ open ──through, leave──▶ closed: all is in the log
type liveCompany struct {
	s *Service
	r *owner.Replica

	mu      sync.Mutex // guards what follows. It is let go by release, and nothing is sent before
	set     live.Set
	bytes   int             // of it, as they are counted in lives
	era     int             // how often the set was made anew
	passes  int             // how many requests have gone through the log
	term    uint64          // of the leader that this node is, for which the rest is good; 0: it is none
	open    bool            // the set may answer
	renewed map[string]bool // tables whose keys have versions of this term
	writing bool            // PAGEOUT is under way
	busy    int             // requests that go through the log, or wait for that. While there are some, the set answers nothing
	drains  []liveDrain
	waiting []*liveRequest
	again   time.Time // when those are tried again; zero: something else wakes them
	until   time.Time // new changes are left to the next leader; zero: they are not
	due     time.Time // when the log has to have what has changed; zero: it has
	feed    *feed
	before  []byte    // which versions documents had before they were renewed, until the set is open
	told    time.Time // until then watchers hear what the last leader had written back; zero: not any more
	after   []func()  // what release does
}

// liveRequest is one that waits for its turn.
type liveRequest struct {
	m     *message.Message
	reply service.Reply
	items []message.Item
	at    int                                   // of the item that changes something
	do    func(*liveCompany, *liveRequest) bool // answers, or says that it cannot; nil: it is done in the log
	since stall.Moment
	until time.Time
	tries int
}

// liveDrain waits until the log has all that it lacked at one moment.
type liveDrain struct {
	mark live.Mark
	do   func()
}

// company is the one that a replica is of.
func (s *Service) company(r *owner.Replica) *liveCompany {
	s.mu.Lock()
	old := s.of[r.ID]
	if old != nil && old.r == r {
		s.mu.Unlock()
		return old
	}
	c := &liveCompany{s: s, r: r, feed: &feed{}}
	s.of[r.ID] = c
	s.used.Store(true)
	s.mu.Unlock()
	if old != nil { // of a replica that was here before
		old.end()
	}
	return c
}

// release lets go of mu, and does what was put off.
func (c *liveCompany) release() {
	after := c.after
	c.after = nil
	if n := c.set.Bytes(); n != c.bytes {
		c.s.bytes.Add(int64(n - c.bytes))
		c.bytes = n
	}
	c.mu.Unlock()
	for _, f := range after {
		f()
	}
}

func (c *liveCompany) later(f func()) { c.after = append(c.after, f) }

// had says whether documents of a table may be in memory.
func (c *liveCompany) had(table string) bool {
	c.mu.Lock()
	defer c.release()
	return c.term != 0 && c.renewed[table]
}

// serve does a request now, or as soon as it can.
func (c *liveCompany) serve(q *liveRequest) {
	if q.until.IsZero() {
		q.since, q.until = c.s.cfg.Stalls.Now(), time.Now().Add(livePatient)
	}
	c.mu.Lock()
	defer c.release()
	if late := c.s.host.RejectLate(q.m, q.since); late != nil {
		c.later(func() { q.reply(late) })
		return
	}
	if c.s.host.Context().Err() != nil {
		c.later(func() { q.reply(q.m.Answer(message.Unavailable, "the node is stopping; nothing was done")) })
		return
	}
	_, term, _ := c.r.Leader()
	if !c.r.Leads() {
		c.reset()
		c.later(func() { q.reply(c.r.NotLeader(q.m)) })
		return
	}
	if c.term != term {
		c.reset()
		c.term = term
	}
	switch {
	case time.Now().After(q.until):
		c.later(func() {
			q.reply(q.m.Answer(message.Retry, fmt.Sprintf("company %s is busy with what its live namespaces wait for; nothing was done, try again", c.r.ID)))
		})
	case q.do == nil:
		c.through(q)
	case c.busy > 0 || !c.until.IsZero() || c.s.ends.Load():
		c.wait(q)
	case !c.ready():
		c.wait(q)
		c.write()
	case slices.ContainsFunc(q.items, c.ended):
		c.through(q)
	case !c.r.Holds():
		if q.tries++; q.tries > 3 { // after a hand-over that has failed there is no lease
			c.through(q)
			return
		}
		c.later(func() { c.confirm(q) })
	case !q.do(c, q):
		c.through(q)
	}
}

// ended says whether an item is of a namespace that has left memory while its request waited. Others change it in the log by now.
func (c *liveCompany) ended(x message.Item) bool {
	return isDocument(x.Key) && !c.renewed[string(x.Key[:message.TableID])]
}

// wait has a request wait for its turn, if not too many do.
func (c *liveCompany) wait(q *liveRequest) {
	if len(c.waiting) >= liveWaits {
		c.later(func() {
			q.reply(q.m.Answer(message.Busy, fmt.Sprintf("%d requests wait for live namespaces of company %s, as many as can; nothing was done, try again", liveWaits, c.r.ID)))
		})
		return
	}
	c.waiting = append(c.waiting, q)
}

// ready says whether the set may answer, and knows all tables that are live.
func (c *liveCompany) ready() bool {
	if !c.open {
		return false
	}
	for id := range c.s.tables() {
		if !c.renewed[id] {
			return false
		}
	}
	return true
}

// confirm has a majority confirm the leader, which then has its lease, and goes on with a request.
func (c *liveCompany) confirm(q *liveRequest) {
	m := message.New(message.LOOK)
	m.Company = c.r.ID
	c.r.Read(m, func(a *message.Message) {
		if a.Status == message.Done {
			c.serve(q)
			return
		}
		said := q.m.Answer(a.Status, a.Text)
		said.Term, said.Final = a.Term, a.Final
		q.reply(said)
	})
}

// through has a request done in the log, or read from there, once that has all that is in memory: LIVENODE1. What only reads holds nobody up.
func (c *liveCompany) through(q *liveRequest) {
	if !q.m.Op.Logged() {
		c.drain(func() { c.s.cfg.Lessor.Do(c.r, q.m, q.reply) })
		return
	}
	c.busy++
	c.passes++
	c.drain(func() {
		c.s.cfg.Lessor.Do(c.r, q.m, func(a *message.Message) {
			q.reply(a)
			c.mu.Lock()
			defer c.release()
			c.free()
		})
	})
}

// free ends what through or leave has begun. What is in memory may be old now.
func (c *liveCompany) free() {
	c.busy--
	c.close()
	if c.busy == 0 {
		c.wakeAll()
	}
}

// close has nothing answered from memory until there are new versions, which are greater than those that the log has given out meanwhile.
func (c *liveCompany) close() {
	c.open = false
	c.set.Shrink(0)
	tables := c.s.tables()
	maps.DeleteFunc(c.renewed, func(id string, _ bool) bool { return !tables[id] })
}

// drain calls do when the log has all that it lacks now.
func (c *liveCompany) drain(do func()) {
	mark := c.set.Mark()
	if c.set.Passed(mark) {
		c.later(do)
		return
	}
	c.drains = append(c.drains, liveDrain{mark, do})
	c.write()
}

// wakeAll has all that wait be tried again.
func (c *liveCompany) wakeAll() {
	all := c.waiting
	c.waiting, c.again = nil, time.Time{}
	for _, q := range all {
		c.later(func() { c.serve(q) })
	}
}

// reset forgets everything: this node does not lead, or leads anew. What the log lacked is lost, and watchers will see that.
func (c *liveCompany) reset() {
	if c.term == 0 {
		return
	}
	c.set, c.term, c.open, c.renewed, c.until, c.due = live.Set{}, 0, false, nil, time.Time{}, time.Time{}
	c.before, c.told = nil, time.Time{}
	c.era++
	for _, d := range c.drains {
		c.later(d.do)
	}
	c.drains = nil
	c.feed.mu.Lock()
	c.feed.over = true
	c.feed.tell()
	c.feed.mu.Unlock()
	c.feed = &feed{}
	c.wakeAll()
}

// write has the log get what it lacks, and gets versions if there are few.
func (c *liveCompany) write() {
	if c.writing || c.term == 0 {
		return
	}
	m := message.New(message.PAGEOUT)
	m.Company, m.Term, m.Source = c.r.ID, c.term, c.s.host.ID()
	var renew []string
	if !c.ready() && c.busy == 0 {
		m.Size = liveAhead
		for id := range c.s.tables() {
			if !c.renewed[id] {
				renew = append(renew, id)
			}
		}
		if c.s.awaited(c.r.ID, renew) {
			m.Size, renew, c.again = 0, nil, time.Now().Add(liveAgain)
			c.s.kick()
		}
	}
	if c.open && c.set.Left() < liveAhead/4 {
		m.Size = liveAhead
	}
	var sent int
	m.Data, sent = c.set.Out(liveOut)
	if sent == 0 && m.Size == 0 {
		return
	}
	for _, id := range renew {
		m.Data = message.AppendFeedRow(m.Data, &message.FeedRow{Key: []byte(id)})
	}
	c.writing = true
	era, passes := c.era, c.passes
	c.later(func() {
		c.r.Do(m, func(a *message.Message) {
			c.mu.Lock()
			defer c.release()
			c.writing = false
			if c.era == era {
				c.wrote(m, a, renew, c.passes == passes)
			}
		})
	})
}

// wrote takes in what has become of a PAGEOUT. still says that nothing went through the log beside it.
func (c *liveCompany) wrote(m, a *message.Message, renewed []string, still bool) {
	if a.Status != message.Done { // held for a snapshot, say; the same documents go with the next one
		c.set.Failed()
		c.again = time.Now().Add(liveAgain)
		c.s.kick()
		return
	}
	rows := c.set.Sent() + len(renewed)
	lost, again := c.set.Kept(a.Data)
	if m.Size > 0 {
		c.set.Open(a.Value, a.Length)
	}
	for _, id := range renewed {
		if c.renewed == nil {
			c.renewed = map[string]bool{}
		}
		c.renewed[id] = true
	}
	if len(renewed) > 0 {
		c.before = append(c.before, a.Data[rows:]...)
	}
	if !still && len(c.before) > 0 {
		c.before = outdated(c.before)
	}
	if still && m.Size > 0 && (!c.open || len(renewed) > 0) {
		c.open = true
		c.feed.anew(c.set.Clock(), c.before)
		c.before, c.told = nil, time.Now().Add(liveTold)
	}
	for _, key := range lost { // somebody has changed it in the log: whoever watches it has to read it
		c.feed.add(&message.FeedRow{Key: []byte(key), Index: c.set.Tick(), Version: c.set.Clock(), Before: 1})
	}
	for i := range c.drains {
		c.set.Extend(&c.drains[i].mark, again)
	}
	left := c.drains[:0]
	for _, d := range c.drains {
		if c.set.Passed(d.mark) {
			c.later(d.do)
		} else {
			left = append(left, d)
		}
	}
	clear(c.drains[len(left):])
	c.drains = left
	if len(c.drains) > 0 {
		c.write()
	}
	if c.due = (time.Time{}); c.set.Dirty() {
		c.due = time.Now().Add(liveEvery)
	}
	if c.busy == 0 {
		c.wakeAll()
	}
}

// outdated makes rows that only say which versions documents had: they may have others than those that they got then.
func outdated(rows []byte) (next []byte) {
	all, _ := message.ParseFeedRows(rows)
	for i := range all {
		all[i].Version = 0
		next = message.AppendFeedRow(next, &all[i])
	}
	return next
}

// tick does what is due, and says when to look again.
func (c *liveCompany) tick() time.Duration {
	c.mu.Lock()
	defer c.release()
	now := time.Now()
	if c.term == 0 {
		return time.Minute
	}
	if _, term, _ := c.r.Leader(); !c.r.Leads() || term != c.term {
		c.reset()
		return time.Minute
	}
	if !c.until.IsZero() && now.After(c.until) { // the hand-over has failed
		c.until = time.Time{}
		c.close()
		c.wakeAll()
	}
	if !c.again.IsZero() && now.After(c.again) {
		c.again = time.Time{}
		if len(c.drains) > 0 {
			c.write()
		}
		c.wakeAll()
	}
	if !c.due.IsZero() && now.After(c.due) {
		c.write()
	}
	if !c.told.IsZero() && now.After(c.told) {
		c.told = time.Time{}
		c.feed.settle()
	}
	next := time.Minute
	for _, t := range [...]time.Time{c.until, c.again, c.due, c.told} {
		if !t.IsZero() {
			next = min(next, max(t.Sub(now), liveAgain))
		}
	}
	return next
}

// leave calls done when the log has everything. Until another node leads, or that has not happened for a while, changes wait.
func (c *liveCompany) leave(done func()) {
	c.mu.Lock()
	defer c.release()
	if c.term == 0 || !c.r.Leads() {
		c.later(done)
		return
	}
	c.until = time.Now().Add(liveLeaving)
	if c.s.ends.Load() {
		c.until = c.until.Add(time.Hour)
	}
	c.drain(done)
	c.s.kick()
}

// end answers all that wait.
func (c *liveCompany) end() {
	c.mu.Lock()
	defer c.release()
	for _, q := range c.waiting {
		c.later(func() { q.reply(q.m.Answer(message.Retry, "the node is stopping; nothing was done")) })
	}
	c.waiting = nil
	c.reset()
}

// load has the set know a document; false: a transaction has it, and the log has to say what becomes of the request.
func (c *liveCompany) load(key []byte) bool {
	if _, _, known := c.set.Get(key); known {
		return true
	}
	if c.s.bytes.Load() > c.s.limit {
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

// version is that of a key which the set does not have.
func (c *liveCompany) version(key []byte) (version uint64) {
	service.View(c.r, func(x *company.Company) { version, _ = x.Version(key) })
	return version
}

// change does a CHANGE of one document.
func (c *liveCompany) change(q *liveRequest) bool {
	if c.s.bytes.Load() > c.s.limit {
		if c.set.Shrink(0); c.set.Dirty() {
			if q.tries++; q.tries > 3 {
				return false
			}
			c.drain(func() { c.serve(q) })
			return true
		}
	}
	if !c.load(q.items[q.at].Key) {
		return false
	}
	x := &q.items[q.at]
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
		step = c.set.Judge(q.m, q.items, q.at, c.version)
	}
	switch {
	case !c.hasRoom(step.Space): // LIVENODE3
		return false
	case step.Lacks:
		c.wait(q)
		c.write()
		return true
	case !c.r.Holds(): // LIVENODE2
		c.later(func() { c.confirm(q) })
		return true
	}
	if row := c.set.Accept(&step); row != nil {
		c.feed.add(row)
		if c.set.Left() < liveAhead/4 {
			c.write()
		}
	}
	if c.due.IsZero() && c.set.Dirty() {
		c.due = time.Now().Add(liveEvery)
		c.s.kick()
	}
	c.answer(q, step.Answer)
	return true
}

func (c *liveCompany) answer(q *liveRequest, a *message.Message) {
	a.Term = c.term
	c.later(func() { q.reply(a) })
}

// get does GET.
func (c *liveCompany) get(q *liveRequest) bool {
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
		c.later(func() { c.confirm(q) })
		return true
	}
	a.Index, a.Token = c.set.Clock(), 1
	c.answer(q, a)
	return true
}

// look does a LOOK that only checks versions.
func (c *liveCompany) look(q *liveRequest) bool {
	a := c.set.Look(q.m, q.items, c.version)
	if !c.r.Holds() {
		c.later(func() { c.confirm(q) })
		return true
	}
	c.answer(q, a)
	return true
}
