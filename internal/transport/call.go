package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"dmalloc/message"
)

// This file is the sending side. A frame goes to the link of its next hop (nextLink), whose dialer provides the send queue of a
// connection (open), and starts dialing if there is none. A request is also registered in t.pending, until its reply arrives.
//
// Putting a frame into a queue writes nothing. flush then writes from the calling goroutine, if that is possible without
// blocking. notify leaves the writing to the connection's writer goroutine instead.

// Sink receives the outcome of requests. Alive is called for each ALIVE message of a request. Done is then called once, with the
// reply or a *LinkError. tag is the value that was passed to Ask. Both methods run on a connection's goroutine and must not
// block.
type Sink interface {
	Alive(tag uint64)
	Done(tag uint64, m *message.Message, err error)
}

// funcSink adapts two functions to a Sink.
type funcSink struct {
	alive func()
	done  func(*message.Message, error)
}

func (f *funcSink) Alive(uint64) {
	if f.alive != nil {
		f.alive()
	}
}

func (f *funcSink) Done(_ uint64, m *message.Message, err error) { f.done(m, err) }

// Funcs returns a Sink for a single request that calls alive and done. alive may be nil.
func Funcs(alive func(), done func(*message.Message, error)) Sink { return &funcSink{alive, done} }

// Ask sends m to a node without blocking, and reports the outcome to s, possibly before it returns. It sets m.Source and
// m.Target, and does not retain m. The returned ID can be passed to Forget.
func (t *Transport) Ask(to message.NodeID, m *message.Message, s Sink, tag uint64) (id uint64) {
	m.Source = t.cfg.Self
	m.Target = to
	f := frame{kind: kindRequest, src: t.cfg.Self, dst: to, urgent: IsUrgent(s)}
	pending := pendingRequest{sink: s, tag: tag, local: true} // local: it is not proxied for a client
	id, e := t.sendRequest(&f, m, pending)
	if e != nil {
		s.Done(tag, nil, e)
	}
	return id
}

// Tell sends a one-way message to a node. An error means that the message was dropped; nil does not mean that it will arrive. If
// this side has no connection to the node but the node has dialed one, Tell uses that instead of opening a second one.
func (t *Transport) Tell(to message.NodeID, m *message.Message) error {
	m.Source = t.cfg.Self
	m.Target = to
	l, e := t.nextLink(to)
	if e != nil {
		t.count(unroutable)
		return e
	}

	f := &frame{kind: kindRequest, src: t.cfg.Self, dst: to}
	inbound := l.accepted.Load() // the connection that the node has dialed to this one, or nil
	isNeighbor := l.node == to
	if inbound != nil && isNeighbor && !l.dialers[classMessage].connected() {
		return t.sendOneWay(l, inbound.queue, f, m)
	}

	q, e := l.dialers[classMessage].open()
	if e != nil {
		t.count(framesDropped)
		return e
	}
	return t.sendOneWay(l, q, f, m)
}

// sendOneWay queues a frame that gets no reply.
func (t *Transport) sendOneWay(l *link, q *queue, f *frame, m *message.Message) error {
	due, lost := l.schedule(f.kind) // applies the link's delay and injected faults
	if lost {
		return nil
	}

	result, _ := q.put(f, m, due)
	if result != putOK {
		t.count(framesDropped)
		return unsent(f.dst, message.Busy, "the connection's send queue is full")
	}
	t.count(framesOut)
	q.flush()
	return nil
}

// Forget cancels a request. Its Sink is not called again, except for a call that is already in progress. The request may still
// be delivered, unless it is waiting for a slow link (TRANSPORT22). Forget ignores unknown IDs, including 0.
func (t *Transport) Forget(id uint64) {
	if id == 0 {
		return
	}
	if w, wasPending := t.pending.remove(id); wasPending {
		w.queue.abandon(id)
	}
}

// Start is like Ask, but takes callbacks, and returns a function that calls Forget.
func (t *Transport) Start(
	to message.NodeID,
	m *message.Message,
	alive func(),
	done func(*message.Message, error),
) (cancel func()) {
	id := t.Ask(to, m, Funcs(alive, done), 0)
	return func() { t.Forget(id) }
}

// Call sends m to a node and waits for the reply. If the request fails or ctx ends first, the error is a *LinkError.
func (t *Transport) Call(
	ctx context.Context,
	to message.NodeID,
	m *message.Message,
	alive func(),
) (*message.Message, error) {
	type outcome struct {
		m   *message.Message
		err error
	}
	got := make(chan outcome, 1)
	cancel := t.Start(to, m, alive, func(m *message.Message, err error) {
		got <- outcome{m, err}
	})

	select {
	case o := <-got:
		return o.m, o.err
	case <-ctx.Done():
		cancel()
		return nil, contextError(ctx, to, "the caller stopped waiting for the reply")
	}
}

