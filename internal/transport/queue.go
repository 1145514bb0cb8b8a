package transport

import (
	"net"
	"sync"
	"sync/atomic"

	"dmalloc/message"
)

const (
	segmentSize  = 64 << 10 // of the buffers that small frames share
	minZeroCopy  = 16 << 10 // payloads from here on are written from where they lie
	maxWriteSize = 1 << 20  // bytes between two write deadlines
)

var segmentPool = sync.Pool{New: func() any { b := make([]byte, 0, segmentSize); return &b }}

// segment is a piece of the byte stream: many small frames, or a part of a large one.
type segment struct {
	b        []byte
	due      int64        // not to be written before; 0: at once
	requests []requestRef // requests whose frames begin here
	pooled   *[]byte      // where b came from, if from the pool
}

// requestRef names a request: who made it, and under which id.
type requestRef struct {
	src message.NodeID
	id  uint64
}

// queue holds what waits to be written to a connection: frames already encoded, bounded in bytes. Many put. The
// connection's writer takes, or whoever put writes at once by flush, where that does not block: a goroutine less
// is woken then. Who knows that more is to come corks the queue meanwhile, so that all of it is one write.
//
//	put … put ── wake ──▶ take, written     the writer, which may wait for the other side
//	          └─ flush ─▶ direct            what the socket does not take at once is left to the writer
type queue struct {
	maxBytes int
	wake     chan struct{} // one token: there is something to take, or the queue was closed
	inFlight atomic.Int32  // requests that went into it and are not answered

	registering sync.RWMutex // read locked from a request's registration until it is in the queue or refused

	batched bool // it is one of together's; guarded by that one's mutex

	mu        sync.Mutex // guards what follows
	segments  []segment
	unwritten []segment // taken by flush and not written; goes before list
	bytes     int       // in left and list, and taken but not yet written
	tryWrite  func([]byte) (int, bool)
	writing   bool // somebody has taken, and writes
	corks     int
	closed    bool
	unsent    []requestRef // requests that were never taken, once closed
}

type putResult uint8

const (
	putOK putResult = iota
	putFull
	putClosed
	putUnencodable    // the message cannot be encoded
	putTooManyPending // requests are under way
)

func newQueue(maxBytes int) *queue { return &queue{maxBytes: maxBytes, wake: make(chan struct{}, 1)} }

// put appends a frame; its payload is m encoded, if there is one. What a frame points to must not change
// until it is written: payloads belong to the queue from here on, messages are copied. An empty queue
// takes a frame of any size, so that none is too large for ever.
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
	if q.bytes > 0 && q.bytes+size > q.limit(f, size) {
		return putFull, nil
	}
	if m != nil {
		if err := q.encode(f, m, size, due); err != nil {
			return putUnencodable, err
		}
	} else {
		q.appendFrame(f, due)
	}
	return putOK, nil
}

// wakeWriter wakes the writer.
func (q *queue) wakeWriter() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// notify wakes the writer for what was put, unless somebody will flush. It does not wait for that with more than flush
// writes: long answers would fill the queue, and be refused, with nobody to empty it.
func (q *queue) notify() {
	q.mu.Lock()
	held := q.writing || q.corks > 0 && q.bytes <= maxDirectWrite
	q.mu.Unlock()
	if !held {
		q.wakeWriter()
	}
}

// exceedsDirectWrite says whether more waits than flush writes.
func (q *queue) exceedsDirectWrite() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes > maxDirectWrite
}

// cork has tell and flush wait for uncork.
func (q *queue) cork() {
	q.mu.Lock()
	q.corks++
	q.mu.Unlock()
}

// uncork flushes what was put meanwhile.
func (q *queue) uncork() {
	q.mu.Lock()
	q.corks--
	q.mu.Unlock()
	q.flush()
}

// maxDirectWrite is how much is written without the writer: more may well not fit into the socket's buffer.
const maxDirectWrite = 128 << 10

