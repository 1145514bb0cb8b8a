package watch

import (
	"container/list"
	"slices"

	"dmalloc/message"
)

const (
	// DefaultLimit is how many bytes the copies of a Board take.
	DefaultLimit = 64 << 20
	// Window is how many documents are read at once for one watcher, or were read and it has not taken them yet. If they are small, it is
	// as many as have WindowBytes, but no more than WindowMost.
	Window      = 16
	WindowMost  = 1024
	WindowBytes = 4 << 20

	maxHistory         = 8         // states of a document that are kept for watchers that are a little late
	maxHistoryBytes    = 256 << 10 // that those take, except for the last one
	maxBufferedChanges = 64        // changes that are kept while a document is read
)

// Board has the copies of documents that are watched, and those who watch them.
type Board struct {
	Limit int // bytes of copies; 0 means DefaultLimit

	feeds       map[message.CompanyID]*feed
	copies      map[string]*Copy // by key
	bytes       int
	unwatched   *list.List // of copies that nobody watches, the oldest first
	delivered   *list.List // of copies whose watchers all know what they are
	undelivered *list.List // of the others
	woken       []*Watcher
	hasRequests bool // there is something new among reads or checks
}

// feed is what is known of the changes in a company.
type feed struct {
	cursor      uint64 // 0: it has not begun
	copies      []*Copy
	watched     int     // items
	reads       []*Copy // that somebody needs
	checks      []*Copy // of which it is not sure whether they are up to date
	unreachable bool    // its owners cannot be reached
	since       int64   // in milliseconds of the caller's clock
	renewed     map[string]lostRange
	gaps        []lostRange // versions that earlier leaders may have lost
}

// renewal is that a leader has given a document another version: all between the two are lost.
type lostRange struct{ before, after uint64 }

func (r lostRange) contains(rev uint64) bool { return r.before < rev && rev < r.after }

// Copy is a document as it is known here.
type Copy struct {
	Company message.CompanyID
	Key     string

	state         *State // nil: nothing is known
	history       []*State
	knownIndex    uint64 // entry up to which the state is known, with all that it did
	partialIndex  uint64 // entry of which the state has a change
	requiredIndex uint64 // entry up to which it has to be known, to be up to date
	stale         bool   // it has changed since
	readQueued    bool   // it is among reads
	checkQueued   bool   // it is among checks
	reading       bool   // it is being read
	requests      uint64 // questions about it so far
	answered      uint64 // the last one of them that has an answer
	minRequest    uint64 // the greatest of items: who came last relies on nothing that was said before
	pagerRequest  uint64 // the first question that was asked after a custom pager had supplied the document
	source        source
	buffered      []message.FeedRow
	items         []*item
	acked         uint64        // version that an edit through the caller has made. Its writer may know of it before it is told here
	waiting       int           // of items
	pos           int           // in the feed's copies
	lru           *list.List    // where it counts
	element       *list.Element // nil: it takes nothing
	charged       int           // bytes
}

// item is a document of one watcher.
type item struct {
	w          *Watcher
	c          *Copy
	name       string
	pos        int    // in the copy's items
	rev        uint64 // that the watcher has, as it was told or as it has said
	sameRev    uint64 // a later one that shows the same
	hash       string
	hasState   bool   // the watcher has something
	gone       bool   // it knows that the document is gone
	fresh      bool   // it was told that what it has is what there is
	sync       bool   // it wants to hear nothing before that
	minRequest uint64 // nothing is sure before an answer to a later question than this one, and one more; 0: it is

	pendingLoss  lostRange // what it was told last is among what is lost; its zero value: it is not
	reportedLoss uint64    // the end of the last loss that it was told of

	queued, reading bool
	uncached        bool // it was told that the document is not cached, and that the pager is unavailable
}

// Watcher is somebody who watches documents.
type Watcher struct {
	Wake any // for the caller: how to wake it

	items           []item
	queue           []*item // of which there may be something to tell,
	head            int     // from this one on
	parked          []*item // that wait until fewer are read
	reading         int     // items that are being read
	size            int     // of the greatest documents that were read lately
	unreachable     int     // items whose owners cannot be reached
	toldUnreachable bool    // it was told so
	woken           bool    // it is awake, or among woken
}

// Seen is a document that somebody wants to watch, with what is there already.
type Seen struct {
	Company message.CompanyID
	Key     string
	Name    string // as the watcher calls it
	Rev     uint64 // 0: it has none, or does not know which
	Hash    string // "": it has none
	Sync    bool   // tell nothing that may be old
}

