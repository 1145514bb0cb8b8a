package watch

import (
	"cmp"
	"container/list"
	"slices"

	"dmalloc/message"
)

// This file has the Board's data structures, adds and removes subscriptions, and limits the memory of the copies.
//
// Many watchers may watch the same document, but the Board fetches and stores it only once. An item connects one watcher to that
// shared copy, and remembers what the watcher has been told:
//
//	item  one for each watcher and document  the state that the watcher has
//	Copy  one for each document              the newest state that the Board knows, and how current it is
//	feed  one for each company               how far its changes have been received, and the requests to send to it
//
// Events and requests are not produced here. After a change, the code in this file only calls these methods:
//
//	b.queue(it)      makes Next compare the item with its copy, which may produce an event or request a read (events.go)
//	b.queueCheck(c)  schedules a check of the copy, if it needs one (input.go)
//	b.account(c)     recomputes the copy's memory, and evicts copies if the total is too high (below)

const (
	// DefaultLimit is the default memory limit for a Board's copies, in bytes.
	DefaultLimit = 64 << 20
	// Window limits the documents per watcher that are being read, or were read but not yet delivered. For small documents the
	// limit is as many as fit in WindowBytes, up to MaxWindow.
	Window      = 16
	MaxWindow   = 1024
	WindowBytes = 4 << 20

	maxHistory         = 8         // earlier states kept per document for watchers that lag slightly
	maxHistoryBytes    = 256 << 10 // limit on their size, unless there is only one
	maxBufferedChanges = 64        // changes buffered while a document is being read
)

// Board holds the cached copies of watched documents, and their watchers.
type Board struct {
	Limit int // memory limit for copies, in bytes; 0 means DefaultLimit

	feeds  map[message.CompanyID]*feed
	copies map[string]*Copy // by key

	// Each copy that uses memory is in one of three LRU lists, oldest first. account evicts from the lists in this order.
	unwatched   *list.List // copies without watchers
	delivered   *list.List // copies whose watchers are all up to date
	undelivered *list.List // copies that a watcher has yet to examine (Copy.waiting > 0)
	bytes       int        // the memory that all copies use

	woken       []*Watcher // the watchers that may have new events; Woken returns them
	hasRequests bool       // a read or check was queued since the last call of HasRequests
}

// feed is the state of one company's change feed.
type feed struct {
	cursor      uint64  // the log index up to which changes have been received; 0 if the feed is not running
	copies      []*Copy // the copies of the company's documents, in no order
	watched     int     // the number of items of these copies
	reads       []*Copy // copies to read
	checks      []*Copy // copies to revalidate
	unreachable bool    // the company's owners cannot be reached
	since       int64   // since when, in milliseconds on the caller's clock

	// The revs that changes of leader have lost. Renewed (input.go) sets these fields, and feed.loss looks a rev up in them.
	renewed map[string]lostRange // for the last change of leader: the exact range of each document, by key
	gaps    []lostRange          // for earlier changes, only ranges that apply to all of the company's documents
}

// lostRange is a range of lost revs, which excludes both of its bounds. The zero value means that nothing was lost.
type lostRange struct {
	before uint64 // the last rev that reached the log
	after  uint64 // the rev with which the new leader continued
}

func (r lostRange) contains(rev uint64) bool { return r.before < rev && rev < r.after }

// Copy is the locally cached state of a document. The feed and the replies of the cluster update it (input.go).
type Copy struct {
	Company message.CompanyID
	Key     string

	// The content.
	state   *State   // nil if nothing is known; only a rev, without Stored, if the content was evicted or never read
	history []*State // earlier states, oldest first, so that a watcher that lags can get only the changes

	// How current state is, in indexes of the company's log. A copy is fresh if knownIndex has reached requiredIndex, and it is
	// not stale. Otherwise it needs a check or, if it is stale, a read.
	knownIndex    uint64 // state includes all entries up to this one; replies and applied changes raise it
	requiredIndex uint64 // the start of the feed raises it, and so does a change that could not be applied to state
	partialIndex  uint64 // the entry of the last change applied from the feed, which may have further changes of the document
	stale         bool   // the document is known to have changed since state

	// The requests in progress.
	readQueued  bool              // the copy is in feed.reads
	checkQueued bool              // the copy is in feed.checks
	reading     bool              // a read is in flight
	buffered    []message.FeedRow // the changes that arrived during that read, which are applied after its reply

	// Reads and checks are numbered in one sequence. To wait for a reply that is newer than the present moment, a caller notes
	// requests+1, and waits until answered has reached that number.
	requests     uint64 // the last request that was sent
	answered     uint64 // the last request that was answered
	minRequest   uint64 // the highest number that an item or the pager waits for; checks are sent until it is answered
	pagerRequest uint64 // the number that was noted when a custom pager supplied the document (WATCH7)

	// source says whether the watchers have to wait for a custom pager (source.go). Its zero value, confirmed, means that they
	// do not, either because the pager has supplied the document or because there is no pager.
	source source
	// acked is the rev of the caller's own last edit (see Acked). Its loss is reported even if the feed never showed that rev.
	acked uint64

	// The copy's place in the Board.
	items   []*item       // its subscriptions
	waiting int           // how many of them are in their watcher's queue, and so may still need state or history
	pos     int           // its index in feed.copies
	lru     *list.List    // the LRU list that holds element
	element *list.Element // nil if the copy uses no memory
	charged int           // its share of Board.bytes
}

