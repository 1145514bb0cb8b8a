package keyviews

import (
	"maps"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	maxViews = 4 // of each company
	// maxRequests lets an export open the views of all companies at once. The node has too few query slots for that.
	maxRequests = 128
	idleLimit   = 30 * time.Second // a view that is not read for this long is released
	// contendedIdleLimit replaces idleLimit when a company has maxViews views and another export needs one. It is shorter,
	// because a fault can make several clients abandon their views at once.
	contendedIdleLimit = 10 * time.Second
)

// viewID identifies a view. The export's client chooses the token.
type viewID struct {
	company message.CompanyID
	token   uint64
}

type view struct {
	*company.KeyView
	replica *owner.Replica // whose memory it shares
	used    time.Time
}

type server struct {
	host     service.Host
	requests chan struct{} // a semaphore, with a slot for each request in progress

	mu    sync.Mutex // also held while a view is read, so that it does not end meanwhile
	views map[viewID]*view

	openingMu sync.Mutex                  // separate, because a handler must not wait for a read
	opening   map[viewID]*message.Message // the latest PinOpen that is still in progress (KEYVIEWS3)
}

// New returns the service of a node.
func New(host service.Host) service.Service {
	s := &server{
		host:     host,
		requests: make(chan struct{}, maxRequests),
		views:    map[viewID]*view{},
		opening:  map[viewID]*message.Message{},
	}
	return service.Service{
		Name:     "key views",
		Handlers: map[message.Op]service.Handler{message.PIN: s.handle},
		Tick:     func() { s.releaseOlder(time.Now().Add(-idleLimit)) },
		Close: func() error {
			s.releaseOlder(time.Now().Add(idleLimit)) // all of them
			return nil
		},
	}
}

// handle serves PIN, in a goroutine of its own. m.Value is the step (open, read or close), and m.Token identifies the view.
func (s *server) handle(m *message.Message, reply service.Reply) {
	var r *owner.Replica // only opening needs the replica; the other steps use the view, even if this node no longer leads
	if m.Value == message.PinOpen {
		r = s.host.Route(m, reply)
		if r == nil {
			return
		}
		if !r.Leads() { // a follower could serve it, but the client's locks would be held while it catches up
			reply(r.NotLeader(m))
			return
		}
	}

	select {
	case s.requests <- struct{}{}:
	default:
		reply(m.Answer(message.Busy, "the node is serving too many exports; try again"))
		return
	}

	done := s.begin(m)
	started := s.host.Go(func() {
		defer done()
		a, err := s.serve(r, m)
		if err != nil {
			a = m.Fail(err)
		}
		reply(a)
	})
	if !started {
		done()
		reply(m.Answer(message.Unavailable, "the node is shutting down; nothing was changed"))
	}
}

// begin is called when m has taken a slot in s.requests. It records a PinOpen as the latest one for its view. The function that
// it returns frees the slot, and removes that record.
func (s *server) begin(m *message.Message) (done func()) {
	if m.Value != message.PinOpen {
		return func() { <-s.requests }
	}
	id := viewID{m.Company, m.Token}
	s.openingMu.Lock()
	defer s.openingMu.Unlock()
	s.opening[id] = m
	return func() {
		s.openingMu.Lock()
		defer s.openingMu.Unlock()
		<-s.requests
		if s.opening[id] == m {
			delete(s.opening, id)
		}
	}
}

// isLatest reports whether no later request is opening the same view (KEYVIEWS3).
func (s *server) isLatest(m *message.Message) bool {
	s.openingMu.Lock()
	defer s.openingMu.Unlock()
	return s.opening[viewID{m.Company, m.Token}] == m
}