// flush writes what waits, if nobody else does and the socket takes it at once. Otherwise that is the writer's.
func (q *queue) flush() {
	q.mu.Lock()
	if q.corks > 0 || q.writing || q.closed || len(q.unwritten)+len(q.segments) == 0 {
		q.mu.Unlock() // who writes looks again
		return
	}
	n, bytes := 0, 0
	for n < len(q.segments) && q.segments[n].due == 0 {
		bytes += len(q.segments[n].b)
		n++
	}
	if q.tryWrite == nil || len(q.unwritten) > 0 || n < len(q.segments) || bytes > maxDirectWrite {
		q.mu.Unlock()
		q.wakeWriter()
		return
	}
	q.writing = true
	q.unwritten, q.segments = q.segments, q.unwritten // left is empty
	q.mu.Unlock()

	done, all := 0, true
	for i := range q.unwritten { // nobody else touches left while writing is set
		s := &q.unwritten[i]
		var wrote int
		wrote, all = q.tryWrite(s.b)
		done += wrote
		if !all {
			s.b = s.b[wrote:]
			q.unwritten = append(q.unwritten[:0], q.unwritten[i:]...)
			break
		}
		s.recycle()
	}
	if all {
		clear(q.unwritten)
		q.unwritten = q.unwritten[:0]
	}
	q.mu.Lock()
	q.writing = false
	q.bytes -= done
	more := len(q.unwritten)+len(q.segments) > 0 || q.closed
	q.mu.Unlock()
	if more {
		q.wakeWriter()
	}
}

// limit is how much may wait once a frame is queued. Short answers have room of their own, so that a long
// one that finds none can be replaced by a short one that says so.
func (q *queue) limit(f *frame, size int) int {
	switch f.kind {
	case kindAlive, kindReply, kindRelayFailed, kindChunkAck:
		if size <= minZeroCopy {
			return 2 * q.maxBytes
		}
	}
	return q.maxBytes
}

// estimateSize is at least the length of a message's encoding.
func estimateSize(m *message.Message) int {
	return 256 + len(m.Data) + len(m.Text) + len(m.Blocks)*40 + len(m.Path)*5
}

func (q *queue) encode(f *frame, m *message.Message, size int, due int64) error {
	if f.kind == kindReply && len(m.Data) >= minZeroCopy {
		return q.encodeZeroCopy(f, m, size-len(m.Data), due)
	}
	s := q.segmentFor(size, due)
	start := len(s.b)
	b, err := m.Append(f.appendHeader(s.b, 0))
	if err != nil {
		return err // s.b is as it was: what was written behind its end is not seen
	}
	b = append(b, f.relays...)
	putLength(b[start:], len(b)-start-lengthSize)
	s.b = b
	q.bytes += len(b) - start
	if f.kind == kindRequest {
		s.requests = append(s.requests, requestRef{f.src, f.id})
	}
	return nil
}

// encodeZeroCopy encodes an answer with much data, which is written from where it lies: nobody changes an answer's data.
func (q *queue) encodeZeroCopy(f *frame, m *message.Message, size int, due int64) error {
	s := q.segmentFor(size, due)
	start := len(s.b)
	b, at, err := m.AppendAround(f.appendHeader(s.b, 0))
	if err != nil {
		return err
	}
	rest := append(append([]byte(nil), b[at:]...), f.relays...)
	length := at - start + len(m.Data) + len(rest)
	putLength(b[start:], length-lengthSize)
	s.b = b[:at]
	q.bytes += length
	q.segments = append(q.segments, segment{b: m.Data, due: due})
	if len(rest) > 0 {
		s = q.segmentFor(len(rest), due)
		s.b = append(s.b, rest...)
	}
	return nil
}

func putLength(b []byte, n int) {
	b[0], b[1], b[2], b[3] = byte(n), byte(n>>8), byte(n>>16), byte(n>>24)
}

// appendFrame appends an encoded frame. A large payload becomes a segment of its own, where it lies.
func (q *queue) appendFrame(f *frame, due int64) {
	if len(f.parts) > 0 {
		q.appendParts(f, due)
		return
	}
	bodySize := f.bodySize()
	q.bytes += lengthSize + headerSize + bodySize
	need := lengthSize + headerSize + bodySize
	large := len(f.payload) >= minZeroCopy
	if large {
		need -= len(f.payload) + len(f.relays)
	}
	s := q.segmentFor(need, due)
	if f.kind.expectsReply() {
		s.requests = append(s.requests, requestRef{f.src, f.id})
	}
	s.b = append(f.appendHeader(s.b, bodySize), f.prefix...)
	if !large {
		s.b = append(append(s.b, f.payload...), f.relays...)
		return
	}
	q.segments = append(q.segments, segment{b: f.payload, due: due})
	if len(f.relays) > 0 {
		s = q.segmentFor(len(f.relays), due)
		s.b = append(s.b, f.relays...)
	}
}