// item is one watcher's subscription to one document.
type item struct {
	w    *Watcher
	c    *Copy
	name string // the watcher's name for the document
	pos  int    // index in Copy.items

	// What the watcher has. Join sets these fields from the watcher's own claim, and each event updates them.
	hasState bool   // it has some state of the document: either content, or the knowledge that there is none
	gone     bool   // that state is that the document does not exist
	rev      uint64 // the rev of that state; 0 if it is unknown
	sameRev  uint64 // a later rev with the same content, or 0
	hash     string // the hash of that content, or ""
	fresh    bool   // the watcher has been told at least once that its state is current

	// What the watcher waits for.
	sync       bool   // it wants no event before a fresh one
	minRequest uint64 // no state is fresh for it until Copy.answered has reached this number; 0 for no constraint

	pendingLoss  lostRange // a loss that Next has yet to report to the watcher; zero if none
	reportedLoss uint64    // the upper bound of the last loss that was reported

	queued   bool // the item is in Watcher.queue
	reading  bool // the item has a place in its watcher's read window
	uncached bool // the watcher was told that the document is not cached, and that the pager is unavailable
}

// Watcher is a subscriber to a set of documents.
type Watcher struct {
	Wake any // the Board only stores it; the caller keeps here what it needs to wake the watcher

	items           []item
	queue           []*item // items that may have an event
	head            int     // index of the first unprocessed item in queue
	parked          []*item // items that wait for a place in the read window
	reading         int     // number of items that have a place in the read window
	size            int     // about the largest size of the recently read documents, which determines the size of the read window
	unreachable     int     // number of items whose owners cannot be reached
	toldUnreachable bool    // the last Reachability event reported unreachable owners
	woken           bool    // it is running, or is in Board.woken
}

// Seen names a document to watch, and the state that the watcher already has.
type Seen struct {
	Company message.CompanyID
	Key     string
	Name    string // the watcher's name for it
	Rev     uint64 // 0 if the watcher has no copy or does not know its rev
	Hash    string // "" if the watcher has no copy
	Sync    bool   // deliver no state that may be stale
}

// feed returns the feed of a company, and creates it if necessary. It also initializes a zero Board.
func (b *Board) feed(id message.CompanyID) *feed {
	if b.feeds == nil {
		b.feeds = map[message.CompanyID]*feed{}
		b.copies = map[string]*Copy{}
		b.unwatched = list.New()
		b.delivered = list.New()
		b.undelivered = list.New()
	}
	f := b.feeds[id]
	if f == nil {
		f = &feed{}
		b.feeds[id] = f
	}
	return f
}

// Join subscribes w to a list of distinct documents. It must be called only once per watcher.
func (b *Board) Join(w *Watcher, seen []Seen) {
	w.items = make([]item, len(seen))
	for i, s := range seen {
		w.items[i] = item{
			w:        w,
			name:     s.Name,
			rev:      s.Rev,
			hash:     s.Hash,
			hasState: s.Rev != 0 || s.Hash != "",
			sync:     s.Sync,
		}
		b.attach(&w.items[i], s.Company, s.Key)
	}
}

