package documents

import (
	"cmp"
	"maps"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/integrity"
	"dmalloc/internal/server/company/owner"
	"dmalloc/message"
)

const (
	maxPolls        = 1024                   // waiting long polls per node; further ones get Busy
	maxPollWait     = 10 * time.Second       // longest wait of one poll
	feedIdleTimeout = 15 * time.Second       // after the last poll, a feed is closed
	maxFeedBytes    = 8 << 20                // per company, times its weight; the oldest changes are evicted
	maxFeedEdit     = 64 << 10               // a longer edit is omitted, and watchers read the value instead
	feedRowOverhead = 64                     // bytes of memory per change, besides its encoding
	confirmTimeout  = 700 * time.Millisecond // for a majority to confirm that a poll has missed no change
)

// feedTable holds the change feed of each company that is being watched.
//
//	Applied ──▶ feed: a bounded buffer of changes in log order ──▶ waiting long polls
//
// An unwatched company has no feed, and its entries cost one atomic load.
type feedTable struct {
	limits    feedLimits
	onDamage  func()                                      // called when a feed has discarded damaged rows
	slots     chan struct{}                               // a semaphore for the waiting long polls
	byCompany atomic.Pointer[map[message.CompanyID]*feed] // copy-on-write; nil if there are no feeds

	mu sync.Mutex // serializes updates of byCompany
}

// feedLimits overrides the size limits of a feed, and of one edit or value in it. A zero field means the default.
type feedLimits struct{ bytes, valueBytes int }

// feed buffers the recent key changes of one company, for watchers that poll it. A watcher sends its cursor, which is the index
// of the last entry that it has seen, and gets the changes after that. The buffer covers the indexes (begin, last]:
//
//	cursor < begin          lost: the feed cannot tell what has changed, and the watcher reads its keys again
//	begin <= cursor < last  the watcher gets the rows after its cursor
//	last <= cursor          the watcher waits for the next change
//
// There are two kinds of feed. A feed in the feedTable is filled from the log, by recordEntry. The cache of live documents has a
// feed of its own, which recordLive fills, and in which versions take the place of log indexes.
type feed struct {
	// The feed takes only entries of this generation. A restore or recovery replaces the company's state without a log
	// entry, so a feed that continued into the next generation would hide those changes.
	generation uint64
	// These are the feedTable's.
	limits   feedLimits
	onDamage func()

	mu         sync.Mutex    // guards what follows
	begin      uint64        // all changes after this index are in rows; it rises when rows are evicted
	last       uint64        // index of the last applied entry
	rows       []feedChange  // in the order of their indexes; the changes of one entry share an index
	bytes      int           // the sum of their sizes
	weight     int           // of the company, at the last entry; 0 counts as 1
	lastPolled time.Time     // set by subscribe, and read by closeIdle
	changed    chan struct{} // closed by the next change; nil while nobody waits
	closed     bool          // the feed was replaced or removed

	// A KeyFeed is a poll that wants the new values of the keys too. valuesWanted says, by table, when the last such poll arrived.
	valuesWanted map[string]time.Time

	// renewals is used only in a feed of live documents. It has encoded rows with the version that each document had when this
	// leader took over. They let a watcher of the previous leader find out which of its documents are still current.
	renewals    []byte
	renewalsSum uint32
}

// feedChange is one change, encoded for the wire.
type feedChange struct {
	index uint64
	table string // the table ID at the start of the key
	row   []byte // without the key's new value
	full  []byte // for a KeyFeed (a poll that wants values): the row with the value; nil if row will do
	sum   uint32 // of row and full
}

func (x *feedChange) checksum() uint32 { return integrity.Extend(integrity.Sum(x.row), x.full) }

func (x *feedChange) size() int { return len(x.row) + len(x.full) + feedRowOverhead }

func newFeedTable(limits feedLimits) *feedTable {
	return &feedTable{limits: limits, slots: make(chan struct{}, maxPolls)}
}

// newFeed returns an empty feed, which is not in the table yet.
func (s *feedTable) newFeed(generation uint64) *feed {
	return &feed{generation: generation, limits: s.limits, onDamage: s.onDamage}
}

