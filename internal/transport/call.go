package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"dmalloc/message"
)

// Sink is told what becomes of requests: Alive for each ALIVE of one, and then Done, once, with the answer or a
// *LinkError. tag is what was given to Ask with the request. Both run on a connection's goroutine and must not block.
type Sink interface {
	Alive(tag uint64)
	Done(tag uint64, m *message.Message, err error)
}

// funcSink is a Sink for one request.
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

// Funcs makes a Sink for one request of two functions, of which alive may be nil.
func Funcs(alive func(), done func(*message.Message, error)) Sink { return &funcSink{alive, done} }

// Ask sends m to a node and returns at once; s is told what becomes of it, possibly before that. m.Source and
// m.Target are set; m belongs to the caller again when Ask returns. Forget takes the id.
func (t *Transport) Ask(to message.NodeID, m *message.Message, s Sink, tag uint64) (id uint64) {
	m.Source, m.Target = t.cfg.Self, to
	f := frame{kind: kindRequest, src: t.cfg.Self, dst: to}
	id, e := t.sendRequest(&f, m, pendingRequest{sink: s, tag: tag, local: true})
	if e != nil {
		s.Done(tag, nil, e)
	}
	return id
}

// Tell sends m to a node that gives no answer. An error means that it is dropped; no error does not mean that it arrives. It
// takes the connection that the node has dialled rather than make a second one.
func (t *Transport) Tell(to message.NodeID, m *message.Message) error {
	m.Source, m.Target = t.cfg.Self, to
	l, e := t.nextLink(to)
	if e != nil {
		t.count(unroutable)
		return e
	}
	f := &frame{kind: kindRequest, src: t.cfg.Self, dst: to}
	if c := l.accepted.Load(); c != nil && l.node == to && !l.dialers[classMessage].connected() {
		return t.sendOneWay(l, c.queue, f, m)
	}
	q, e := l.dialers[classMessage].open()
	if e != nil {
		t.count(framesDropped)
		return e
	}
	return t.sendOneWay(l, q, f, m)
}

// sendOneWay queues a frame that nobody answers.
func (t *Transport) sendOneWay(l *link, q *queue, f *frame, m *message.Message) error {
	due, lost := l.schedule(f.kind)
	if lost {
		return nil
	}
	if v, _ := q.put(f, m, due); v != putOK {
		t.count(framesDropped)
		return unsent(f.dst, message.Busy, "the connection's send queue is full")
	}
	t.count(framesOut)
	q.flush()
	return nil
}

// Forget gives a request up: its Sink is not told any more what becomes of it, or is just being told. There need be
// no such request, as there is none of id 0.
func (t *Transport) Forget(id uint64) {
	if id != 0 {
		t.pending.remove(id)
	}
}

// Start is Ask and, as cancel, Forget.
func (t *Transport) Start(to message.NodeID, m *message.Message, alive func(), done func(*message.Message, error)) (cancel func()) {
	id := t.Ask(to, m, Funcs(alive, done), 0)
	return func() { t.Forget(id) }
}

// Call is Start for one who waits: for the answer, a *LinkError or the end of ctx.
func (t *Transport) Call(ctx context.Context, to message.NodeID, m *message.Message, alive func()) (*message.Message, error) {
	type outcome struct {
		m   *message.Message
		err error
	}
	got := make(chan outcome, 1)
	cancel := t.Start(to, m, alive, func(m *message.Message, err error) { got <- outcome{m, err} })
	select {
	case o := <-got:
		return o.m, o.err
	case <-ctx.Done():
		cancel()
		return nil, contextError(ctx, to, "the caller stopped waiting for the reply")
	}
}

func contextError(ctx context.Context, to message.NodeID, text string) *LinkError {
	code := message.Canceled
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		code = message.Timeout
	}
	return &LinkError{To: to, Code: code, Sent: true, Text: text, Err: context.Cause(ctx)}
}

// maxInFlightForFlush is up to how many requests under way on a connection are written each by who makes it.
const maxInFlightForFlush = 2

// sendRequest registers who waits and sends a request, whose payload is m encoded if there is one.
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
	// Registered first, for the answer may be faster than we are.
	w.to, w.queue = f.dst, q
	if !w.local || t.pending.numProxied.Load() > 0 { // nothing else expires: the clock costs more than the rest of this
		w.started = t.now()
	}
	q.registering.RLock() // who ends the connection meanwhile waits until it is known whether this went into the queue
	id, v, lost, err := t.registerAndEnqueue(l, f, m, &w)
	q.registering.RUnlock()
	if v == putOK {
		if lost { // as on a real wire: nobody is told
			return id, nil
		}
		t.count(framesOut)
		if q.inFlight.Load() <= maxInFlightForFlush {
			q.flush()
		} else {
			q.notify() // others will follow before the writer runs
		}
		return id, nil
	}
	switch v {
	case putTooManyPending:
		return 0, unsent(f.dst, message.Busy, "%d requests are already in flight; wait for replies before sending more", t.cfg.Limits.Pending)
	case putUnencodable:
		e = unsent(f.dst, message.InvalidArgument, "cannot encode the request")
		e.Err = err
		return 0, e
	case putFull:
		t.count(requestsRefused)
		return 0, unsent(f.dst, message.Busy, "the send queue is full (%s); wait for replies before sending more", message.SizeText(uint64(q.maxBytes)))
	}
	e = unsent(f.dst, message.Unavailable, "the connection was just lost")
	e.Err = l.dialers[classMessage].lastError()
	return 0, e
}