// appendParts is copy for a payload of several parts.
func (q *queue) appendParts(f *frame, due int64) {
	bodySize := f.bodySize()
	q.bytes += lengthSize + headerSize + bodySize
	s := q.segmentFor(lengthSize+headerSize+len(f.prefix), due)
	if f.kind.expectsReply() {
		s.requests = append(s.requests, requestRef{f.src, f.id})
	}
	s.b = append(f.appendHeader(s.b, bodySize), f.prefix...)
	add := func(p []byte) {
		switch {
		case len(p) >= minZeroCopy:
			q.segments = append(q.segments, segment{b: p, due: due})
		case len(p) > 0:
			s := q.segmentFor(len(p), due)
			s.b = append(s.b, p...)
		}
	}
	add(f.payload)
	for _, p := range f.parts {
		add(p)
	}
	add(f.relays)
}

// segmentFor is the last segment if size more bytes fit there and go at the same moment, or else a new one.
func (q *queue) segmentFor(size int, due int64) *segment {
	if n := len(q.segments); n > 0 {
		if s := &q.segments[n-1]; s.pooled != nil && s.due == due && cap(s.b)-len(s.b) >= size {
			return s
		}
	}
	s := segment{due: due}
	if size > minZeroCopy {
		s.b = make([]byte, 0, size)
	} else {
		s.pooled = segmentPool.Get().(*[]byte)
		s.b = (*s.pooled)[:0]
	}
	q.segments = append(q.segments, s)
	return &q.segments[len(q.segments)-1]
}

// take moves what is due to out, about writeAtOnce bytes of it. With nothing due it says when the first
// will be, 0 if there is none. ok is false once the queue is closed.
func (q *queue) take(now int64, out []segment) (_ []segment, next int64, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return out, 0, false
	}
	if q.writing { // flush, which wakes the writer if it leaves something
		return out, 0, true
	}
	if len(q.unwritten) > 0 {
		out = append(out, q.unwritten...)
		clear(q.unwritten)
		q.unwritten = q.unwritten[:0]
		q.writing = true
		return out, 0, true
	}
	n, bytes := 0, 0
	for n < len(q.segments) && bytes < maxWriteSize && q.segments[n].due <= now {
		bytes += len(q.segments[n].b)
		n++
	}
	if n == 0 && len(q.segments) > 0 {
		return out, q.segments[0].due, true
	}
	out = append(out, q.segments[:n]...)
	rest := copy(q.segments, q.segments[n:])
	clear(q.segments[rest:])
	q.segments = q.segments[:rest]
	q.writing = n > 0
	return out, 0, true
}

// written gives taken segments back.
func (q *queue) written(taken []segment) {
	bytes := 0
	for i := range taken {
		bytes += len(taken[i].b)
	}
	q.mu.Lock()
	q.bytes -= bytes
	q.writing = false
	q.mu.Unlock()
	for i := range taken {
		taken[i].recycle()
		taken[i] = segment{}
	}
}

func (s *segment) recycle() {
	if s.pooled != nil && cap(s.b) == segmentSize {
		*s.pooled = s.b[:0]
		segmentPool.Put(s.pooled)
	}
}

// close ends the queue; what nobody took is dropped. It may be called again.
func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	q.closed = true
	for i := range q.segments {
		q.unsent = append(q.unsent, q.segments[i].requests...)
		q.segments[i].recycle()
	}
	q.segments = nil
	q.wakeWriter()
}

// isClosed says whether the queue is closed.
func (q *queue) isClosed() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.closed
}

// unsentRequests lists the requests of a closed queue of which no byte was taken. Before, it waits for those that have registered
// and came too late for the queue: they find it closed, and are not registered any more.
func (q *queue) unsentRequests() []requestRef {
	q.registering.Lock()
	defer q.registering.Unlock()
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.unsent
}

// appendBuffers are the bytes of segments, for one vectored write.
func appendBuffers(out net.Buffers, taken []segment) net.Buffers {
	for i := range taken {
		out = append(out, taken[i].b)
	}
	return out
}
