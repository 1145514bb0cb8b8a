package rpc

import (
	"container/list"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/message"
)

// A leader refuses the requests that it cannot serve soon (message.BusyReply). If clients simply sent those again, the refusals
// would take the time that the leader needs for serving. So excess requests wait in the client instead. There they cost the cluster
// nothing, and one that its caller abandons leaves no work behind.
//
// The first such refusal closes a throttle, which then limits the requests in flight, much as TCP limits its bytes. A further
// refusal lowers the limit, and so does a reply that has been queued for long. Prompt replies raise it.
//
//	THROTTLE1  A throttle delays nothing until the company says that it is overloaded, and opens again once no request waits.
//	THROTTLE2  While nothing comes back, the limit keeps growing. So requests that wait for each other, or for an outage to end,
//	           cannot block the others for long.
//	THROTTLE3  Requests go in order of arrival, except that one with too little time left goes only if no other waits. Under a
//	           lasting overload, the oldest request is always about to time out, so strict order would complete none.

const (
	initialLimit   = 4           // of a throttle that has just closed
	repliesPerSlot = 4           // how many prompt replies raise the limit by one
	relaxInterval  = time.Second // a period without any reply that doubles the limit, or without a need for the throttle that opens it
	// toleratedDelay is how much longer than twice the fastest reply a prompt one may take.
	toleratedDelay = 250 * time.Millisecond
)

// throttle limits a client's changes, or its reads, in one company. The zero value is open. Its waiters are not bounded, because each
// is a blocked caller.
type throttle struct {
	closed atomic.Bool // changes under mu

	mu         sync.Mutex // guards the following
	limit      int
	inFlight   int           // the requests that hold a slot
	replies    int           // the prompt ones since the limit last rose
	fastest    time.Duration // of the replies since the throttle closed; 0 before the first
	lastReply  time.Time     // or refusal
	lastNeeded time.Time     // when a request was last refused, or had to wait for a slot
	waiting    list.List     // of *turn, oldest first
	late       list.List     // of *turn: those that THROTTLE3 has passed over, with the most recent first
}

// turn is a request that waits for a slot.
type turn struct {
	granted chan struct{} // closed when it has a slot
	lateAt  time.Time     // when it has too little time left; zero without a deadline
	in      *list.List    // where it waits; nil once it has a slot
	element *list.Element
}

// throttles has the throttles of one company. Changes and reads are separate, because the leader has a queue for each.
type throttles struct{ changes, reads throttle }

// throttle returns the throttle of a request, or nil if it never waits for one. That is so for the renewal of a lock and for the
// request of a lease holder, because the lock or the lease could expire meanwhile.
func (r *request) throttle() *throttle {
	all := &r.client.throttles
	switch {
	case !r.m.Sheddable() || r.intent.urgent || r.intent.forwarded || int(r.route.company) >= len(all):
		return nil
	case r.outcome.logged:
		return &all[r.route.company].changes
	}
	return &all[r.route.company].reads
}

// join asks for a slot. A request that has been sent before has already waited, and goes first.
func (t *throttle) join(lateAt time.Time, sentBefore bool) *turn {
	t.mu.Lock()
	defer t.mu.Unlock()

	w := &turn{granted: make(chan struct{}), lateAt: lateAt, in: &t.waiting}
	if sentBefore {
		w.element = t.waiting.PushFront(w)
	} else {
		w.element = t.waiting.PushBack(w)
	}
	t.grant()
	if w.in != nil {
		t.lastNeeded = time.Now()
	}
	return w
}

// leave gives up a turn, and its slot if it has one.
func (t *throttle) leave(w *turn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if w.in != nil {
		w.in.Remove(w.element)
		return
	}
	t.inFlight--
	t.grant()
}

// noteReply records how long a request with a slot has waited for its final reply.
func (t *throttle) noteReply(took time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lastReply = time.Now()
	if t.fastest == 0 || took < t.fastest {
		t.fastest = took
	}

	switch {
	case took > 2*t.fastest+toleratedDelay:
		t.limit = max(1, t.limit-1)
	case t.hasWaiters():
		t.replies++
	}
	if t.replies == repliesPerSlot {
		t.replies = 0
		t.limit++
	}
}

// noteOverload records a refusal. hadSlot says whether the throttle has let the refused request pass. If not, that request says
// nothing about the present limit.
func (t *throttle) noteOverload(hadSlot bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lastReply = time.Now()
	t.lastNeeded = t.lastReply
	switch {
	case !t.closed.Load():
		t.closed.Store(true)
		t.limit = initialLimit
		t.fastest = 0
		time.AfterFunc(relaxInterval, t.relax)
	case hadSlot:
		t.limit = max(1, t.limit-1)
	}
}

// relax implements THROTTLE1 and THROTTLE2. It runs periodically while the throttle is closed.
func (t *throttle) relax() {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case !t.hasWaiters() && time.Since(t.lastNeeded) >= relaxInterval:
		t.closed.Store(false)
		return
	case t.hasWaiters() && time.Since(t.lastReply) >= relaxInterval:
		t.limit *= 2
		t.grant()
	}
	time.AfterFunc(relaxInterval, t.relax)
}

func (t *throttle) hasWaiters() bool { return t.waiting.Len()+t.late.Len() > 0 }

// grant hands out the free slots. t.mu is held.
func (t *throttle) grant() {
	for t.hasWaiters() && (t.inFlight < t.limit || !t.closed.Load()) {
		w := t.next()
		w.in.Remove(w.element)
		w.in = nil
		t.inFlight++
		close(w.granted)
	}
}

// next returns the waiter whose turn it is: THROTTLE3. There must be one. t.mu is held.
func (t *throttle) next() *turn {
	now := time.Now()
	for t.waiting.Len() > 0 {
		w := t.waiting.Front().Value.(*turn)
		if w.lateAt.IsZero() || now.Before(w.lateAt) {
			return w
		}
		t.waiting.Remove(w.element)
		w.in = &t.late
		w.element = t.late.PushFront(w)
	}
	return t.late.Front().Value.(*turn)
}

// awaitTurn waits until the request may begin a round. It reports whether the request has ended instead: its time may run out, and
// an earlier attempt may still get its reply.
func (r *request) awaitTurn(ctx context.Context) (end result, over bool) {
	t := r.throttle()
	if t == nil || !t.closed.Load() {
		return result{}, false
	}

	var lateAt time.Time
	if deadline, limited := ctx.Deadline(); limited { // keep a third of the time for the leader
		lateAt = deadline.Add(-deadline.Sub(r.begin) / 3)
	}
	r.turn = t.join(lateAt, r.attempts.started > 0)
	r.attempts.timePassed = true

	for r.turn != nil { // an event can end it
		select {
		case <-r.turn.granted:
			return result{}, false
		case event := <-r.attempts.events:
			if reply, _ := r.handleEvent(ctx, r.attempts.find(event.tag), event); reply != nil {
				return answered(reply), true
			}
		case <-ctx.Done():
			r.outcome.overloaded = true
			return r.unanswered(ctx), true
		}
	}
	return result{}, false
}

// endTurn gives up the request's turn, if it has one. reply is its final reply, or nil.
func (r *request) endTurn(reply *message.Message) {
	if r.turn == nil {
		return
	}
	t := r.throttle()
	if reply != nil {
		t.noteReply(r.attempts.lastDuration)
	}
	t.leave(r.turn)
	r.turn = nil
}
