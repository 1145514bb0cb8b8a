package documents

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/live"
	"dmalloc/internal/server/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/stall"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	liveEvery   = time.Second            // after which what has changed is in the log
	liveAgain   = 10 * time.Millisecond  // before a step is tried again that the company could not do
	livePatient = time.Second            // for which a request waits here; its client asks again
	liveWaits   = 4096                   // requests of a company that wait here. Beyond them Busy
	liveLeaving = 500 * time.Millisecond // for which a leader that hands over leaves new changes to the next one
	liveLimit   = 64 << 20               // bytes of all documents in memory. Beyond it changes wait until the log has them
	liveOut     = 512 << 10              // bytes of documents in one entry, if there are several
	liveAhead   = 1 << 16                // versions that a leader gets at once
	liveTold    = time.Minute            // for which watchers hear what was lost with the last leader
	liveAlone   = 300 * time.Millisecond // after which a node that ends believes that the others stay
	liveEnd     = 2 * time.Second        // for writing back before the node ends
)

// lives answers what is about documents of live namespaces, where this node leads their companies: section 20 of package message.
//
//	GET, LOOK, CHANGE of one document ─▶ liveCompany.serve ─▶ live.Set ─▶ answer, feed
//	all else about such keys ─▶ liveCompany.through ─▶ PAGEOUT, then as usual
//
// LIVENODE1  Nothing is answered from memory while something is under way in the log that is about such keys.
// LIVENODE2  An answer is given only under the leader's lease, which is looked at after the work. So two leaders never answer at once.
// LIVENODE3  The company has room for every document that was acknowledged from memory: see liveroom.go.
type Service struct {
	host    service.Host
	cfg     Config
	feeds   *feeds
	mirrors *mirrors

	known atomic.Pointer[liveTables]
	wake  chan struct{} // has room for one
	limit int64
	bytes atomic.Int64 // of all documents in memory
	ends  atomic.Bool  // the node does
	used  atomic.Bool  // some company has had documents in memory

	mu      sync.Mutex // guards what follows
	of      map[message.CompanyID]*liveCompany
	passing map[passage]int              // changes on their way to the log that are about no live namespace
	demand  map[message.CompanyID]uint64 // room that requests on their way to the log may take
}

// passage is a company, and the namespaces that were live when a change came for it.
type passage struct {
	company message.CompanyID
	tables  *liveTables
}

// liveTables are the ids of the live namespaces in a directory.
type liveTables struct {
	of  *message.Directory
	ids map[string]bool
}

// Lessor is the next step of a request on its way to the log. It recalls the leases that conflict with the request,
// and then proposes it or serves the read.
type Lessor interface {
	Do(r *owner.Replica, m *message.Message, reply service.Reply)
}

// Config is what the service needs from its node besides [service.Host].
type Config struct {
	Lessor Lessor
	// Stalls timestamps queued requests, so that [service.Host.RejectLate] can refuse them after a stall.
	Stalls *stall.Watch
	// Current reports whether a local replica may act for its company, which may have been restored without it.
	Current func(*owner.Replica) bool
	// Pagers are the hosts that namespaces with the pager remote may call.
	Pagers []message.PagerHost
}

// New returns the document service of a node.
func New(host service.Host, cfg Config) *Service {
	feeds := newFeeds()
	return &Service{host: host, cfg: cfg, feeds: feeds, mirrors: &mirrors{host: host, cfg: cfg, feeds: feeds, all: map[mirrorOf]*mirroring{}},
		limit: liveLimit, wake: make(chan struct{}, 1), of: map[message.CompanyID]*liveCompany{}, passing: map[passage]int{},
		demand: map[message.CompanyID]uint64{}}
}

// Service returns the handlers and callbacks that the node must call.
func (s *Service) Service() service.Service {
	return service.Service{
		Name: "documents",
		Handlers: map[message.Op]service.Handler{
			message.GET:      s.readKeys,
			message.LOOK:     s.readKeys,
			message.SCAN:     s.readKeys,
			message.REFRESH:  s.readKeys,
			message.FEED:     s.answerFeed,
			message.SEEK:     s.answerSeek,
			message.SNAP:     s.hold,
			message.TABLEADD: s.addTable,
		},
		Run:      s.run,
		Applied:  s.feeds.applied,
		Restored: s.feeds.void,
		Tick: func() {
			s.feeds.rest()
			s.mirrors.look()
		},
	}
}

// ResetFeed ends a company's change feed. The node calls it before it replaces the company's local replica.
func (s *Service) ResetFeed(id message.CompanyID) { s.feeds.void(id) }

// BeginShutdown stops serving from memory, so that nothing becomes dirty after [Service.Shutdown] has flushed.
func (s *Service) BeginShutdown() { s.ends.Store(true) }