// attach subscribes an item to the copy of a document, and creates the copy if necessary.
func (b *Board) attach(it *item, company message.CompanyID, key string) {
	f := b.feed(company)
	c := b.copies[key]
	if c != nil && c.Company != company { // the document has moved, and the caller's company is only a hint
		if len(c.items) == 0 { // follow the hint only if no other watcher uses the copy
			b.transfer(c, company)
		}
		f = b.feeds[c.Company]
	}
	if c == nil {
		// The new copy is fresh once it is known to include everything up to the feed's current position.
		c = &Copy{Company: company, Key: key, pos: len(f.copies), requiredIndex: f.cursor}
		b.copies[key] = c
		f.copies = append(f.copies, c)
	}

	b.dropIfDamaged(c)
	if c.state == nil && it.rev != 0 {
		c.state = &State{Rev: it.rev} // if a check confirms the watcher's rev, the document need not be read
	}
	// The rev that the watcher brings may be among those that a change of leader lost, before the watcher connected here.
	if lost := f.loss(key, it.rev); lost.after != 0 {
		it.pendingLoss = lost
	}

	it.c = c
	it.pos = len(c.items)
	c.items = append(c.items, it)
	f.watched++
	if f.unreachable {
		it.w.unreachable++
	}

	// The item must wait for a new request if the watcher asks for that (sync), or may have a newer state than the copy. A rev can
	// be compared with a log index here, because it is never lower than the index of the entry that created it. So the copy
	// includes every rev up to knownIndex. It may include a higher one too, and then the request is merely unnecessary.
	if it.sync || it.rev > c.knownIndex {
		it.minRequest = c.requests + 1
		c.minRequest = it.minRequest
	}
	b.queueCheck(c)
	b.queue(it)
	b.account(c)
}

// Leave ends all of w's subscriptions.
func (b *Board) Leave(w *Watcher) {
	for i := range w.items {
		b.detach(&w.items[i])
	}
	*w = Watcher{Wake: w.Wake, woken: w.woken} // it may still be in b.woken

	// While a company does not answer, nothing drains its queues, and watchers that come and go would fill them with forgotten
	// copies. A copy is in each queue at most once, so queues that are this long consist mostly of forgotten ones.
	forgotten := func(c *Copy) bool { return b.copies[c.Key] != c }
	for _, f := range b.feeds {
		if len(f.reads)+len(f.checks) > 4*len(f.copies) {
			f.reads = slices.DeleteFunc(f.reads, forgotten)
			f.checks = slices.DeleteFunc(f.checks, forgotten)
		}
	}
}

// detach reverses attach. It forgets a copy that has neither watchers nor content.
func (b *Board) detach(it *item) {
	c := it.c
	f := b.feeds[it.c.Company]
	if it.queued {
		c.waiting--
		it.queued = false
	}
	if it.reading {
		it.w.reading--
		it.reading = false
	}

	// Remove the item from its copy, by moving the last item into its place.
	last := len(c.items) - 1
	c.items[it.pos] = c.items[last]
	c.items[it.pos].pos = it.pos
	c.items[last] = nil
	c.items = c.items[:last]
	f.watched--
	if f.unreachable {
		it.w.unreachable--
	}

	b.dropHistory(c)
	unwatched := last == 0
	if unwatched {
		c.source = confirmed // stop waiting for the pager, because the namespace may have another when the next watcher comes
	}
	if unwatched && (c.state == nil || c.state.Stored == nil) { // Stored is the content
		b.forget(c)
		return
	}
	b.account(c)
}

// Rename moves w's subscriptions to new keys after a namespace was re-created. where returns the new location for a name, or an
// empty key if it is unchanged.
func (b *Board) Rename(w *Watcher, where func(name string) (message.CompanyID, string)) {
	for i := range w.items {
		it := &w.items[i]
		company, key := where(it.name)
		switch {
		case key == "":
		case key == it.c.Key && company != it.c.Company: // the same document in another company
			b.transfer(it.c, company)
		case key != it.c.Key: // another document
			b.detach(it)
			// The revs of the two documents are unrelated, so the content that the watcher has no longer counts as a state. But
			// a watcher that was told "does not exist" keeps that state, and is not told so again.
			it.rev = 0
			it.sameRev = 0
			it.hash = ""
			it.hasState = it.gone
			it.minRequest = 0 // it counts requests for the old copy
			b.attach(it, company, key)
		}
	}
}

// remove takes c out of f.copies, and puts the last copy in its place.
func (f *feed) remove(c *Copy) {
	last := len(f.copies) - 1
	f.copies[c.pos] = f.copies[last]
	f.copies[c.pos].pos = c.pos
	f.copies[last] = nil
	f.copies = f.copies[:last]
}