// contextError returns the error for a request whose context ended while it waited for the reply.
func contextError(ctx context.Context, to message.NodeID, text string) *LinkError {
	code := message.Canceled
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		code = message.Timeout
	}
	return &LinkError{To: to, Code: code, Sent: true, Text: text, Err: context.Cause(ctx)}
}

// maxInFlightForFlush is the number of requests in flight on a connection up to which each sender flushes its own request. Above
// it, the writer goroutine batches them.
const maxInFlightForFlush = 2

// sendRequest registers w in t.pending, queues the request f, and returns its ID. If m is not nil, its encoding is the payload.
//
// Each request must get exactly one outcome (TRANSPORT5), and whoever removes it from t.pending reports that outcome. So if
// sendRequest returns an error, the caller reports it. Otherwise the reply or the failure of the connection does.
func (t *Transport) sendRequest(f *frame, m *message.Message, w pendingRequest) (uint64, *LinkError) {
	l, e := t.nextLink(f.dst)
	if e != nil {
		t.count(unroutable)
		return 0, e
	}
	q, e := l.dialers[f.kind.class()].open()
	if e != nil {
		e.To = f.dst
		return 0, e
	}
	return t.sendThrough(l, q, f, m, w)
}

// sendThrough is sendRequest for a given queue, whose frames are subject to the conditions of link l.
func (t *Transport) sendThrough(l *link, q *queue, f *frame, m *message.Message, w pendingRequest) (uint64, *LinkError) {
	// Register the request before queuing it, because the reply may arrive before this function returns.
	w.to = f.dst
	w.queue = q
	w.urgent = f.urgent
	// Only proxied requests expire, by the time in started. Reading the clock is the costliest step here, so skip it unless this
	// request or another pending one is proxied.
	if !w.local || t.pending.numProxied.Load() > 0 {
		w.started = t.now()
	}

	// If the connection fails now, its cleanup (unsentRequests) must not take this request for one that was sent. The lock makes
	// the cleanup wait until the request is either queued or rejected.
	q.registering.RLock()
	id, result, lost, err := t.registerAndEnqueue(l, f, m, &w)
	q.registering.RUnlock()
	if result != putOK {
		return 0, t.enqueueError(l, q, f.dst, result, err)
	}
	q.noteRequest()
	if lost { // as on a real network, the sender does not learn of the loss
		return id, nil
	}

	t.count(framesOut)
	if q.inFlight.Load() <= maxInFlightForFlush {
		q.flush()
	} else {
		q.notify() // more requests will probably be queued before the writer runs
	}
	return id, nil
}

// enqueueError returns the error for a request that could not be added to q, the queue of link l. encodeErr is the cause of
// putUnencodable.
func (t *Transport) enqueueError(l *link, q *queue, to message.NodeID, result putResult, encodeErr error) *LinkError {
	switch result {
	case putTooManyPending:
		return unsent(to, message.Busy, "%d requests are already in flight; wait for replies before sending more", t.cfg.Limits.Pending)
	case putUnencodable:
		e := unsent(to, message.InvalidArgument, "cannot encode the request")
		e.Err = encodeErr
		return e
	case putFull:
		t.count(requestsRefused)
		size := message.SizeText(uint64(q.maxBytes))
		return unsent(to, message.Busy, "the send queue is full (%s); wait for replies before sending more", size)
	default: // putClosed
		e := unsent(to, message.Unavailable, "the connection was just lost")
		e.Err = l.dialers[classMessage].lastError()
		return e
	}
}

// registerAndEnqueue adds w to the pending table and the request to its queue. If either step fails, it undoes the other.
//
// lost means that the frame was not queued, but that the caller must not report an error. Either an injected fault dropped the
// frame, or another goroutine has already reported a failure to w's sink or waiter.
func (t *Transport) registerAndEnqueue(
	l *link, f *frame, m *message.Message, w *pendingRequest,
) (id uint64, result putResult, lost bool, err error) {
	id, ok := t.pending.add(w)
	if !ok {
		return 0, putTooManyPending, false, nil
	}
	f.id = id

	due, lost := l.schedule(f.kind) // applies the link's delay and injected faults
	if lost {
		t.reportDropped(f, m)
		// A dropped request stays pending, like one that the network has lost. But if the queue is closed, its cleanup may have
		// run already, and would never fail this request.
		if w.queue.isClosed() {
			result = putClosed
		}
	} else {
		result, err = w.queue.put(f, m, due)
	}

	// The frame was not queued, so take the registration back.
	if result != putOK {
		_, removed := t.pending.remove(id)
		if !removed { // another goroutine has already failed the request
			result = putOK
			lost = true
		}
	}
	return id, result, lost, err
}

