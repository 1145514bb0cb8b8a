package documents

import (
	"encoding/hex"
	"slices"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/documents/live"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// The leader of a company keeps the documents of live namespaces in a write-back cache (cache.go). This file is the entry point
// for all requests about keys, and decides how each one is served:
//
//   - A request that touches no live namespace takes the ordinary path, Host.Submit.
//   - A simple read or change of live documents goes to the cache with a function, request.fromMemory, that serves it there.
//   - Any other request about live documents goes to the cache without one. The cache writes its changes back, and passes it on.
//
// A namespace can become live while a change to it is on the ordinary path. The cache must not open before that change is applied
// (DOCUMENTS1). So beginChange and endChange count every change on that path, and the cache asks hasEarlierChange before it
// opens.

const (
	writeBackInterval = time.Second            // how long a document stays dirty before its write-back starts
	retryInterval     = 10 * time.Millisecond  // after a step that the company could not do
	queueTimeout      = time.Second            // a request queued for longer gets Retry
	maxQueued         = 4096                   // per company; further requests get Busy
	maxTries          = 3                      // retries for lack of a lease or of memory, before a request goes through the log
	maxCachedBytes    = 64 << 20               // per node; beyond it, changes wait for the write-back
	maxWriteBackBytes = 512 << 10              // per PAGEOUT, unless it holds a single document
	versionBatch      = 1 << 16                // versions that one PAGEOUT reserves
	renewalRetention  = time.Minute            // how long watchers can learn what was lost with the previous leader
	peerShutdownGrace = 300 * time.Millisecond // after this, a stopping node assumes that the others keep running
	shutdownTimeout   = 2 * time.Second        // for the last write-back
)

// changeGroup is the key under which Service.inFlight counts the changes on the ordinary path. It has their company, and the
// namespaces that were live when they arrived. Such a change touches none of those, but may touch any that has become live since.
type changeGroup struct {
	company message.CompanyID
	live    *namespaceSet
}

// namespaceSet caches the IDs of the live namespaces in one directory.
type namespaceSet struct {
	directory *message.Directory
	ids       map[string]bool // by table ID, in the binary form with which a key begins
}

// liveIDs returns the IDs of the live namespaces, or nil if there are none.
func (s *Service) liveIDs() map[string]bool { return s.liveNamespaces().ids }

// liveNamespaces returns the live namespaces of the current directory. It computes them once for each directory.
func (s *Service) liveNamespaces() *namespaceSet {
	d := s.host.Directory()
	if t := s.namespaces.Load(); t != nil && t.directory == d {
		return t
	}

	t := &namespaceSet{directory: d}
	for i := range d.Tables {
		table := &d.Tables[i]
		if table.Pager == nil || table.Pager.Kind != message.PagerLive {
			continue
		}
		id, err := hex.DecodeString(table.ID)
		if err != nil {
			continue
		}
		if t.ids == nil {
			t.ids = map[string]bool{}
		}
		t.ids[string(id)] = true
	}
	s.namespaces.Store(t)
	return t
}

// beginChange counts a change as in flight until endChange. Its namespace may become live before the change is applied,
// and the cache must then wait for it (DOCUMENTS1).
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
	s.inFlight[p]--
	if s.inFlight[p] == 0 {
		delete(s.inFlight, p)
	}
}

// hasEarlierChange reports whether a company has a change in flight that arrived before one of tables became live.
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

// isLiveKey reports whether key belongs to a live namespace, or to a formerly live one that may still have cached
// documents.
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

// cacheOf returns a company's cache, or nil if it never had one.
func (s *Service) cacheOf(id message.CompanyID) *cache {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.caches[id]
}

// dirtyRows returns a company's documents that are not yet written back, by key.
func (s *Service) dirtyRows(id message.CompanyID) (rows map[string]message.Row) {
	c := s.cacheOf(id)
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.unlock()
	c.guard(func() { rows = c.set.Unwritten() })
	return rows
}

// idle reports whether no namespace is live and no cache was used since the node started. Requests then take the ordinary path.
// The second condition matters because a cache may still hold documents of a namespace that is no longer live.
func (s *Service) idle() bool { return s.liveIDs() == nil && !s.used.Load() }

// touchesLive reports whether any item has a key of a live namespace.
func (s *Service) touchesLive(m *message.Message, items []message.Item) bool {
	for i := range items {
		x := &items[i]
		if len(x.Key) > 0 && s.isLiveKey(m.Company, x.Key) {
			return true
		}
	}
	return false
}

// liveItems returns the items (the changes and checks of keys) of a CHANGE, PREPARE or COMMITPREPARED, and whether it may touch a
// live namespace.
func (s *Service) liveItems(m *message.Message) (items []message.Item, may bool) {
	if s.idle() {
		return nil, false
	}
	data := m.Data
	r := s.host.Replica(m.Company)
	if m.Op == message.COMMITPREPARED && m.Company != 0 && r != nil { // the items came with the PREPARE
		known := false
		err := service.View(r, func(x *company.Company) { data, known = x.PreparedItems(m.Txn) })
		if err != nil || !known { // a new leader may not have applied the PREPARE yet
			return nil, true
		}
	}
	items, err := message.ParseItems(data)
	return items, err == nil && s.touchesLive(m, items)
}

