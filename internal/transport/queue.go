package transport

import (
	"net"
	"sync"
	"sync/atomic"

	"dmalloc/message"
)

// requestRef identifies a request by its source node and ID.
type requestRef struct {
	src message.NodeID
	id  uint64
}

// queue is the send queue of a connection. It holds encoded frames and is bounded in bytes. Any goroutine may call put. The
// frames leave in one of two ways: the connection's writer goroutine takes them, or the sender calls flush, which tries a
// non-blocking write and so avoids waking the writer. A sender that expects more frames corks the queue, which holds back writes
// until it is uncorked, so that the frames all go out in one write.
//
//	put … put ── wake ──▶ take, written     the writer, which may block on the peer
//	          └─ flush ─▶ tryWrite          what the socket does not accept at once is left to the writer
//
// The bytes that are being written go out first, then those in q.unwritten, those in q.ahead, and those in q.segments. Only one
// goroutine writes at a time, and it sets q.writing meanwhile.
type queue struct {
	maxBytes int
	wake     chan struct{} // capacity 1; signals that there are frames to take, or that the queue was closed
	inFlight atomic.Int32  // requests sent through the queue that await a reply

	peer    atomic.Pointer[link] // the node at the other end of a dialed connection; nil until the dial has succeeded
	retired atomic.Bool          // the connection has been replaced, and takes no more requests (challenge.go)

	unanswered atomic.Bool   // a request has been sent since the last reply arrived
	asked      chan struct{} // capacity 1; signals that unanswered has been set

	// registering is read-locked by a sender from the registration of its request until that is queued or rejected.
	// unsentRequests locks it to wait for those senders.
	registering sync.RWMutex

	batched bool // a replyBatch lists the queue among those to flush later; guarded by replyBatch.mu

	mu        sync.Mutex               // guards what follows
	segments  frameList                // the frames that wait for their turn
	ahead     frameList                // short frames that wait neither for those nor for the window
	unwritten []segment                // the remainder of a partial flush
	bytes     int                      // in the three above, plus those being written
	shared    *replyBudget             // also counts bytes; nil unless the queue has a node's replies to a client
	pacer     *pacer                   // nil unless the connection is paced
	tryWrite  func([]byte) (int, bool) // writes without blocking, and reports whether it wrote all; nil if unsupported
	writing   bool                     // the writer or flush is writing
	corks     int                      // calls of cork that have not been undone
	closed    bool
	unsent    []requestRef // set by close: the requests that were still in segments, and so were certainly not sent
}

// putResult tells whether a frame was queued, or why not.
type putResult uint8

const (
	putOK             putResult = iota
	putFull                     // the queue is full
	putClosed                   // the queue is closed
	putUnencodable              // the message cannot be encoded
	putTooManyPending           // the pending table is full
)

func newQueue(maxBytes int) *queue {
	return &queue{maxBytes: maxBytes, wake: make(chan struct{}, 1), asked: make(chan struct{}, 1)}
}

// put appends a frame, which is not written before the timestamp due. If m is not nil, its encoding is the payload. The queue
// may retain a long payload and the Data of a long reply, so the caller must not modify them; everything else is copied.
func (q *queue) put(f *frame, m *message.Message, due int64) (putResult, error) {
	size := lengthSize + headerSize + f.bodySize()
	if m != nil {
		size += estimateSize(m)
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return putClosed, nil
	}
	if !q.hasSpace(f.kind, size) {
		return putFull, nil
	}

	list := &q.segments
	if f.urgent && q.pacer != nil && size <= minZeroCopy {
		list = &q.ahead
		if f.kind == kindRequest {
			f.kind = kindUrgent
		}
	}
	if m == nil {
		q.count(list.addFrame(f, due))
		return putOK, nil
	}

	added, err := list.addMessage(f, m, size, due)
	if err != nil {
		return putUnencodable, err
	}
	q.count(added)
	return putOK, nil
}

// hasSpace reports whether the queue may take a frame. Short replies get extra space, so that a long reply that does not fit can
// be replaced by a short Busy reply. The queue's own limit does not apply to its only frame, so that a frame above the limit can
// still be sent. q.mu must be held.
func (q *queue) hasSpace(k kind, size int) bool {
	shortReply := k.isReply() && size <= minZeroCopy
	limit := q.maxBytes
	if shortReply {
		limit *= 2
	}

	total := q.bytes + size
	withinOwn := q.bytes == 0 || total <= limit
	return withinOwn && (q.shared == nil || total <= q.shared.allowance(shortReply))
}

// count records that the queue has grown or shrunk. q.mu must be held.
func (q *queue) count(bytes int) {
	q.bytes += bytes
	if q.shared != nil {
		q.shared.used.Add(int64(bytes))
	}
}

// wakeWriter wakes the writer goroutine unconditionally, unlike notify. It does not block.
func (q *queue) wakeWriter() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// notify wakes the writer, unless a write is in progress or an uncork will flush the queue. It ignores the cork once more than
// maxDirectWrite bytes are queued: otherwise long replies would fill the queue and be refused while nothing drains it.
func (q *queue) notify() {
	q.mu.Lock()
	willFlush := q.corks > 0 && q.bytes <= maxDirectWrite
	held := q.writing || willFlush
	q.mu.Unlock()
	if !held {
		q.wakeWriter()
	}
}

// exceedsDirectWrite reports whether the queue holds more than flush would write.
func (q *queue) exceedsDirectWrite() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes > maxDirectWrite
}

// hasFrames reports whether anything is waiting or being written.
func (q *queue) hasFrames() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes > 0
}