func (s *server) serve(r *owner.Replica, m *message.Message) (*message.Message, error) {
	switch m.Value {
	case message.PinOpen:
		return s.open(r, m)
	case message.PinRead:
		return s.read(m)
	case message.PinClose:
		s.mu.Lock()
		defer s.mu.Unlock()
		s.release(viewID{m.Company, m.Token})
		return m.Answer(message.Done, ""), nil
	}
	return nil, message.Errorf(message.InvalidArgument, "PIN has no step %d", m.Value)
}

// open creates the view that m asks for, and replaces an earlier one with the same token.
func (s *server) open(r *owner.Replica, m *message.Message) (*message.Message, error) {
	items, err := message.ParseItems(m.Data)
	if err != nil || m.Company == 0 || len(items) != 1 || items[0].Kind != message.CheckKeys {
		return nil, message.Errorf(message.InvalidArgument, "PIN requires one range of keys in a company of the heap")
	}

	ctx, cancel := wait.Within(s.host.Context(), service.QueryTimeout)
	defer cancel()
	if err := r.CatchUp(ctx); err != nil { // KEYVIEWS1
		return nil, message.Errorf(message.Unavailable, "the leader of company %s could not reach a majority of its owners", m.Company)
	}
	if err := r.AwaitExpiry(ctx); err != nil { // a view must not show an overdue key
		return nil, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isLatest(m) {
		return nil, message.Errorf(message.Unavailable, "a later request has opened the export's view of company %s", m.Company)
	}
	id := viewID{m.Company, m.Token}
	s.release(id) // the view of an earlier attempt, if there is one
	if !s.makeRoom(m.Company) {
		return nil, message.Errorf(message.OutOfMemory, "%d other exports are reading company %s", maxViews, m.Company)
	}

	v, refused := r.ViewKeys(&items[0]) // the item is the range of keys
	if refused != nil {
		return refused.Answer(m), nil
	}
	s.views[id] = &view{v, r, time.Now()}
	a := m.Answer(message.Done, "")
	a.Value = uint64(s.host.ID()) // the view exists only on this node, so the client must read it here
	return a, nil
}

// makeRoom reports whether a company can have another view. At the limit, it releases the least recently used view if that has
// been idle for contendedIdleLimit. The caller holds s.mu.
func (s *server) makeRoom(c message.CompanyID) bool {
	open := slices.DeleteFunc(slices.Collect(maps.Keys(s.views)), func(id viewID) bool { return id.company != c })
	if len(open) < maxViews {
		return true
	}
	oldest := slices.MinFunc(open, func(a, b viewID) int { return s.views[a].used.Compare(s.views[b].used) })
	if time.Since(s.views[oldest].used) < contendedIdleLimit {
		return false
	}
	s.release(oldest)
	return true
}

// read returns the next rows of a view.
func (s *server) read(m *message.Message) (*message.Message, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := viewID{m.Company, m.Token}
	v := s.views[id]
	if v == nil {
		return nil, message.Errorf(message.Missing, "node %s no longer has the export's view of company %s", s.host.ID(), m.Company)
	}
	v.used = time.Now()

	var rows []byte
	var more bool
	err := v.replica.Guard(message.FoundByRead, func() { rows, more = v.Rows(m.Data, m.Size) }) // Data says where to continue
	if err != nil || v.replica.Withdrawal() != nil {                                            // KEYVIEWS4
		s.release(id)
		return nil, message.Errorf(message.Missing, "node %s is repairing its damaged replica of company %s, and has discarded the export's view", s.host.ID(), m.Company)
	}
	a := m.Answer(message.Done, "")
	a.Data = rows
	message.Set(a, message.PinReadReply{RowBytes: uint64(len(rows)), More: more})
	return a, nil
}

// release ends a view. The caller holds s.mu.
func (s *server) release(id viewID) {
	if v := s.views[id]; v != nil {
		v.End()
		delete(s.views, id)
	}
}

// releaseOlder ends the views that were last used before limit.
func (s *server) releaseOlder(limit time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, v := range s.views {
		if v.used.Before(limit) {
			s.release(id)
		}
	}
}