// Change serves CHANGE, PREPARE and COMMITPREPARED. A change of one live document is served from memory. Any other change to a
// live namespace waits for the write-back and then goes through the log. The rest is proposed as usual.
func (s *Service) Change(m *message.Message, reply service.Reply) {
	// Count the change before examining it, so that a namespace cannot become live unnoticed in between.
	p := s.beginChange(m.Company)
	items, may := s.liveItems(m)
	if !may {
		s.host.Submit(m, func(a *message.Message) {
			s.endChange(p)
			reply(a)
		})
		return
	}

	s.endChange(p) // from here on, the cache itself keeps track of the change
	r := s.host.Admit(m, reply)
	if r == nil { // Admit has sent the refusal
		return
	}
	q := &request{m: m, reply: reply, items: items}
	// The cache can serve a request that changes exactly one document, and otherwise only checks versions. It must not be part of
	// a transaction or ask for a receipt, both of which need the log.
	at, changesOneKey := live.Change(items) // at is the index of the item that changes it
	plain := m.Op == message.CHANGE && m.Txn.IsZero() && m.Flags&message.Receipt == 0
	if changesOneKey && plain && s.changesOnlyLiveDocuments(items) {
		q.changed = at
		q.fromMemory = (*cache).serveChange
	}
	s.cacheFor(r).serve(q)
}

// Batch serves BATCH and GATHER. They always take the ordinary path, which does not see the cache, so Batch refuses keys of a
// live namespace.
func (s *Service) Batch(m *message.Message, reply service.Reply) {
	hasKeys := m.Value == uint64(message.CHANGE) || m.Value == uint64(message.GET) // Value is the operation of the batch's elements
	if !s.idle() && hasKeys {
		var x message.Element
		for all := m.Elements(); all.Next(&x); {
			if s.isLiveKey(m.Company, x.Key) {
				reply(m.Answer(message.InvalidArgument,
					"batches do not support live namespaces; nothing was changed; send single requests"))
				return
			}
		}
	}
	s.host.Submit(m, reply)
}

// changesOnlyLiveDocuments reports whether every key that changes is a live document, as opposed to a namespace's
// marker key.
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

// isDocument reports whether a key of a namespace names a document, and not the namespace's marker.
func isDocument(key []byte) bool {
	return len(key) > message.TableID && key[message.TableID] == message.TableKeys
}

// ServeRead serves GET, LOOK, REFRESH and SCAN.
func (s *Service) ServeRead(m *message.Message, reply service.Reply) {
	if s.idle() {
		s.host.Submit(m, reply)
		return
	}

	// Collect the keys that the request reads, and choose the method that can serve it from memory, if there is one.
	q := &request{m: m, reply: reply}
	switch m.Op {
	case message.GET:
		route := uint8(min(m.Value, message.MaxCompany)) // in a GET, Value has the role of Item.Route, and Data is the key
		q.items = []message.Item{{Kind: message.CheckKey, Key: m.Data, Route: route}}
		if len(m.Data) >= message.TableID && s.liveIDs()[string(m.Data[:message.TableID])] {
			q.fromMemory = (*cache).serveGet
		}
	default:
		q.items, _ = message.ParseItems(m.Data) // invalid data gives no items, and the ordinary path then refuses the request
		if len(q.items) > 0 && s.checksOnlyLiveDocuments(q.items) {
			switch m.Op {
			case message.LOOK:
				q.fromMemory = (*cache).serveLook
			case message.REFRESH:
				q.fromMemory = (*cache).serveRefresh
			}
		}
	}

	// A REFRESH that checks only the markers of tables concerns no document, so it must not force a write-back.
	onlyMarkers := !slices.ContainsFunc(q.items, func(x message.Item) bool { return !slots.IsMarker(x.Key) })
	listsTables := m.Op == message.REFRESH && onlyMarkers
	if listsTables || !s.touchesLive(m, q.items) {
		s.host.Submit(m, reply)
		return
	}
	if r := s.host.Route(m, reply); r != nil {
		s.cacheFor(r).serve(q)
	}
}

// checksOnlyLiveDocuments reports whether every item is a version check of a live document.
func (s *Service) checksOnlyLiveDocuments(items []message.Item) bool {
	for i := range items {
		if x := &items[i]; x.Kind != message.CheckKey || !s.isLiveDocument(x.Key) {
			return false
		}
	}
	return true
}

// handleSnap serves SNAP. A snapshot covers the whole company, so dirty documents are written back first.
func (s *Service) handleSnap(m *message.Message, reply service.Reply) {
	c := s.cacheOf(m.Company)
	r := s.host.Replica(m.Company)
	if c == nil || r == nil || !r.Leads() {
		s.host.Submit(m, reply)
		return
	}
	r = s.host.Admit(m, reply)
	if r != nil {
		s.cacheFor(r).serve(&request{m: m, reply: reply}) // without fromMemory, it flushes and then bypasses the cache
	}
}