func (b *Board) feed(id message.CompanyID) *feed {
	if b.feeds == nil {
		b.feeds, b.copies = map[message.CompanyID]*feed{}, map[string]*Copy{}
		b.unwatched, b.delivered, b.undelivered = list.New(), list.New(), list.New()
	}
	f := b.feeds[id]
	if f == nil {
		f = &feed{}
		b.feeds[id] = f
	}
	return f
}

// Join has w watch documents, each once. It is called once for a watcher.
func (b *Board) Join(w *Watcher, seen []Seen) {
	w.items = make([]item, len(seen))
	for i, s := range seen {
		w.items[i] = item{w: w, name: s.Name, rev: s.Rev, hash: s.Hash, hasState: s.Rev != 0 || s.Hash != "", sync: s.Sync}
		b.attach(&w.items[i], s.Company, s.Key)
	}
}

func (b *Board) attach(it *item, company message.CompanyID, key string) {
	f := b.feed(company)
	c := b.copies[key]
	if c != nil && c.Company != company { // the document has moved, and the caller's company is only a hint
		if len(c.items) == 0 {
			b.transfer(c, company)
		}
		f = b.feeds[c.Company]
	}
	if c == nil {
		c = &Copy{Company: company, Key: key, pos: len(f.copies), requiredIndex: f.cursor}
		b.copies[key], f.copies = c, append(f.copies, c)
	}
	if c.state == nil && it.rev != 0 {
		c.state = &State{Rev: it.rev}
	}
	if now := f.loss(key, it.rev); now.after != 0 { // it was elsewhere when that was told
		it.pendingLoss = now
	}
	it.c, it.pos = c, len(c.items)
	c.items = append(c.items, it)
	f.watched++
	if f.unreachable {
		it.w.unreachable++
	}
	if it.sync || it.rev > c.knownIndex { // it has to be asked now: what was told before may be older than what the watcher knows
		it.minRequest = c.requests + 1
		c.minRequest = it.minRequest
	}
	b.queueCheck(c)
	b.queue(it)
	b.account(c)
}

// Leave ends all that w watches.
func (b *Board) Leave(w *Watcher) {
	for i := range w.items {
		b.detach(&w.items[i])
	}
	*w = Watcher{Wake: w.Wake, woken: w.woken}
	// While a company does not answer, nothing drains its queues, and watchers that come and go would fill them with forgotten copies.
	forgotten := func(c *Copy) bool { return b.copies[c.Key] != c }
	for _, f := range b.feeds {
		if len(f.reads)+len(f.checks) > 4*len(f.copies) {
			f.reads, f.checks = slices.DeleteFunc(f.reads, forgotten), slices.DeleteFunc(f.checks, forgotten)
		}
	}
}

func (b *Board) detach(it *item) {
	c, f := it.c, b.feeds[it.c.Company]
	if it.queued {
		c.waiting--
		it.queued = false
	}
	if it.reading {
		it.w.reading--
		it.reading = false
	}
	last := len(c.items) - 1
	c.items[it.pos] = c.items[last]
	c.items[it.pos].pos = it.pos
	c.items[last] = nil
	c.items = c.items[:last]
	if f.watched--; f.unreachable {
		it.w.unreachable--
	}
	b.dropHistory(c)
	if last == 0 {
		c.source = confirmed // the namespace may have another pager when the next watcher comes
	}
	if last == 0 && (c.state == nil || c.state.Stored == nil) {
		b.forget(c)
		return
	}
	b.account(c)
}

// Rename has what w watches under old keys watched under new ones: a namespace was made anew. where says so of a name; an empty key
// changes nothing.
func (b *Board) Rename(w *Watcher, where func(name string) (message.CompanyID, string)) {
	for i := range w.items {
		it := &w.items[i]
		company, key := where(it.name)
		switch {
		case key == "":
		case key == it.c.Key && company != it.c.Company:
			b.transfer(it.c, company)
		case key != it.c.Key:
			b.detach(it)
			it.rev, it.sameRev, it.hash, it.hasState = 0, 0, "", it.gone // revs of the two say nothing of each other
			it.minRequest = 0                                            // it counts the questions about the old copy
			b.attach(it, company, key)
		}
	}
}

