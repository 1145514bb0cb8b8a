package documents

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/server/owner"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

const (
	feedSlots   = 1024             // open questions; beyond them Busy
	feedMost    = 10 * time.Second // that a question stays open
	feedRests   = 15 * time.Second // after the last question, until this node notes no more changes of a company
	feedBytes   = 8 << 20          // of changes that are kept of a company; the oldest go first
	feedEdit    = 64 << 10         // bytes of an edit that is kept; who wants to know of a longer one reads the value
	feedRow     = 64               // what a change takes beside its bytes
	feedConfirm = 700 * time.Millisecond
)

// feeds answers FEED: it keeps the newest changes of keys for those who watch them.
//
//	Applied ──▶ feed: a ring of changes, by entry ──▶ the questions that wait
//
// Of a company that nobody asks about it keeps nothing, and an entry costs a look at a pointer.
type feeds struct {
	slots chan struct{}
	open  atomic.Pointer[map[message.CompanyID]*feed] // never changed, but replaced; nil: there are none

	mu sync.Mutex // one at a time replaces open
}

// feed is what is kept of a company. A cursor is the index of an entry: all up to that one was told.
type feed struct {
	// generation is the only one whose entries the feed takes. A restore or recovery replaces the company's state without a log
	// entry, so a feed that continued into the next generation would hide those changes.
	generation uint64

	mu    sync.Mutex // guards what follows
	begin uint64     // changes behind this entry are all here
	last  uint64     // entry that was applied last
	rows  []feedChange
	bytes int
	asked time.Time
	next  chan struct{} // closed by the next change; nil while nobody waits
	over  bool          // another one has taken its place, or none

	renewed []byte // of live documents: which versions they had when this leader began
}

// feedChange is a change as it is told.
type feedChange struct {
	index uint64
	table string // the id with which the key begins
	row   []byte
}

func newFeeds() *feeds { return &feeds{slots: make(chan struct{}, feedSlots)} }

func (s *feeds) of(id message.CompanyID) *feed {
	if all := s.open.Load(); all != nil {
		return (*all)[id]
	}
	return nil
}

// set puts a feed in the place of a company's, or none. s.mu is held.
func (s *feeds) set(id message.CompanyID, f *feed) {
	next := map[message.CompanyID]*feed{}
	if all := s.open.Load(); all != nil {
		next = maps.Clone(*all)
	}
	old := next[id]
	if next[id] = f; f == nil {
		delete(next, id)
	}
	if s.open.Store(&next); len(next) == 0 {
		s.open.Store(nil)
	}
	if old != nil {
		old.mu.Lock()
		defer old.mu.Unlock()
		old.over = true
		old.tell()
	}
}

// ask finds the feed of a company, or begins one.
func (s *feeds) ask(r *owner.Replica) *feed {
	f := s.of(r.ID)
	if f == nil || f.generation != r.Generation {
		s.mu.Lock()
		defer s.mu.Unlock()
		if f = s.of(r.ID); f == nil || f.generation != r.Generation {
			f = &feed{generation: r.Generation}
			f.mu.Lock() // until it is known where it begins
			defer f.mu.Unlock()
			s.set(r.ID, f)
			r.View(func(m owner.Machine) { f.begin = m.Index() }) // what is applied from now on comes here: it was looked at later
			// A company that has begun anew has no entry yet, and nobody knows what lies between its state and a cursor of before.
			f.begin = max(f.begin, owner.FirstIndex(r.Generation))
			f.last, f.asked = f.begin, time.Now()
			return f
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asked = time.Now()
	return f
}

// void ends a company's feed: its state is another one, and nobody knows what lies between them.
func (s *feeds) void(id message.CompanyID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.of(id) != nil {
		s.set(id, nil)
	}
}

// rest ends the feeds that nobody has asked for long. watch calls it.
func (s *feeds) rest() {
	all := s.open.Load()
	if all == nil {
		return
	}
	for id, f := range *all {
		f.mu.Lock()
		idle := time.Since(f.asked) > feedRests
		f.mu.Unlock()
		if idle {
			s.void(id)
		}
	}
}

// applied notes what an entry has changed.
func (s *feeds) applied(id message.CompanyID, a *company.Applied) {
	if f := s.of(id); f != nil && f.generation == message.GenerationOf(a.Index) {
		f.note(a)
	}
}

func (f *feed) note(a *company.Applied) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if a.Index <= f.last {
		return // it was there when the feed began
	}
	f.last = a.Index
	for _, k := range a.Keys {
		r := message.FeedRow{Key: []byte(k.Key), Index: a.Index, Version: k.Version, Before: k.Before}
		if len(k.Edit) <= feedEdit {
			r.Edit = k.Edit
		}
		f.keep(&r)
	}
	if len(a.Keys) > 0 {
		f.tell()
	}
}

// keep puts a change behind the others, and drops the oldest if there are too many. f.mu is held.
func (f *feed) keep(r *message.FeedRow) {
	x := feedChange{r.Index, string(r.Key[:min(len(r.Key), message.TableID)]), message.AppendFeedRow(nil, r)}
	f.rows = append(f.rows, x)
	f.bytes += len(x.row) + feedRow
	for f.bytes > feedBytes {
		f.begin, f.renewed = f.rows[0].index, nil
		f.bytes -= len(f.rows[0].row) + feedRow
		f.rows[0] = feedChange{}
		f.rows = f.rows[1:]
	}
}

// add notes a change of a document that is live. Its index is a version: section 20 of package message.
func (f *feed) add(r *message.FeedRow) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.last = max(f.last, r.Index)
	if len(r.Edit) > feedEdit {
		r.Edit = nil
	}
	f.keep(r)
	f.tell()
}