// SendRaft queues a Raft batch, the concatenation of parts, for the given incarnation of a node. The caller must not modify the
// parts afterward. An error means that the batch was dropped; nil does not mean that it will arrive.
func (t *Transport) SendRaft(to message.NodeID, incarnation uint64, parts ...[]byte) error {
	f := &frame{
		kind:   kindRaft,
		src:    t.cfg.Self,
		dst:    to,
		prefix: t.incarnationPrefix(incarnation),
	}
	if len(parts) > 0 {
		f.payload = parts[0]
	}
	if len(parts) > 1 {
		f.parts = parts[1:]
	}

	if n := f.bodySize() - len(f.prefix); n > MaxRaft {
		return unsent(to, message.InvalidArgument, "a Raft batch of %d bytes exceeds the limit of %d", n, MaxRaft)
	}
	// Do not return the result directly: a nil *LinkError is not a nil error.
	if e := t.forward(f); e != nil {
		return e
	}
	return nil
}

// incarnationPrefix encodes the receiver's incarnation and this node's, which precede a Raft batch or chunk.
func (t *Transport) incarnationPrefix(incarnation uint64) []byte {
	b := make([]byte, 0, incarnationsSize)
	b = binary.LittleEndian.AppendUint64(b, incarnation)
	return binary.LittleEndian.AppendUint64(b, t.cfg.Incarnation)
}

// forward queues f on the link to its next hop. If that fails, the frame is dropped and counted.
func (t *Transport) forward(f *frame) *LinkError {
	l, e := t.nextLink(f.dst)
	if e != nil {
		t.count(unroutable)
		return e
	}

	due, lost := l.schedule(f.kind) // applies the link's delay and injected faults
	if lost {
		t.reportDropped(f, nil)
		return nil
	}

	q, e := l.dialers[f.kind.class()].open()
	if e != nil {
		t.count(framesDropped)
		e.To = f.dst
		return e
	}

	result, _ := q.put(f, nil, due)
	if result != putOK {
		t.count(framesDropped)
		return unsent(f.dst, message.Busy, "the send queue is full (%s)", message.SizeText(uint64(q.maxBytes)))
	}
	t.count(framesOut)
	q.flush()
	return nil
}

// chunkWaiter waits for the acknowledgment of a snapshot chunk. It implements waiter, whose methods the connection calls.
type chunkWaiter struct{ result chan error }

var errChunkRefused = errors.New("the node refused the chunk")

func (w *chunkWaiter) alive(frame)       {}
func (w *chunkWaiter) fail(e *LinkError) { w.result <- e }

func (w *chunkWaiter) reply(f frame) {
	if len(f.payload) != 1 || f.payload[0] != chunkAccepted {
		w.result <- errChunkRefused
		return
	}
	w.result <- nil
}

// SendChunk sends a snapshot chunk and waits until the given incarnation of the node has accepted it. A stream therefore has one
// chunk in flight at a time, which is all the flow control that snapshots need.
func (t *Transport) SendChunk(ctx context.Context, to message.NodeID, incarnation uint64, payload []byte) error {
	if len(payload) > MaxRaft {
		return unsent(to, message.InvalidArgument, "a chunk of %d bytes exceeds the limit of %d", len(payload), MaxRaft)
	}

	w := &chunkWaiter{result: make(chan error, 1)}
	f := &frame{
		kind:    kindChunk,
		src:     t.cfg.Self,
		dst:     to,
		prefix:  t.incarnationPrefix(incarnation),
		payload: payload,
	}
	id, e := t.sendRequest(f, nil, pendingRequest{waiter: w, local: true})
	if e != nil {
		return e
	}

	// Normally the acknowledgment or a failure of the connection ends the wait. The timeout covers a frame that was lost.
	timeout := time.NewTimer(2 * t.cfg.Limits.WriteTimeout)
	defer timeout.Stop()
	select {
	case err := <-w.result:
		if errors.Is(err, errChunkRefused) {
			return &LinkError{To: to, Code: message.Unavailable, Sent: true, Text: "the Raft snapshot stream was rejected", Err: err}
		}
		return err
	case <-timeout.C:
		t.pending.remove(id)
		return &LinkError{To: to, Code: message.Timeout, Sent: true, Text: "a Raft snapshot chunk was not acknowledged in time"}
	case <-ctx.Done():
		t.pending.remove(id)
		return contextError(ctx, to, "the Raft snapshot transfer was canceled")
	}
}
