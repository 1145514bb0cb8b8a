package documents

import (
	"encoding/hex"
	"slices"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/live"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

const (
	writeBackInterval = time.Second            // after which what has changed is in the log
	retryInterval     = 10 * time.Millisecond  // before a step is tried again that the company could not do
	queueTimeout      = time.Second            // for which a request waits here; its client asks again
	maxQueued         = 4096                   // requests of a company that wait here. Beyond them Busy
	handOverTimeout   = 500 * time.Millisecond // for which a leader that hands over leaves new changes to the next one
	maxCachedBytes    = 64 << 20               // bytes of all documents in memory. Beyond it changes wait until the log has them
	maxWriteBackBytes = 512 << 10              // bytes of documents in one entry, if there are several
	versionBatch      = 1 << 16                // versions that a leader gets at once
	renewalRetention  = time.Minute            // for which watchers hear what was lost with the last leader
	peerShutdownGrace = 300 * time.Millisecond // after which a node that ends believes that the others stay
	shutdownTimeout   = 2 * time.Second        // for writing back before the node ends
)

// changeGroup is a company, and the namespaces that were live when a change came for it.
type changeGroup struct {
	company message.CompanyID
	live    *namespaceSet
}

// namespaceSet are the ids of the live namespaces in a directory.
type namespaceSet struct {
	directory *message.Directory
	ids       map[string]bool
}

// liveIDs are the ids of the live namespaces, nil if there are none.
func (s *Service) liveIDs() map[string]bool { return s.liveNamespaces().ids }

func (s *Service) liveNamespaces() *namespaceSet {
	d := s.host.Directory()
	if t := s.namespaces.Load(); t != nil && t.directory == d {
		return t
	}
	t := &namespaceSet{directory: d}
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
	s.namespaces.Store(t)
	return t
}

// beginChange counts a change until ended. Its namespace may become live before the log has it, and memory must wait for it then: LIVENODE1.
func (s *Service) beginChange(id message.CompanyID) changeGroup {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := changeGroup{id, s.liveNamespaces()}
	s.inFlight[p]++
	return p
}

func (s *Service) endChange(p changeGroup) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inFlight[p]--; s.inFlight[p] == 0 {
		delete(s.inFlight, p)
	}
}

// hasEarlierChange says whether a change is under way in a company that came before one of these tables was live.
func (s *Service) hasEarlierChange(id message.CompanyID, tables []string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for p := range s.inFlight {
		if p.company == id && slices.ContainsFunc(tables, func(table string) bool { return !p.live.ids[table] }) {
			return true
		}
	}
	return false
}

// isLiveKey says whether a key is one of a live namespace, or of one that was live and may still have documents in memory.
func (s *Service) isLiveKey(id message.CompanyID, key []byte) bool {
	if len(key) < message.TableID {
		return false
	}
	table := string(key[:message.TableID])
	if s.liveIDs()[table] {
		return true
	}
	c := s.cacheOf(id)
	return c != nil && c.mayCache(table)
}

// cacheOf is a company with documents in memory, nil if it never had any.
func (s *Service) cacheOf(id message.CompanyID) *cache {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.caches[id]
}

// dirtyRows lists the documents of a company that the log lacks, by their keys.
func (s *Service) dirtyRows(id message.CompanyID) map[string]message.Row {
	c := s.cacheOf(id)
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.unlock()
	return c.set.Unwritten()
}

// idle says that no namespace is live, and none was since this node began: everything goes as usual.
func (s *Service) idle() bool { return s.liveIDs() == nil && !s.used.Load() }

// touchesLive says whether a request is about keys of live namespaces.
func (s *Service) touchesLive(m *message.Message, items []message.Item) bool {
	for i := range items {
		x := &items[i]
		if len(x.Key) > 0 && s.isLiveKey(m.Company, x.Key) {
			return true
		}
	}
	return false
}

// liveItems gives the items of a CHANGE, PLEDGE or FULFIL, if it may be about keys of live namespaces.
func (s *Service) liveItems(m *message.Message) (items []message.Item, may bool) {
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
	return items, err == nil && s.touchesLive(m, items)
}

// Change does CHANGE, PLEDGE and FULFIL.
func (s *Service) Change(m *message.Message, reply service.Reply) {
	p := s.beginChange(m.Company)
	items, may := s.liveItems(m)
	if !may {
		s.host.Submit(m, func(a *message.Message) {
			s.endChange(p)
			reply(a)
		})
		return
	}
	s.endChange(p)
	r := s.host.Admit(m, reply)
	if r == nil {
		return
	}
	q := &request{m: m, reply: reply, items: items}
	if at, ok := live.Change(items); ok && m.Op == message.CHANGE && m.Txn.IsZero() && m.Flags&message.Receipt == 0 && s.changesOnlyLiveDocuments(items) {
		q.changed, q.fromMemory = at, (*cache).serveChange
	}
	s.cacheFor(r).serve(q)
}

// changesOnlyLiveDocuments says whether all keys that change are documents of live namespaces, and not the mark of a namespace.
func (s *Service) changesOnlyLiveDocuments(items []message.Item) bool {
	for i := range items {
		if x := &items[i]; x.Changes() && !s.isLiveDocument(x.Key) {
			return false
		}
	}
	return true
}

func (s *Service) isLiveDocument(key []byte) bool {
	return isDocument(key) && s.liveIDs()[string(key[:message.TableID])]
}

// isDocument says whether a key of a namespace is not its mark.
func isDocument(key []byte) bool {
	return len(key) > message.TableID && key[message.TableID] == message.TableKeys
}

// handleRead does GET, LOOK, REFRESH and SCAN.
func (s *Service) handleRead(m *message.Message, reply service.Reply) {
	if s.idle() {
		s.host.Submit(m, reply)
		return
	}
	q := &request{m: m, reply: reply}
	switch m.Op {
	case message.GET:
		q.items = []message.Item{{Kind: message.CheckKey, Key: m.Data}}
		if len(m.Data) >= message.TableID && s.liveIDs()[string(m.Data[:message.TableID])] {
			q.fromMemory = (*cache).serveGet
		}
	default:
		q.items, _ = message.ParseItems(m.Data)
		if len(q.items) > 0 && s.checksOnlyLiveDocuments(q.items) {
			switch m.Op {
			case message.LOOK:
				q.fromMemory = (*cache).serveLook
			case message.REFRESH:
				q.fromMemory = (*cache).serveRefresh
			}
		}
	}
	if !s.touchesLive(m, q.items) {
		s.host.Submit(m, reply)
		return
	}
	if r := s.host.Route(m, reply); r != nil {
		s.cacheFor(r).serve(q)
	}
}

// checksOnlyLiveDocuments says whether all items are checks of the versions of live documents.
func (s *Service) checksOnlyLiveDocuments(items []message.Item) bool {
	for i := range items {
		if x := &items[i]; x.Kind != message.CheckKey || !s.isLiveDocument(x.Key) {
			return false
		}
	}
	return true
}

// handleSnap does SNAP, which is about everything that a company has.
func (s *Service) handleSnap(m *message.Message, reply service.Reply) {
	c := s.cacheOf(m.Company)
	r := s.host.Replica(m.Company)
	if c == nil || r == nil || !r.Leads() {
		s.host.Submit(m, reply)
		return
	}
	if r = s.host.Admit(m, reply); r != nil {
		s.cacheFor(r).serve(&request{m: m, reply: reply})
	}
}
