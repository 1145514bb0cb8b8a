package pagers

import (
	"bytes"
	"context"
	"fmt"
	"sync"

	"dmalloc/client/documents"
	"dmalloc/internal/core/documents/paging"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// maxPending limits the requests that a node holds at a time, for each step (kind of PAGER request, given in Message.Value). The
// steps are counted separately, so that waiting writers cannot keep out the answers that they wait for. If a step is at the
// limit, nested requests, which the pager's own handlers make, have a further allowance.
const maxPending = 2 * MaxJobs

// server runs a broker while its node leads company 1, which is message.LockCompany.
type server struct {
	host     service.Host
	admitted [message.PagerVerify + 1]chan struct{} // a semaphore for each step; PagerVerify is the last
	nested   chan struct{}                          // a semaphore for the nested requests that exceed admitted

	mu     sync.Mutex // guards the fields below
	broker *broker    // nil until it is needed
	tenure tenure
}

// tenure identifies one period of leadership, by the company's generation and Raft term. It is zero if the node does not lead.
type tenure struct{ generation, term uint64 }

// New returns the service that handles PAGER.
func New(host service.Host) service.Service {
	s := &server{host: host, nested: make(chan struct{}, maxPending)}
	for i := range s.admitted {
		s.admitted[i] = make(chan struct{}, maxPending)
	}
	return service.Service{
		Name:     "pagers",
		Handlers: map[message.Op]service.Handler{message.PAGER: s.handle},
		Tick:     func() { s.current(false) }, // stops the broker if the leadership has ended, and never starts one
	}
}

// current stops the broker of a past tenure, and returns that of the present one, which it starts if create is true.
// It returns nil if the node does not lead.
func (s *server) current(create bool) *broker {
	s.mu.Lock()
	defer s.mu.Unlock()
	var now tenure
	if r := s.host.Replica(message.LockCompany); r != nil && r.Leads() {
		_, now.term, _ = r.Leader()
		now.generation = r.Generation
	}

	if s.broker != nil && now != s.tenure {
		s.broker.stop()
		s.broker = nil
	}
	if s.broker == nil && create && now != (tenure{}) {
		s.broker = newBroker(s.host.Context(), nodeCluster{s.host})
		s.tenure = now
	}
	return s.broker
}

// handle serves PAGER. It passes the request to the broker in a goroutine, because the broker may hold it.
func (s *server) handle(m *message.Message, reply service.Reply) {
	if m.Company != message.LockCompany || m.Value >= uint64(len(s.admitted)) {
		reply(m.Answer(message.InvalidArgument, fmt.Sprintf(
			"PAGER requires company %s and a step below %d", message.LockCompany, len(s.admitted))))
		return
	}
	r := s.host.Route(m, reply) // this node's replica of the company; if it is nil, Route has dealt with m
	if r == nil {
		return
	}
	const create = true
	b := s.current(create)
	if b == nil {
		reply(r.NotLeader(m))
		return
	}

	// Every reply names the broker's node and its Raft term, which is all that PagerLocate asks for.
	a := m.Answer(message.Done, "")
	a.Value = uint64(s.host.ID())
	_, a.Term, _ = r.Leader()
	if m.Value == message.PagerLocate {
		reply(a)
		return
	}

	step := m.Value
	semaphore := s.admit(step, m.Data)
	if semaphore == nil {
		reply(m.Answer(message.Busy, fmt.Sprintf(
			"node %s has reached its limit of %d pending pager requests", s.host.ID(), maxPending)))
		return
	}

	data := bytes.Clone(m.Data) // a job outlasts its request
	serve := func() {
		defer func() { <-semaphore }()
		out := b.serve(step, data)
		a.Data = paging.Encode(out)
		if out.Code != message.Done && b.ctx.Err() != nil { // the broker was stopped, so the client must ask the new leader
			a.Status = message.Retry
			a.Text = "the node no longer leads company 1"
			a.Data = nil
		}
		reply(a)
	}
	if !s.host.Go(serve) {
		<-semaphore
		reply(m.Answer(message.Unavailable, "the node is shutting down"))
	}
}

// admit acquires a semaphore for a request, and returns it for the caller to release. It returns nil if the limit is reached.
func (s *server) admit(step uint64, data []byte) chan struct{} {
	select {
	case s.admitted[step] <- struct{}{}:
		return s.admitted[step]
	default:
	}

	// The step is at its limit. A nested request, which names its parent call, may use the further allowance.
	q := new(paging.Request)
	err := paging.Decode(data, q)
	if err == nil && q.Parent != "" {
		select {
		case s.nested <- struct{}{}:
			return s.nested
		default:
		}
	}
	return nil
}

// nodeCluster implements cluster with the node's own client.
type nodeCluster struct{ service.Host }

func (c nodeCluster) Table(name string) *message.Table { return c.Directory().Table(name) }

func (c nodeCluster) RefreshTables(ctx context.Context) error {
	_, err := c.Heap().RPC.Decided(ctx) // reads the current directory, which also updates the cached one
	return err
}

func (c nodeCluster) Holder(ctx context.Context, namespace string) (uint64, string, error) {
	l, err := c.Heap().GetLock(ctx, message.PagerLock(namespace))
	if message.CodeOf(err) == message.Missing { // the lock is free, and l.Token is 0
		err = nil
	}
	return l.Token, l.Holder, err
}

func (c nodeCluster) Open(namespace, id string, key message.ClientID) (cachedDocument, error) {
	h := c.Heap()
	if key != (message.ClientID{}) {
		h = h.Idempotent(key)
	}
	return documents.OpenCached(h.Store, c.Directory(), namespace, id)
}