// anew begins a feed of live documents: nobody knows what was before, but for the versions that they had.
func (f *feed) anew(clock uint64, renewed []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.begin, f.last, f.rows, f.bytes, f.renewed = clock, clock, nil, 0, renewed
	f.tell()
}

// first is what somebody with an old cursor is told of live documents, and the next cursor, if everything since then is still here.
func (f *feed) first(cursor uint64) (rows []byte, next uint64, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.renewed, f.begin, len(f.renewed) > 0 && cursor < f.begin
}

// settle has nobody be told the first rows any more.
func (f *feed) settle() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.renewed = nil
}

// tell wakes those who wait. f.mu is held.
func (f *feed) tell() {
	if f.next != nil {
		close(f.next)
		f.next = nil
	}
}

// since lists what has come behind a cursor, as much as fits into an answer, and gives the cursor behind that. lost says that
// nobody knows. If there is nothing, more is closed by the next change.
func (f *feed) since(cursor uint64, tables []string) (rows []byte, next uint64, lost bool, more <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.over || cursor < f.begin {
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
		if f.next == nil {
			f.next = make(chan struct{})
		}
		more = f.next
	}
	return rows, next, false, more
}

// answerFeed answers FEED.
func (s *Service) answerFeed(m *message.Message, reply service.Reply) {
	r := s.host.Route(m, reply)
	if r == nil {
		return
	}
	if m.Length == 1 {
		s.answerLiveFeed(r, m, reply)
		return
	}
	if len(m.Data)%message.TableID != 0 || len(m.Data) > message.MaxTables*message.TableID {
		reply(m.Answer(message.InvalidArgument, fmt.Sprintf("FEED takes up to %d ids of tables, %d bytes each, and not %d bytes", message.MaxTables, message.TableID, len(m.Data))))
		return
	}
	if m.Value>>message.IndexBits > r.Generation {
		reply(m.Answer(message.Stale, fmt.Sprintf("company %s has begun anew since what node %s has of it; ask another owner", m.Company, s.host.ID())))
		return
	}
	q := &feedQuestion{host: s.host, m: m, r: r, f: s.feeds.ask(r), cursor: m.Value}
	for id := range slices.Chunk(m.Data, message.TableID) {
		q.tables = append(q.tables, string(id))
	}
	a, more := q.look()
	if a != nil {
		reply(a)
		return
	}
	select {
	case s.feeds.slots <- struct{}{}:
	default:
		reply(m.Answer(message.Busy, fmt.Sprintf("node %s has %d open questions for changes, as many as it can; ask another owner of company %s", s.host.ID(), feedSlots, m.Company)))
		return
	}
	started := s.host.Go(func() {
		defer func() { <-s.feeds.slots }()
		reply(q.wait(more))
	})
	if !started {
		<-s.feeds.slots
		reply(m.Answer(message.Unavailable, "the node is stopping"))
	}
}

// feedQuestion is a FEED that is being answered.
type feedQuestion struct {
	host   service.Host
	m      *message.Message
	r      *owner.Replica
	f      *feed
	cursor uint64
	tables []string
}

// look answers if there is something to tell; otherwise more is closed by the next change.
func (q *feedQuestion) look() (a *message.Message, more <-chan struct{}) {
	if q.cursor == 0 {
		q.f.mu.Lock()
		defer q.f.mu.Unlock()
		return q.answer(nil, q.f.last, false), nil
	}
	rows, next, lost, more := q.f.since(q.cursor, q.tables)
	if lost || len(rows) > 0 {
		return q.answer(rows, next, lost), nil
	}
	q.cursor = next
	return nil, more
}

func (q *feedQuestion) answer(rows []byte, next uint64, lost bool) *message.Message {
	if next == 0 {
		return q.m.Answer(message.Unavailable, fmt.Sprintf("company %s has never had a leader yet, as far as node %s knows", q.r.ID, q.host.ID()))
	}
	a := q.m.Answer(message.Done, "")
	a.Data, a.Value, a.Epoch = rows, next, q.host.Directory().Epoch
	if lost {
		a.Length = 1
	}
	return a
}

// wait answers at the next change. Once the time is over, a majority has to confirm that there was none: an owner that is cut off
// would say so for ever.
func (q *feedQuestion) wait(more <-chan struct{}) *message.Message {
	timer := time.NewTimer(min(time.Duration(min(q.m.Size, math.MaxInt32))*time.Millisecond, feedMost))
	defer timer.Stop()
	for waits := true; waits; {
		select {
		case <-more:
			var a *message.Message
			if a, more = q.look(); a != nil {
				return a
			}
		case <-timer.C:
			waits = false
		case <-q.host.Context().Done():
			return q.m.Answer(message.Unavailable, "the node is stopping")
		}
	}
	ctx, cancel := context.WithTimeout(q.host.Context(), feedConfirm)
	defer cancel()
	if err := q.r.Confirmed(ctx); err != nil {
		return q.m.Answer(message.Unavailable, fmt.Sprintf("no majority confirms to node %s that it has all changes of company %s; ask another owner", q.host.ID(), q.r.ID))
	}
	if a, _ := q.look(); a != nil {
		return a
	}
	return q.answer(nil, q.cursor, false)
}