func (s *feedTable) get(id message.CompanyID) *feed {
	if all := s.byCompany.Load(); all != nil {
		return (*all)[id]
	}
	return nil
}

// replace closes a company's feed and installs f, which may be nil. The caller holds s.mu.
func (s *feedTable) replace(id message.CompanyID, f *feed) {
	next := map[message.CompanyID]*feed{}
	if all := s.byCompany.Load(); all != nil {
		next = maps.Clone(*all)
	}

	old := next[id]
	if f == nil {
		delete(next, id)
	} else {
		next[id] = f
	}
	s.byCompany.Store(&next)
	if len(next) == 0 {
		s.byCompany.Store(nil)
	}

	if old != nil {
		old.mu.Lock()
		defer old.mu.Unlock()
		old.closed = true
		old.notify()
	}
}

// subscribe returns the feed of r's company, starting one if necessary, and resets its idle timer.
func (s *feedTable) subscribe(r *owner.Replica) *feed {
	f := s.get(r.ID)
	if f == nil || f.generation != r.Generation {
		s.mu.Lock()
		defer s.mu.Unlock()
		f = s.get(r.ID) // another poll may have started it meanwhile
		if f == nil || f.generation != r.Generation {
			f = s.newFeed(r.Generation)
			f.mu.Lock() // keeps recordEntry and other polls out until begin is set
			defer f.mu.Unlock()
			s.replace(r.ID, f)

			f.begin = r.Status().Applied // read after publishing f, so that no later entry is missed
			// A restored company may have no entry yet, and must still report earlier cursors as lost.
			f.begin = max(f.begin, owner.FirstIndex(r.Generation))
			f.last = f.begin
			f.lastPolled = time.Now()
			return f
		}
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	f.lastPolled = time.Now()
	return f
}

// reset closes a company's feed, because its state was replaced and the changes in between are unknown.
func (s *feedTable) reset(id message.CompanyID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.get(id) != nil {
		s.replace(id, nil)
	}
}

// closeIdle closes the feeds that have not been polled for feedIdleTimeout.
func (s *feedTable) closeIdle() {
	all := s.byCompany.Load()
	if all == nil {
		return
	}
	for id, f := range *all {
		f.mu.Lock()
		idle := time.Since(f.lastPolled) > feedIdleTimeout
		f.forgetIdleTables()
		f.mu.Unlock()
		if idle {
			s.reset(id)
		}
	}
}

// applied records an entry's key changes if the company has a feed.
func (s *feedTable) applied(id message.CompanyID, a *company.Applied) {
	if f := s.get(id); f != nil && f.generation == message.GenerationOf(a.Index) {
		f.recordEntry(a)
	}
}

// recordEntry appends the key changes of an applied log entry, and wakes the waiting polls.
func (f *feed) recordEntry(a *company.Applied) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if a.Index <= f.last {
		return // applied before the feed started
	}
	f.last = a.Index
	f.weight = a.Weight
	if a.MoreKeys {
		// The entry changed more keys than it lists. Discard the buffer, so that earlier cursors are reported as lost.
		f.begin = a.Index
		f.rows = nil
		f.bytes = 0
		f.notify()
		return
	}

	// Each row has the key's new version and the one before. For an edited document, it also has the edit, which saves the
	// watcher a read.
	for _, k := range a.Keys {
		r := message.FeedRow{Key: []byte(k.Key), Index: a.Index, Version: k.Version, Before: k.Before, Cause: k.Cause}
		if len(k.Edit) <= cmp.Or(f.limits.valueBytes, maxFeedEdit) {
			r.Edit = k.Edit
		}
		f.push(&r, f.rowWithValue(r, &k))
	}
	if len(a.Keys) > 0 {
		f.notify()
	}
}

// push appends a change, and evicts the oldest ones beyond maxFeedBytes. full is the row for a KeyFeed, or nil.
// The caller holds f.mu.
func (f *feed) push(r *message.FeedRow, full []byte) {
	x := feedChange{
		index: r.Index,
		table: string(r.Key[:min(len(r.Key), message.TableID)]),
		row:   message.AppendFeedRow(nil, r),
		full:  full,
	}
	x.sum = x.checksum()
	f.rows = append(f.rows, x)
	f.bytes += x.size()

	for f.bytes > max(f.weight, 1)*cmp.Or(f.limits.bytes, maxFeedBytes) {
		f.evict(1)
	}
}

