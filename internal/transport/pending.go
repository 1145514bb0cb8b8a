package transport

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/message"
)

// waiter is who waits for frames: for a chunk, or as a client whose request this node passed on. After answer or fail
// it is told nothing more. Frames come by value: each that is read would else be made on the heap.
type waiter interface {
	alive(f frame)
	reply(f frame)
	fail(e *LinkError)
}

// pendingRequest is a request under way.
type pendingRequest struct {
	sink    Sink // who made it; nil: waiter did
	tag     uint64
	waiter  waiter
	to      message.NodeID
	local   bool   // its caller will cancel it; others expire
	queue   *queue // the queue it went into
	started int64  // where something may expire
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

// proxiedTimeout is how long a relayed request of a client may stay unanswered.
const proxiedTimeout = int64(time.Minute)

// pendingTable finds the request of an answer. It is bounded: beyond that, requests are Busy.
type pendingTable struct {
	limit      int
	numProxied atomic.Int32 // requests that are not ours

	mu         sync.Mutex // guards what follows
	lastID     uint64
	requests   map[uint64]pendingRequest
	lastExpiry int64 // when the expired were last looked for
}

// The first id is random: an answer to a request of this node's last life must find nothing.
func newPendingTable(limit int) *pendingTable {
	return &pendingTable{limit: limit, lastID: rand.Uint64(), requests: map[uint64]pendingRequest{}}
}

func (p *pendingTable) add(w *pendingRequest) (id uint64, ok bool) {
	p.mu.Lock()
	old := p.removeExpired(w.started)
	ok = len(p.requests) < p.limit
	if ok {
		if p.lastID++; p.lastID == 0 { // which is no request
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
	for i := range old {
		w := &old[i]
		w.fail(&LinkError{To: w.to, Code: message.Timeout, Sent: true, Text: "no reply was received"})
	}
	return id, ok
}

// removeExpired removes, now and then, clients' requests that nothing will answer any more: theirs are the only
// ones that nobody here cancels.
func (p *pendingTable) removeExpired(now int64) (old []pendingRequest) {
	if now-p.lastExpiry < proxiedTimeout/4 {
		return nil
	}
	p.lastExpiry = now
	for id, w := range p.requests {
		if !w.local && now-w.started > proxiedTimeout {
			old = append(old, w)
			p.delete(id, w)
		}
	}
	return old
}

// get finds a request that a node may answer.
func (p *pendingTable) get(id uint64, from message.NodeID) (pendingRequest, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w, ok := p.requests[id]
	return w, ok && w.to == from
}

// take removes a request that a node answers.
func (p *pendingTable) take(id uint64, from message.NodeID) (pendingRequest, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w, ok := p.requests[id]
	if plantedMix {
		for other, o := range p.requests {
			if other != id && o.to == from {
				id, w, ok = other, o, true
				break
			}
		}
	}
	if !ok || w.to != from && !plantedAnyone {
		return pendingRequest{}, false
	}
	p.delete(id, w)
	return w, true
}

// delete is called with mu held.
func (p *pendingTable) delete(id uint64, w pendingRequest) {
	delete(p.requests, id)
	w.queue.inFlight.Add(-1)
	if !w.local {
		p.numProxied.Add(-1)
	}
}

// remove forgets a request, and says whether it was still there.
func (p *pendingTable) remove(id uint64) (pendingRequest, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w, ok := p.requests[id]
	if ok {
		p.delete(id, w)
	}
	return w, ok
}

// failQueue fails what went through a queue that is closed now. Those in unsent were never taken from it.
func (p *pendingTable) failQueue(q *queue, unsent map[uint64]bool, why func(to message.NodeID, sent bool) *LinkError) {
	type lost struct {
		w    pendingRequest
		sent bool
	}
	var all []lost
	p.mu.Lock()
	for id, w := range p.requests {
		if w.queue == q {
			all = append(all, lost{w, !unsent[id]})
			p.delete(id, w)
		}
	}
	p.mu.Unlock()
	for i := range all {
		l := &all[i]
		l.w.fail(why(l.w.to, l.sent))
	}
}