// transfer moves a copy to another company's feed. The log indexes of the two companies are unrelated, but revs keep increasing.
func (b *Board) transfer(c *Copy, company message.CompanyID) {
	from := b.feeds[c.Company]
	to := b.feed(company)

	from.remove(c)
	is := func(x *Copy) bool { return x == c }
	from.reads = slices.DeleteFunc(from.reads, is)
	from.checks = slices.DeleteFunc(from.checks, is)
	from.watched -= len(c.items)

	c.Company = company
	c.pos = len(to.copies)
	to.copies = append(to.copies, c)
	to.watched += len(c.items)

	// Reset the log indexes and the requests in progress, which belong to the old company. The state stays, and is checked.
	c.knownIndex = 0
	c.partialIndex = 0
	c.requiredIndex = to.cursor
	c.buffered = nil
	c.stale = false
	c.readQueued = false
	c.checkQueued = false
	c.reading = false

	b.queueCheck(c)
	for _, it := range c.items {
		if from.unreachable {
			it.w.unreachable--
		}
		if to.unreachable {
			it.w.unreachable++
		}
		b.release(it) // its read in the old company no longer takes a place in the read window
		b.queue(it)
	}
}

// Companies returns the companies that have watched documents.
func (b *Board) Companies() (all []message.CompanyID) {
	for id, f := range b.feeds {
		if f.watched > 0 {
			all = append(all, id)
		}
	}
	slices.Sort(all)
	return all
}

// Watched returns the number of subscriptions to a company's documents.
func (b *Board) Watched(id message.CompanyID) int { return b.feed(id).watched }

// Row describes a watched document.
type Row struct {
	Company  message.CompanyID
	Key      string
	Name     string
	Watchers int
	Rev      uint64 // 0 if it is unknown or the document does not exist
	Fresh    bool
}

// Rows lists the documents that are watched.
func (b *Board) Rows() (all []Row) {
	for _, c := range b.copies {
		if len(c.items) == 0 {
			continue
		}
		r := Row{
			Company:  c.Company,
			Key:      c.Key,
			Name:     c.items[0].name,
			Watchers: len(c.items),
			Fresh:    b.fresh(c) && c.source == confirmed, // up to date, and not waiting for a custom pager
		}
		if c.state != nil && !c.state.Gone {
			r.Rev = c.state.Rev
		}
		all = append(all, r)
	}
	return all
}

// forget drops a copy that nobody watches.
func (b *Board) forget(c *Copy) {
	b.feeds[c.Company].remove(c)
	delete(b.copies, c.Key)
	c.state = nil
	c.history = nil
	c.buffered = nil
	b.account(c) // takes it out of its LRU list, because its size is now 0
}

// account updates the memory usage of c, and evicts copies while the total exceeds the limit (WATCH6).
func (b *Board) account(c *Copy) {
	b.updateLRU(c)
	limit := cmp.Or(b.Limit, DefaultLimit)
	for _, l := range [...]*list.List{b.unwatched, b.delivered, b.undelivered} {
		for b.bytes > limit && l.Len() > 0 {
			old := l.Front().Value.(*Copy)
			if old == c && l == b.undelivered { // it has just arrived, and a watcher is waiting for it
				break
			}
			if len(old.items) == 0 {
				b.forget(old)
				continue
			}
			b.dropContent(old)
		}
	}
}

// dropContent makes a copy give up its content. Its rev and hash still show whether a watcher is up to date.
func (b *Board) dropContent(c *Copy) {
	c.state = &State{Rev: c.state.Rev, Gone: c.state.Gone, Hash: c.state.Hash}
	c.history = nil
	b.updateLRU(c)
}

// dropIfDamaged drops the content of a copy if it is damaged, so that the document is read again when it is needed (WATCH8).
func (b *Board) dropIfDamaged(c *Copy) {
	if c.state.damaged() {
		b.dropContent(c)
	}
}

// updateLRU recomputes the memory of c, and makes it the newest element of the list in which it belongs.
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
		c.lru = in
		c.element = in.PushBack(c)
	}
}

// dropHistory frees the earlier states of c and its memo (see SetMemo), unless a watcher may still need them.
func (b *Board) dropHistory(c *Copy) {
	if c.waiting > 0 {
		return
	}
	c.history = nil
	if c.state != nil {
		c.state.Memo = nil
	}
}

// SetMemo caches memo, a value derived from the event's state, for the other watchers that will get the same state.
func (b *Board) SetMemo(e *Event, memo any) {
	if e.Shared {
		e.State.Memo = memo
	}
}