// evict removes the oldest n changes. The cursors before them are then lost. The caller holds f.mu.
func (f *feed) evict(n int) {
	f.begin = f.rows[n-1].index
	f.renewals = nil // a watcher could use them only together with all later changes
	for i := range n {
		f.bytes -= f.rows[i].size()
	}
	clear(f.rows[:n])
	f.rows = f.rows[n:]
}

// recordLive records a change of a live document. Its index is a version: see section 20 of package message.
func (f *feed) recordLive(r *message.FeedRow) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.last = max(f.last, r.Index)
	if len(r.Edit) > cmp.Or(f.limits.valueBytes, maxFeedEdit) {
		r.Edit = nil
	}
	f.push(r, nil)
	f.notify()
}

// restart empties a feed of live documents when the cache opens. The feed then begins at clock, the latest version issued.
// renewed holds the renewals: rows with the version that each document had when this leader took over. They are all that is
// known of earlier changes.
func (f *feed) restart(clock uint64, renewed []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.begin = clock
	f.last = clock
	f.rows = nil
	f.bytes = 0
	f.renewals = renewed
	f.renewalsSum = integrity.Sum(renewed)
	f.notify()
}

// renewalsFor returns the renewals and the next cursor for a watcher whose cursor predates the feed. ok is false if the
// feed no longer has everything since the renewals.
func (f *feed) renewalsFor(cursor uint64) (rows []byte, next uint64, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	ok = len(f.renewals) > 0 && cursor < f.begin
	if ok && integrity.Sum(f.renewals) != f.renewalsSum { // DOCUMENTS6
		f.renewals = nil
		f.onDamage()
		return nil, f.begin, false
	}
	return f.renewals, f.begin, ok
}

// dropRenewals discards the renewals after renewalRetention.
func (f *feed) dropRenewals() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.renewals = nil
}

// notify wakes the waiting polls. The caller holds f.mu.
func (f *feed) notify() {
	if f.changed != nil {
		close(f.changed)
		f.changed = nil
	}
}

// since returns the changes of the given tables (all, if there are none) after cursor that fit into one reply, and the next
// cursor. lost means that the feed cannot tell what has changed. If there are no changes, more is a channel that the next change
// closes.
func (f *feed) since(cursor uint64, tables []string) (rows []byte, next uint64, lost bool, more <-chan struct{}) {
	return f.collect(cursor, tables, false)
}

// collect implements since. If values is true, it returns the rows of a KeyFeed, which include small values.
func (f *feed) collect(
	cursor uint64, tables []string, values bool,
) (rows []byte, next uint64, lost bool, more <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed || cursor < f.begin {
		return nil, f.last, true, nil
	}

	// A reply never splits the changes of one entry. So the loop remembers the last boundary between entries, to which it falls
	// back if the reply becomes too long: complete is the length of rows there, and next is the cursor for it.
	next = max(cursor, f.last) // the cursor may come from another owner, which is ahead of this one
	from := sort.Search(len(f.rows), func(i int) bool { return f.rows[i].index > cursor })
	complete := 0
	for i := from; i < len(f.rows); i++ {
		x := &f.rows[i]
		startsEntry := i > from && f.rows[i-1].index != x.index
		if startsEntry {
			complete = len(rows)
			next = f.rows[i-1].index
		}
		if len(tables) > 0 && !slices.Contains(tables, x.table) {
			continue
		}

		if x.checksum() != x.sum { // DOCUMENTS6
			f.evict(i + 1)
			f.onDamage()
			return nil, f.last, true, nil
		}

		row := x.row
		if values && x.full != nil {
			row = x.full
		}
		if len(rows)+len(row) > message.MaxData {
			if complete == 0 {
				return nil, f.last, true, nil // one entry's changes exceed a reply
			}
			return rows[:complete], next, false, nil
		}
		rows = append(rows, row...)
	}

	// Everything has fit, so the watcher is up to date.
	next = max(cursor, f.last)
	if len(rows) == 0 {
		if f.changed == nil {
			f.changed = make(chan struct{})
		}
		more = f.changed
	}
	return rows, next, false, more
}