// transfer has the changes of a document be told by another feed, whose indexes say nothing of those of the first. Revs go on growing.
func (b *Board) transfer(c *Copy, company message.CompanyID) {
	from, to := b.feeds[c.Company], b.feed(company)
	last := len(from.copies) - 1
	from.copies[c.pos] = from.copies[last]
	from.copies[c.pos].pos = c.pos
	from.copies[last] = nil
	from.copies = from.copies[:last]
	is := func(x *Copy) bool { return x == c }
	from.reads, from.checks = slices.DeleteFunc(from.reads, is), slices.DeleteFunc(from.checks, is)
	c.Company, c.pos, to.copies = company, len(to.copies), append(to.copies, c)
	from.watched, to.watched = from.watched-len(c.items), to.watched+len(c.items)
	c.knownIndex, c.partialIndex, c.requiredIndex, c.buffered = 0, 0, to.cursor, nil
	c.stale, c.readQueued, c.checkQueued, c.reading = false, false, false, false
	b.queueCheck(c)
	for _, it := range c.items {
		if from.unreachable {
			it.w.unreachable--
		}
		if to.unreachable {
			it.w.unreachable++
		}
		b.release(it)
		b.queue(it)
	}
}

// Companies are those with documents that are watched.
func (b *Board) Companies() (all []message.CompanyID) {
	for id, f := range b.feeds {
		if f.watched > 0 {
			all = append(all, id)
		}
	}
	slices.Sort(all)
	return all
}

// Watched says how many documents of a company are watched, each as often as there are watchers.
func (b *Board) Watched(id message.CompanyID) int { return b.feed(id).watched }

// Row says who watches a document.
type Row struct {
	Company  message.CompanyID
	Key      string
	Name     string
	Watchers int
	Rev      uint64 // that is known; 0: none, or it is gone
	Fresh    bool
}

// Rows lists the documents that are watched.
func (b *Board) Rows() (all []Row) {
	for _, c := range b.copies {
		if len(c.items) == 0 {
			continue
		}
		r := Row{Company: c.Company, Key: c.Key, Name: c.items[0].name, Watchers: len(c.items), Fresh: b.fresh(c) && c.source == confirmed}
		if c.state != nil && !c.state.Gone {
			r.Rev = c.state.Rev
		}
		all = append(all, r)
	}
	return all
}

// forget drops a copy that nobody watches.
func (b *Board) forget(c *Copy) {
	f := b.feeds[c.Company]
	last := len(f.copies) - 1
	f.copies[c.pos] = f.copies[last]
	f.copies[c.pos].pos = c.pos
	f.copies[last] = nil
	f.copies = f.copies[:last]
	delete(b.copies, c.Key)
	c.state, c.history, c.buffered = nil, nil, nil
	b.account(c)
}

// account counts what a copy takes, puts it where it belongs, and makes room: WATCH6.
func (b *Board) account(c *Copy) {
	b.updateLRU(c)
	limit := b.Limit
	if limit == 0 {
		limit = DefaultLimit
	}
	for _, l := range [...]*list.List{b.unwatched, b.delivered, b.undelivered} {
		for b.bytes > limit && l.Len() > 0 {
			old := l.Front().Value.(*Copy)
			if old == c && l == b.undelivered { // it has just come, and somebody waits for it
				break
			}
			if len(old.items) == 0 {
				b.forget(old)
				continue
			}
			old.state, old.history = &State{Rev: old.state.Rev, Gone: old.state.Gone, Hash: old.state.Hash}, nil
			b.updateLRU(old)
		}
	}
}

func (b *Board) updateLRU(c *Copy) {
	size := 0
	if c.state != nil && c.state.Stored != nil {
		size = c.state.size()
	}
	for _, s := range c.history {
		size += s.size()
	}
	in := b.delivered
	switch {
	case len(c.items) == 0:
		in = b.unwatched
	case c.waiting > 0:
		in = b.undelivered
	}
	b.bytes += size - c.charged
	c.charged = size
	if c.element != nil && (size == 0 || c.lru != in) {
		c.lru.Remove(c.element)
		c.element = nil
	}
	switch {
	case c.element != nil:
		in.MoveToBack(c.element)
	case size > 0:
		c.lru, c.element = in, in.PushBack(c)
	}
}

// settle drops what is kept for watchers that are late, if none is.
func (b *Board) dropHistory(c *Copy) {
	if c.waiting > 0 {
		return
	}
	c.history = nil
	if c.state != nil {
		c.state.Memo = nil
	}
}

// Keep has a state remember what was made of it, for those who will be told of it, too.
func (b *Board) Keep(e *Event, memo any) {
	if e.Shared {
		e.State.Memo = memo
	}
}
