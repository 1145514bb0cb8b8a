package registers

import (
	"slices"
	"sync"
	"time"

	"dmalloc/internal/core/registers"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A coordinator (coordinator.go) runs one operation on the caller's goroutine, but the replies arrive on the transport's
// goroutines. This file carries them from the one to the other:
//
//	coordinator  allocRequest ─▶ transmit                          nextReply ─▶ reply
//	transport                       └─▶ request.Done ─▶ delivery ─▶ mailbox
//
// The mailbox is embedded in the coordinator, so r.mu, r.queue, r.read, r.want and r.wake are its fields. To avoid allocations,
// requests and coordinators are reused. Neither may be reused while a reply to it can still arrive.

// request is one request to a replica, from when it is sent until its reply is processed. The coordinator then reuses it. An
// abandoned request is not reused, because its reply may be arriving. A request can also stand for the pause after a Busy
// reply. Its backoff is then set, and nothing is in flight.
type request struct {
	r           *coordinator
	q           registers.Request // what the operation has asked to send
	begin       time.Time         // when it was sent
	sendsConfig bool              // it is a REGCONF, for a replica that lacks the configuration; q is then sent again
	inUse       bool              // from allocRequest until nextReply has taken its reply
	abandoned   bool              // its reply is no longer awaited
	id          uint64            // for Transport.Forget
	backoff     *time.Timer       // the timer after which q is sent again; nil if there is none
	mayBeQueued func() bool       // from queueTracker; nil until a copy is due
}

// reply is the outcome of one request, as nextReply returns it. Unlike a delivery, it does not refer to the reusable request.
type reply struct {
	q   registers.Request
	a   *message.Message
	err error
	at  time.Time
}

// mailbox queues the replies for a coordinator. It wakes the coordinator when there may be enough of them, not for each one.
type mailbox struct {
	wake chan struct{} // capacity 1

	mu    sync.Mutex // guards what follows
	queue []delivery // Done appends to it, and nextReply empties it once all entries are processed
	read  int        // number of processed entries of queue
	want  int        // number of further replies that wakes the coordinator; set by nextReply, and lowered by Done
}

// delivery is a reply that has not been processed yet.
type delivery struct {
	request *request
	a       *message.Message
	err     error
	at      time.Time
}

// cancel stops waiting for the reply. A concurrent call of Done may still deliver it.
func (req *request) cancel() {
	if req.backoff != nil {
		req.backoff.Stop()
		return
	}
	req.r.rc.rpc.Config.Carrier.Forget(req.id)
}

// Alive implements transport.Sink. Registers do not request signs of life.
func (*request) Alive(uint64) {}

// Done receives the reply to req, and puts it into the mailbox. It implements transport.Sink, and any goroutine may call it. The
// first parameter is the tag that was passed to Transport.Ask, which is not needed here.
func (req *request) Done(_ uint64, a *message.Message, err error) {
	box := &req.r.mailbox
	box.mu.Lock()
	box.queue = append(box.queue, delivery{request: req, a: a, err: err, at: time.Now()})
	box.want--
	needsAttention := err != nil || a.Status != message.Done || req.sendsConfig
	wake := box.want <= 0 || needsAttention
	box.mu.Unlock()
	if wake {
		wait.Signal(box.wake) // does not block
	}
}

// nextReply returns the oldest unprocessed reply. If there is none, it arranges a wake-up for when enough replies have
// arrived to finish the round, or one that needs attention.
func (r *coordinator) nextReply() (reply, bool) {
	r.mu.Lock()
	if r.read == len(r.queue) {
		clear(r.queue)
		r.queue = r.queue[:0]
		r.read = 0
		r.want = r.op.Missing() // the number of replies that the round still needs
		if r.trace != nil {
			r.want = 1 // so that the trace shows when each reply arrived
		}
		r.mu.Unlock()
		return reply{}, false
	}
	got := r.queue[r.read]
	r.read++
	r.mu.Unlock()

	req := got.request
	out := reply{q: req.q, a: got.a, err: got.err, at: got.at}
	if got.err == nil {
		ok := got.a.Status == message.Done
		r.rc.shared.observeReply(req.q.To.Node, got.at.Sub(req.begin), got.at, ok)
		if req.sendsConfig && ok {
			out.err = errRetry // the replica now has the configuration, so make the coordinator send q again
		}
	}
	req.inUse = false
	return out, true
}

// maxInFlight limits the outstanding requests to one replica; beyond it the oldest is abandoned. A backoff timer is never
// counted or abandoned, because nothing else resends to that replica while it runs.
const maxInFlight = 4

// allocRequest returns an unused request for q. If too many requests to the same replica are outstanding, it abandons the oldest.
func (r *coordinator) allocRequest(q registers.Request) *request {
	var free, oldest *request
	inFlight := 0 // to the same replica
	for _, req := range r.requests {
		switch {
		case !req.inUse:
			free = req
		case !req.abandoned && req.backoff == nil && req.q.To == q.To:
			inFlight++
			if oldest == nil || req.begin.Before(oldest.begin) {
				oldest = req
			}
		}
	}
	if inFlight >= maxInFlight {
		oldest.cancel()
		oldest.abandoned = true
	}

	if free == nil {
		free = &request{r: r}
		r.requests = append(r.requests, free)
	}
	free.q = q
	free.sendsConfig = false
	free.inUse = true
	free.abandoned = false
	free.backoff = nil
	free.mayBeQueued = nil
	return free
}

// isQueued reports whether a copy of q would only lengthen the queue of a slow link.
func (r *coordinator) isQueued(q registers.Request) bool {
	return slices.ContainsFunc(r.requests, func(req *request) bool {
		inFlight := req.inUse && !req.abandoned && req.backoff == nil
		if !inFlight || req.q.To != q.To || req.q.ID != q.ID {
			return false
		}
		if req.mayBeQueued == nil {
			req.mayBeQueued = r.rc.rpc.TrackQueue(q.To.Node, req.id, req.begin)
		}
		return req.mayBeQueued()
	})
}

// sendRequest sends one request of the operation.
func (r *coordinator) sendRequest(q registers.Request, now time.Time) {
	m := &r.m
	*m = message.Message{Op: message.REGGET, Source: message.NoNode, Length: message.KnowsLayouts}
	m.SetReplica(q.Epoch, q.To.Incarnation)
	switch q.Kind {
	case registers.GetTag:
		m.Op = message.REGTAG
	case registers.Put:
		m.Op = message.REGPUT
		m.SetTag(q.Tag)
		m.Data = q.Value
	default: // registers.Get
		m.Size = min(q.MaxValueSize, message.MaxData)
		if r.brief {
			m.Size = min(m.Size, message.ShortData)
		}
		oneRound, twoRounds := TakeReadCounts(r.rc) // for the node's statistics
		m.SetReadCounts(oneRound, twoRounds)
		m.SetRegisterPause(r.pause)
	}
	m.SetRegister(q.Register)
	r.transmit(r.allocRequest(q), m, now)
}

// transmit sends m to the replica of req. The reply arrives in req.Done.
func (r *coordinator) transmit(req *request, m *message.Message, now time.Time) {
	to := req.q.To.Node
	m.Target = to
	m.Final = to // the node for which the message is meant, even if others relay it
	if r.trace != nil {
		m.Flags |= message.Traced
		r.traceMessage(m)
	}
	req.begin = now
	req.id = r.rc.rpc.Config.Carrier.Ask(to, m, req, 0)
}

// close cancels the outstanding requests. If there were none, it returns the coordinator to the pool.
func (r *coordinator) close() {
	r.timer.Stop()

	// Late replies still update the replica statistics.
	for {
		if _, ok := r.nextReply(); !ok {
			break
		}
	}

	inFlight := false
	for _, req := range r.requests {
		if req.inUse {
			inFlight = true
			req.cancel()
		}
		req.q = registers.Request{}
	}
	if inFlight {
		return // a reply may be arriving, which must not reach the mailbox of another operation
	}

	// Leave no pending wake-up and no references for the next operation.
	select {
	case <-r.wake:
	default:
	}
	pool := &r.rc.shared.coordinators
	r.rc = RegisterClient{}
	r.op = nil
	r.place = nil
	r.trace = nil
	r.m = message.Message{}
	r.deferred = nil
	r.busy = nil
	r.configSent = nil
	r.failed = nil
	r.permanentErr = nil
	pool.Put(r)
}