// ShuttingDown reports whether [Service.BeginShutdown] was called.
func (s *Service) ShuttingDown() bool { return s.ends.Load() }

// tables are the ids of the live namespaces, nil if there are none.
func (s *Service) tables() map[string]bool { return s.current().ids }

func (s *Service) current() *liveTables {
	d := s.host.Directory()
	if t := s.known.Load(); t != nil && t.of == d {
		return t
	}
	t := &liveTables{of: d}
	for i := range d.Tables {
		if x := &d.Tables[i]; x.Pager != nil && x.Pager.Kind == message.PagerLive {
			if id, err := hex.DecodeString(x.ID); err == nil {
				if t.ids == nil {
					t.ids = map[string]bool{}
				}
				t.ids[string(id)] = true
			}
		}
	}
	s.known.Store(t)
	return t
}

// begin counts a change until ended. Its namespace may become live before the log has it, and memory must wait for it then: LIVENODE1.
func (s *Service) begin(id message.CompanyID) passage {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := passage{id, s.current()}
	s.passing[p]++
	return p
}

func (s *Service) ended(p passage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.passing[p]--; s.passing[p] == 0 {
		delete(s.passing, p)
	}
}

// awaited says whether a change is under way in a company that came before one of these tables was live.
func (s *Service) awaited(id message.CompanyID, tables []string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for p := range s.passing {
		if p.company == id && slices.ContainsFunc(tables, func(table string) bool { return !p.tables.ids[table] }) {
			return true
		}
	}
	return false
}

// about says whether a key is one of a live namespace, or of one that was live and may still have documents in memory.
func (s *Service) about(id message.CompanyID, key []byte) bool {
	if len(key) < message.TableID {
		return false
	}
	table := string(key[:message.TableID])
	if s.tables()[table] {
		return true
	}
	c := s.open(id)
	return c != nil && c.had(table)
}

// open is a company with documents in memory, nil if it never had any.
func (s *Service) open(id message.CompanyID) *liveCompany {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.of[id]
}

// unwritten lists the documents of a company that the log lacks, by their keys.
func (s *Service) unwritten(id message.CompanyID) map[string]message.Row {
	c := s.open(id)
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.release()
	return c.set.Unwritten()
}

// idle says that no namespace is live, and none was since this node began: everything goes as usual.
func (s *Service) idle() bool { return s.tables() == nil && !s.used.Load() }

// touches says whether a request is about keys of live namespaces.
func (s *Service) touches(m *message.Message, items []message.Item) bool {
	for i := range items {
		x := &items[i]
		if len(x.Key) > 0 && s.about(m.Company, x.Key) {
			return true
		}
	}
	return false
}

// changes gives the items of a CHANGE, PLEDGE or FULFIL, if it may be about keys of live namespaces.
func (s *Service) changes(m *message.Message) (items []message.Item, may bool) {
	if s.idle() {
		return nil, false
	}
	data := m.Data
	if r := s.host.Replica(m.Company); m.Op == message.FULFIL && m.Company != 0 && r != nil {
		known := false
		service.View(r, func(x *company.Company) { data, known = x.Pledged(m.Txn) })
		if !known { // a new leader may not have applied the pledge yet
			return nil, true
		}
	}
	items, err := message.ParseItems(data)
	return items, err == nil && s.touches(m, items)
}

// Change does CHANGE, PLEDGE and FULFIL.
func (s *Service) Change(m *message.Message, reply service.Reply) {
	p := s.begin(m.Company)
	items, may := s.changes(m)
	if !may {
		s.host.Submit(m, func(a *message.Message) {
			s.ended(p)
			reply(a)
		})
		return
	}
	s.ended(p)
	r := s.host.Admit(m, reply)
	if r == nil {
		return
	}
	q := &liveRequest{m: m, reply: reply, items: items}
	if at, ok := live.Change(items); ok && m.Op == message.CHANGE && m.Txn.IsZero() && m.Flags&message.Receipt == 0 && s.documents(items) {
		q.at, q.do = at, (*liveCompany).change
	}
	s.company(r).serve(q)
}

// documents says whether all keys that change are documents of live namespaces, and not the mark of a namespace.
func (s *Service) documents(items []message.Item) bool {
	for i := range items {
		if x := &items[i]; x.Changes() && !s.document(x.Key) {
			return false
		}
	}
	return true
}

func (s *Service) document(key []byte) bool {
	return isDocument(key) && s.tables()[string(key[:message.TableID])]
}

// isDocument says whether a key of a namespace is not its mark.
func isDocument(key []byte) bool {
	return len(key) > message.TableID && key[message.TableID] == message.TableKeys
}

