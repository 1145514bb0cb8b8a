package transport

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/message"
)

// This file matches replies to the requests that this side has sent. There are two kinds of request. A local one has a caller in
// this process, which cancels it when it stops waiting. A proxied one is a client's request that this node has passed on to
// another node. No caller cancels that, so the table limits the number of proxied requests, and lets them expire.

// waiter receives the raw reply frames for a snapshot chunk or a proxied request. No method is called after reply or fail. Frames
// are passed by value, because a pointer would make every incoming frame escape to the heap.
type waiter interface {
	alive(f frame)
	reply(f frame)
	fail(e *LinkError)
}

// pendingRequest is a request that awaits its reply.
type pendingRequest struct {
	// Either sink or waiter receives the outcome. A sink gets the decoded reply together with tag, and a waiter the raw frame.
	sink    Sink
	tag     uint64
	waiter  waiter
	to      message.NodeID
	local   bool   // true if a local caller made it, and will cancel it; false if it is proxied for a client, and will expire
	urgent  bool   // it was sent ahead of other frames, if it could be
	queue   *queue // the queue that it was sent through
	started int64  // when it was sent, as a timestamp; may be 0 for a local request, which does not expire
}

func (w *pendingRequest) alive(f frame) {
	if w.sink != nil {
		w.sink.Alive(w.tag)
		return
	}
	w.waiter.alive(f)
}

func (w *pendingRequest) reply(f frame) {
	if w.sink == nil {
		w.waiter.reply(f)
		return
	}
	m, err := message.Decode(f.payload)
	if err != nil {
		w.fail(&LinkError{To: w.to, Code: message.Internal, Sent: true, Text: "cannot decode the reply", Err: err})
		return
	}
	w.sink.Done(w.tag, m, nil)
}

func (w *pendingRequest) fail(e *LinkError) {
	if w.sink != nil {
		w.sink.Done(w.tag, nil, e)
		return
	}
	w.waiter.fail(e)
}

// proxiedTimeout is how long a proxied request may wait for its reply while the table is crowded (more than a quarter full).
// Otherwise it may wait longer, because some requests, such as a snapshot, can take more time than this.
const proxiedTimeout = int64(time.Minute)

// pendingTable matches replies to requests by ID. It holds at most limit requests; further ones fail with Busy.
type pendingTable struct {
	limit      int
	numProxied atomic.Int32 // requests that are not local

	mu         sync.Mutex // guards what follows
	lastID     uint64
	requests   map[uint64]pendingRequest
	lastExpiry int64 // timestamp of the last scan for expired requests
}

// newPendingTable starts with a random ID, so that a reply to a request from before a restart matches nothing.
func newPendingTable(limit int) *pendingTable {
	return &pendingTable{limit: limit, lastID: rand.Uint64(), requests: map[uint64]pendingRequest{}}
}

// add registers a request under a new ID, unless the table is full. It also fails the proxied requests that have expired.
func (p *pendingTable) add(w *pendingRequest) (id uint64, ok bool) {
	p.mu.Lock()
	now := w.started // the caller has just set it; it is 0 only if there are no proxied requests to expire
	expired := p.removeExpired(now)

	// Proxied requests may take only half of the table, so that clients cannot crowd out the node's own.
	hasSpace := len(p.requests) < p.limit
	ok = hasSpace && (w.local || int(p.numProxied.Load()) <= p.limit/2)
	if ok {
		p.lastID++
		if p.lastID == 0 { // ID 0 is reserved for one-way messages
			p.lastID++
		}
		id = p.lastID
		p.requests[id] = *w
		w.queue.inFlight.Add(1)
		if !w.local {
			p.numProxied.Add(1)
		}
	}
	p.mu.Unlock()

	for i := range expired {
		old := &expired[i]
		old.fail(&LinkError{To: old.to, Code: message.Timeout, Sent: true, Text: "no reply was received"})
	}
	return id, ok
}

// removeExpired removes and returns the proxied requests that have timed out. They need a timeout because no local caller cancels
// them. It scans the table at most four times per proxiedTimeout. p.mu must be held.
func (p *pendingTable) removeExpired(now int64) (expired []pendingRequest) {
	if now-p.lastExpiry < proxiedTimeout/4 {
		return nil
	}
	p.lastExpiry = now

	crowded := len(p.requests) > p.limit/4
	for id, w := range p.requests {
		proxied, ok := w.waiter.(*proxiedRequest)
		if ok && !crowded && proxied.mayOverstay() { // its client is still connected, and far from its limit
			continue
		}
		if !w.local && now-w.started > proxiedTimeout {
			expired = append(expired, w)
			p.delete(id, w)
		}
	}
	return expired
}

// get returns the request with the given ID, provided that it was sent to node from.
func (p *pendingTable) get(id uint64, from message.NodeID) (pendingRequest, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w, ok := p.requests[id]
	return w, ok && w.to == from
}

// find returns a request, whichever node it was sent to. Its queue is nil if it is not pending.
func (p *pendingTable) find(id uint64) pendingRequest {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.requests[id]
}

// take is like get, but also removes the request.
func (p *pendingTable) take(id uint64, from message.NodeID) (pendingRequest, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w, ok := p.requests[id]
	if plantedMix { // a planted bug, only in a test: give the reply to another request. plantedAnyone below is one too.
		for other, o := range p.requests {
			if other != id && o.to == from {
				id = other
				w = o
				ok = true
				break
			}
		}
	}

	wrongNode := w.to != from && !plantedAnyone
	if !ok || wrongNode {
		return pendingRequest{}, false
	}
	p.delete(id, w)
	return w, true
}

// delete removes a request and updates the counts. p.mu must be held.
func (p *pendingTable) delete(id uint64, w pendingRequest) {
	delete(p.requests, id)
	w.queue.inFlight.Add(-1)
	if !w.local {
		p.numProxied.Add(-1)
	}
}

// remove removes a request, whichever node it was sent to, and reports whether it was present.
func (p *pendingTable) remove(id uint64) (pendingRequest, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w, ok := p.requests[id]
	if ok {
		p.delete(id, w)
	}
	return w, ok
}

// failQueue fails all requests that were sent through q, which is closed. unsent holds the IDs of those that never left the
// queue. why makes the error for each request.
func (p *pendingTable) failQueue(q *queue, unsent map[uint64]bool, why func(to message.NodeID, sent bool) *LinkError) {
	type lostRequest struct {
		request pendingRequest
		sent    bool
	}
	var all []lostRequest

	p.mu.Lock()
	for id, w := range p.requests {
		if w.queue == q {
			all = append(all, lostRequest{request: w, sent: !unsent[id]})
			p.delete(id, w)
		}
	}
	p.mu.Unlock()

	for i := range all {
		lost := &all[i]
		lost.request.fail(why(lost.request.to, lost.sent))
	}
}