// cork defers the effect of notify and flush until the matching uncork.
func (q *queue) cork() {
	q.mu.Lock()
	q.corks++
	q.mu.Unlock()
}

// uncork undoes one cork and flushes the queue.
func (q *queue) uncork() {
	q.mu.Lock()
	q.corks--
	q.mu.Unlock()
	q.flush()
}

// maxDirectWrite is the most that flush writes itself. More is unlikely to fit in the socket's buffer.
const maxDirectWrite = 128 << 10

// flush writes the queued frames from the calling goroutine, without blocking. It wakes the writer for whatever it cannot write.
func (q *queue) flush() {
	q.mu.Lock()
	inUse := q.corks > 0 || q.writing
	if inUse || q.closed || q.isEmpty() {
		q.mu.Unlock() // whoever has corked the queue or is writing checks it again afterward
		return
	}
	if !q.canWriteDirectly() {
		q.mu.Unlock()
		q.wakeWriter()
		return
	}
	// Move the frames to unwritten, and write them without the lock. Other senders can meanwhile add to segments.
	q.writing = true
	q.unwritten = q.pop(0, q.unwritten) // unwritten is empty
	q.mu.Unlock()

	written := q.writeDirectly()

	q.mu.Lock()
	q.writing = false
	q.count(-written)
	needsWriter := !q.isEmpty() || q.closed // something is left, or the writer must learn that the queue is closed
	q.mu.Unlock()
	if needsWriter {
		q.wakeWriter()
	}
}

// isEmpty reports whether no segment is waiting to be written. q.mu must be held.
func (q *queue) isEmpty() bool { return len(q.unwritten)+len(q.ahead)+len(q.segments) == 0 }

// canWriteDirectly reports whether flush may try to write the whole queue itself. q.mu must be held.
func (q *queue) canWriteDirectly() bool {
	if q.tryWrite == nil || len(q.unwritten) > 0 {
		return false
	}

	bytes := 0
	for i := range q.segments {
		if q.segments[i].due != 0 {
			return false // only the writer waits for a delayed frame
		}
		bytes += len(q.segments[i].b)
	}
	return bytes <= maxDirectWrite
}

// writeDirectly writes as much of q.unwritten as the socket accepts, leaves the rest there, and returns the number of bytes
// written. The caller must have set q.writing, which keeps other goroutines away from q.unwritten.
func (q *queue) writeDirectly() (written int) {
	for i := range q.unwritten {
		s := &q.unwritten[i]
		n, all := q.tryWrite(s.b)
		written += n
		if !all {
			s.b = s.b[n:]
			q.unwritten = append(q.unwritten[:0], q.unwritten[i:]...)
			return written
		}
		s.recycle()
	}

	clear(q.unwritten)
	q.unwritten = q.unwritten[:0]
	return written
}

// take moves the bytes that may be written now to out. The caller must pass them to written afterward. If there are none, next
// is when the writer should look again, or 0 if it should wait for a wakeup. An error ends the connection.
func (q *queue) take(now int64, out []segment) (_ []segment, next int64, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return out, 0, errClosedLocally
	}
	if q.writing { // flush is writing, and wakes the writer if anything remains
		return out, 0, nil
	}

	if len(q.unwritten) > 0 {
		out = append(out, q.unwritten...)
		clear(q.unwritten)
		q.unwritten = q.unwritten[:0]
	} else {
		out = q.pop(now, out)
	}
	q.writing = len(out) > 0

	switch {
	case q.writing || len(q.segments) == 0:
		return out, 0, nil
	case q.pacer != nil:
		next, err = q.pacer.awaitPong(now)
		return out, next, err
	}
	return out, q.segments[0].due, nil
}

// pop moves the bytes for one write to out, up to about maxWriteSize. q.mu must be held.
func (q *queue) pop(now int64, out []segment) []segment {
	if q.pacer != nil {
		return q.popPaced(out)
	}

	taken := 0
	for bytes := 0; taken < len(q.segments) && q.segments[taken].due <= now && bytes < maxWriteSize; {
		n, size := q.segments[taken:].firstRun()
		taken += n
		bytes += size
	}
	return q.segments.move(taken, out)
}

// written releases the segments that take returned.
func (q *queue) written(taken []segment) {
	bytes := 0
	for i := range taken {
		bytes += len(taken[i].b)
	}

	q.mu.Lock()
	q.count(-bytes)
	q.writing = false
	q.mu.Unlock()

	for i := range taken {
		taken[i].recycle()
		taken[i] = segment{}
	}
}

// close closes the queue and drops the segments that have not been taken. It is idempotent.
func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}

	q.closed = true
	q.segments.drop(func(h header) bool {
		if h.kind.expectsReply() {
			q.unsent = append(q.unsent, requestRef{h.src, h.id})
		}
		return true
	})
	q.segments = nil
	q.ahead = nil
	if q.shared != nil {
		q.shared.used.Add(-int64(q.bytes))
		q.shared = nil
	}
	q.wakeWriter()
}

// isClosed reports whether the queue is closed.
func (q *queue) isClosed() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.closed
}

// unsentRequests returns the requests in a closed queue of which no byte was taken. It first waits for senders that have
// registered a request but not yet queued it. They find the queue closed and unregister the request, so it is not mistaken for
// one that was sent.
func (q *queue) unsentRequests() []requestRef {
	q.registering.Lock()
	defer q.registering.Unlock()
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.unsent
}

// appendBuffers appends the bytes of the segments to out, for a vectored write.
func appendBuffers(out net.Buffers, taken []segment) net.Buffers {
	for i := range taken {
		out = append(out, taken[i].b)
	}
	return out
}
