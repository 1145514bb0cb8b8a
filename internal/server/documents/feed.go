package documents

import (
	"maps"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/server/owner"
	"dmalloc/message"
)

const (
	maxPolls        = 1024             // open questions; beyond them Busy
	maxPollWait     = 10 * time.Second // that a question stays open
	feedIdleTimeout = 15 * time.Second // after the last question, until this node notes no more changes of a company
	maxFeedBytes    = 8 << 20          // of changes that are kept of a company; the oldest go first
	maxFeedEdit     = 64 << 10         // bytes of an edit that is kept; who wants to know of a longer one reads the value
	feedRowOverhead = 64               // what a change takes beside its bytes
	confirmTimeout  = 700 * time.Millisecond
)

// feedTable answers FEED: it keeps the newest changes of keys for those who watch them.
//
//	Applied ──▶ feed: a ring of changes, by entry ──▶ the questions that wait
//
// Of a company that nobody asks about it keeps nothing, and an entry costs a look at a pointer.
type feedTable struct {
	slots     chan struct{}
	byCompany atomic.Pointer[map[message.CompanyID]*feed] // never changed, but replaced; nil: there are none

	mu sync.Mutex // one at a time replaces open
}

// feed is what is kept of a company. A cursor is the index of an entry: all up to that one was told.
type feed struct {
	// generation is the only one whose entries the feed takes. A restore or recovery replaces the company's state without a log
	// entry, so a feed that continued into the next generation would hide those changes.
	generation uint64

	mu         sync.Mutex // guards what follows
	begin      uint64     // changes behind this entry are all here
	last       uint64     // entry that was applied last
	rows       []feedChange
	bytes      int
	lastPolled time.Time
	changed    chan struct{} // closed by the next change; nil while nobody waits
	closed     bool          // another one has taken its place, or none

	renewals []byte // of live documents: which versions they had when this leader began
}

// feedChange is a change as it is told.
type feedChange struct {
	index uint64
	table string // the id with which the key begins
	row   []byte
}

func newFeedTable() *feedTable { return &feedTable{slots: make(chan struct{}, maxPolls)} }

func (s *feedTable) get(id message.CompanyID) *feed {
	if all := s.byCompany.Load(); all != nil {
		return (*all)[id]
	}
	return nil
}

// replace puts a feed in the place of a company's, or none. s.mu is held.
func (s *feedTable) replace(id message.CompanyID, f *feed) {
	next := map[message.CompanyID]*feed{}
	if all := s.byCompany.Load(); all != nil {
		next = maps.Clone(*all)
	}
	old := next[id]
	if next[id] = f; f == nil {
		delete(next, id)
	}
	if s.byCompany.Store(&next); len(next) == 0 {
		s.byCompany.Store(nil)
	}
	if old != nil {
		old.mu.Lock()
		defer old.mu.Unlock()
		old.closed = true
		old.notify()
	}
}