// readKeys does GET, LOOK, REFRESH and SCAN.
func (s *Service) readKeys(m *message.Message, reply service.Reply) {
	if s.idle() {
		s.host.Submit(m, reply)
		return
	}
	q := &liveRequest{m: m, reply: reply}
	switch m.Op {
	case message.GET:
		q.items = []message.Item{{Kind: message.CheckKey, Key: m.Data}}
		if len(m.Data) >= message.TableID && s.tables()[string(m.Data[:message.TableID])] {
			q.do = (*liveCompany).get
		}
	default:
		q.items, _ = message.ParseItems(m.Data)
		if len(q.items) > 0 && s.only(q.items) {
			switch m.Op {
			case message.LOOK:
				q.do = (*liveCompany).look
			case message.REFRESH:
				q.do = (*liveCompany).refresh
			}
		}
	}
	if !s.touches(m, q.items) {
		s.host.Submit(m, reply)
		return
	}
	if r := s.host.Route(m, reply); r != nil {
		s.company(r).serve(q)
	}
}

// only says whether all items are checks of the versions of live documents.
func (s *Service) only(items []message.Item) bool {
	for i := range items {
		if x := &items[i]; x.Kind != message.CheckKey || !s.document(x.Key) {
			return false
		}
	}
	return true
}

// hold does SNAP, which is about everything that a company has.
func (s *Service) hold(m *message.Message, reply service.Reply) {
	c := s.open(m.Company)
	r := s.host.Replica(m.Company)
	if c == nil || r == nil || !r.Leads() {
		s.host.Submit(m, reply)
		return
	}
	if r = s.host.Admit(m, reply); r != nil {
		s.company(r).serve(&liveRequest{m: m, reply: reply})
	}
}

func (s *Service) kick() {
	wait.Signal(s.wake)
}

// run writes back what has changed, and has requests go on that wait, until the node ends.
func (s *Service) run() {
	timer := time.NewTimer(liveEvery)
	defer timer.Stop()
	for {
		select {
		case <-s.host.Context().Done():
			for _, c := range s.all() {
				c.end()
			}
			return
		case <-s.wake:
		case <-timer.C:
		}
		next := time.Minute
		for _, c := range s.all() {
			next = min(next, c.tick())
		}
		timer.Reset(max(next, time.Millisecond))
	}
}

func (s *Service) all() (all []*liveCompany) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.of {
		all = append(all, c)
	}
	return all
}

// HandOver calls do when the log has all that is in memory of a company, which is about to get another leader. Changes wait for that one.
func (s *Service) HandOver(id message.CompanyID, do func()) {
	if c := s.open(id); c != nil {
		c.leave(do)
		return
	}
	do()
}

// Flush is before for several, and for who can wait, until ctx ends.
func (s *Service) Flush(ctx context.Context, all ...message.CompanyID) {
	var wg sync.WaitGroup
	for _, id := range all {
		wg.Go(func() {
			done := make(chan struct{})
			s.HandOver(id, func() { close(done) })
			select {
			case <-done:
			case <-ctx.Done():
			}
		})
	}
	wg.Wait()
}

// Shutdown is writeBack before the node ends. If all nodes end at once, each leader needs a majority for what it has answered from memory, so this node
// stays until the others have written theirs. It knows that they end, too, only when they have heard of it: so it waits for that for a moment.
func (s *Service) Shutdown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, liveEnd)
	defer cancel()
	var all []message.CompanyID
	for _, c := range s.all() {
		all = append(all, c.r.ID)
	}
	s.Flush(ctx, all...)
	tables := s.tables()
	if tables == nil {
		return
	}
	item := message.Item{Kind: message.CheckKeys, Size: 1, Data: make([]byte, sha256.Size)}
	for id := range tables { // any will do: a leader answers for keys when the log has all that it knows
		item.Key, item.Last = []byte(id), append([]byte(id), 0)
	}
	alone := time.Now().Add(liveAlone)
	var wg sync.WaitGroup
	for _, r := range s.host.Replicas() {
		leader, _, known := r.Leader()
		if !known || leader == s.host.ID() || r.ID == 0 {
			continue
		}
		wg.Go(func() {
			for ctx.Err() == nil {
				ends, err := s.ending(ctx, leader)
				if err != nil { // it has gone, and so had it written everything
					return
				}
				m := message.New(message.SCAN)
				m.Company, m.Data = r.ID, message.AppendItem(nil, &item)
				if _, err := s.host.Heap().ForNodes.Ask(ctx, leader, m); ends && err == nil || time.Now().After(alone) {
					return
				}
				select {
				case <-time.After(liveAgain):
				case <-ctx.Done():
				}
			}
		})
	}
	wg.Wait()
}

// ending asks a node whether it is about to end.
func (s *Service) ending(ctx context.Context, node message.NodeID) (bool, error) {
	m := message.New(message.TEST)
	m.Size = 1
	a, err := s.host.Heap().ForNodes.Ask(ctx, node, m)
	return err == nil && a.Length == 1, err
}