// registerAndEnqueue registers who waits and puts the request into its queue, or does neither.
func (t *Transport) registerAndEnqueue(l *link, f *frame, m *message.Message, w *pendingRequest) (id uint64, v putResult, lost bool, err error) {
	id, ok := t.pending.add(w)
	if !ok {
		return 0, putTooManyPending, false, nil
	}
	f.id = id
	due, lost := l.schedule(f.kind)
	switch {
	case !lost:
		v, err = w.queue.put(f, m, due)
	case w.queue.isClosed():
		v = putClosed
	}
	if v != putOK {
		if _, mine := t.pending.remove(id); !mine { // somebody has told it
			v, lost = putOK, true
		}
	}
	return id, v, lost, err
}

// SendRaft queues a Raft batch for a node's incarnation, in parts that must not change any more. An error
// means that it is dropped; no error does not mean that it arrives.
func (t *Transport) SendRaft(to message.NodeID, incarnation uint64, parts ...[]byte) error {
	f := &frame{kind: kindRaft, src: t.cfg.Self, dst: to, prefix: t.incarnationPrefix(incarnation)}
	switch len(parts) {
	case 0:
	case 1:
		f.payload = parts[0]
	default:
		f.payload, f.parts = parts[0], parts[1:]
	}
	if n := f.bodySize() - len(f.prefix); n > MaxRaft {
		return unsent(to, message.InvalidArgument, "a Raft batch of %d bytes exceeds the limit of %d", n, MaxRaft)
	}
	if e := t.forward(f); e != nil {
		return e
	}
	return nil
}

// incarnationPrefix is what stands before Raft's bytes: for whom they are and from whom.
func (t *Transport) incarnationPrefix(incarnation uint64) []byte {
	b := make([]byte, 0, incarnationsSize)
	b = binary.LittleEndian.AppendUint64(b, incarnation)
	return binary.LittleEndian.AppendUint64(b, t.cfg.Incarnation)
}

// forward sends a frame on its next link. What cannot be sent is dropped and counted.
func (t *Transport) forward(f *frame) *LinkError {
	l, e := t.nextLink(f.dst)
	if e != nil {
		t.count(unroutable)
		return e
	}
	due, lost := l.schedule(f.kind)
	if lost {
		return nil
	}
	q, e := l.dialers[f.kind.class()].open()
	if e != nil {
		t.count(framesDropped)
		e.To = f.dst
		return e
	}
	if v, _ := q.put(f, nil, due); v != putOK {
		t.count(framesDropped)
		return unsent(f.dst, message.Busy, "the send queue is full (%s)", message.SizeText(uint64(q.maxBytes)))
	}
	t.count(framesOut)
	q.flush()
	return nil
}

// chunkWaiter is a chunk that is on its way.
type chunkWaiter struct{ result chan error }

var errChunkRefused = errors.New("the node refused the chunk")

func (w *chunkWaiter) alive(frame)       {}
func (w *chunkWaiter) fail(e *LinkError) { w.result <- e }
func (w *chunkWaiter) reply(f frame) {
	if len(f.payload) != 1 || f.payload[0] != 1 {
		w.result <- errChunkRefused
		return
	}
	w.result <- nil
}

// SendChunk sends a piece of a snapshot and waits until the node's incarnation has taken it: one chunk of
// a stream is under way at a time, which is all the flow control that snapshots need.
func (t *Transport) SendChunk(ctx context.Context, to message.NodeID, incarnation uint64, payload []byte) error {
	if len(payload) > MaxRaft {
		return unsent(to, message.InvalidArgument, "a chunk of %d bytes exceeds the limit of %d", len(payload), MaxRaft)
	}
	w := &chunkWaiter{result: make(chan error, 1)}
	f := &frame{kind: kindChunk, src: t.cfg.Self, dst: to, prefix: t.incarnationPrefix(incarnation), payload: payload}
	id, e := t.sendRequest(f, nil, pendingRequest{waiter: w, local: true})
	if e != nil {
		return e
	}
	timeout := time.NewTimer(2 * t.cfg.Limits.Stall)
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