// subscribe finds the feed of a company, or begins one.
func (s *feedTable) subscribe(r *owner.Replica) *feed {
	f := s.get(r.ID)
	if f == nil || f.generation != r.Generation {
		s.mu.Lock()
		defer s.mu.Unlock()
		if f = s.get(r.ID); f == nil || f.generation != r.Generation {
			f = &feed{generation: r.Generation}
			f.mu.Lock() // until it is known where it begins
			defer f.mu.Unlock()
			s.replace(r.ID, f)
			r.View(func(m owner.Machine) { f.begin = m.Index() }) // what is applied from now on comes here: it was looked at later
			// A company that has begun anew has no entry yet, and nobody knows what lies between its state and a cursor of before.
			f.begin = max(f.begin, owner.FirstIndex(r.Generation))
			f.last, f.lastPolled = f.begin, time.Now()
			return f
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lastPolled = time.Now()
	return f
}

// reset ends a company's feed: its state is another one, and nobody knows what lies between them.
func (s *feedTable) reset(id message.CompanyID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.get(id) != nil {
		s.replace(id, nil)
	}
}

// closeIdle ends the feeds that nobody has asked for long. watch calls it.
func (s *feedTable) closeIdle() {
	all := s.byCompany.Load()
	if all == nil {
		return
	}
	for id, f := range *all {
		f.mu.Lock()
		idle := time.Since(f.lastPolled) > feedIdleTimeout
		f.mu.Unlock()
		if idle {
			s.reset(id)
		}
	}
}

// applied notes what an entry has changed.
func (s *feedTable) applied(id message.CompanyID, a *company.Applied) {
	if f := s.get(id); f != nil && f.generation == message.GenerationOf(a.Index) {
		f.recordEntry(a)
	}
}

func (f *feed) recordEntry(a *company.Applied) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if a.Index <= f.last {
		return // it was there when the feed began
	}
	f.last = a.Index
	for _, k := range a.Keys {
		r := message.FeedRow{Key: []byte(k.Key), Index: a.Index, Version: k.Version, Before: k.Before}
		if len(k.Edit) <= maxFeedEdit {
			r.Edit = k.Edit
		}
		f.push(&r)
	}
	if len(a.Keys) > 0 {
		f.notify()
	}
}

// push puts a change behind the others, and drops the oldest if there are too many. f.mu is held.
func (f *feed) push(r *message.FeedRow) {
	x := feedChange{r.Index, string(r.Key[:min(len(r.Key), message.TableID)]), message.AppendFeedRow(nil, r)}
	f.rows = append(f.rows, x)
	f.bytes += len(x.row) + feedRowOverhead
	for f.bytes > maxFeedBytes {
		f.begin, f.renewals = f.rows[0].index, nil
		f.bytes -= len(f.rows[0].row) + feedRowOverhead
		f.rows[0] = feedChange{}
		f.rows = f.rows[1:]
	}
}

// recordLive notes a change of a document that is live. Its index is a version: section 20 of package message.
func (f *feed) recordLive(r *message.FeedRow) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.last = max(f.last, r.Index)
	if len(r.Edit) > maxFeedEdit {
		r.Edit = nil
	}
	f.push(r)
	f.notify()
}

// restart begins a feed of live documents: nobody knows what was before, but for the versions that they had.
func (f *feed) restart(clock uint64, renewed []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.begin, f.last, f.rows, f.bytes, f.renewals = clock, clock, nil, 0, renewed
	f.notify()
}

// renewalsFor is what somebody with an old cursor is told of live documents, and the next cursor, if everything since then is still here.
func (f *feed) renewalsFor(cursor uint64) (rows []byte, next uint64, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.renewals, f.begin, len(f.renewals) > 0 && cursor < f.begin
}

// dropRenewals has nobody be told the first rows any more.
func (f *feed) dropRenewals() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.renewals = nil
}

// notify wakes those who wait. f.mu is held.
func (f *feed) notify() {
	if f.changed != nil {
		close(f.changed)
		f.changed = nil
	}
}

// since lists what has come behind a cursor, as much as fits into an answer, and gives the cursor behind that. lost says that
// nobody knows. If there is nothing, more is closed by the next change.
func (f *feed) since(cursor uint64, tables []string) (rows []byte, next uint64, lost bool, more <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed || cursor < f.begin {
		return nil, f.last, true, nil
	}
	next = max(cursor, f.last) // another owner may be ahead
	from := sort.Search(len(f.rows), func(i int) bool { return f.rows[i].index > cursor })
	for i, end := from, 0; i < len(f.rows); i++ {
		x := &f.rows[i]
		if i > from && f.rows[i-1].index != x.index {
			end, next = len(rows), f.rows[i-1].index // all of an entry, or nothing
		}
		if len(tables) > 0 && !slices.Contains(tables, x.table) {
			continue
		}
		if len(rows)+len(x.row) > message.MaxData {
			if end == 0 {
				return nil, f.last, true, nil // the changes of one entry
			}
			return rows[:end], next, false, nil
		}
		rows = append(rows, x.row...)
	}
	next = max(cursor, f.last)
	if len(rows) == 0 {
		if f.changed == nil {
			f.changed = make(chan struct{})
		}
		more = f.changed
	}
	return rows, next, false, more
}
