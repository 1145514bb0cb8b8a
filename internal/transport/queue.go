package transport

import (
	"encoding/binary"
	"net"
	"sync"
	"sync/atomic"

	"dmalloc/message"
)

const (
	segmentSize  = 64 << 10 // size of the pooled buffers that small frames share
	minZeroCopy  = 16 << 10 // payloads of at least this size are written without copying
	maxWriteSize = 1 << 20  // about the most that the writer takes from its queue at once
)

var segmentPool = sync.Pool{
	New: func() any {
		b := make([]byte, 0, segmentSize)
		return &b
	},
}

// segment is a contiguous part of the outgoing byte stream: many small frames, or a part of a large one.
type segment struct {
	b        []byte
	due      int64        // earliest timestamp for writing it; 0 means immediately
	requests []requestRef // the requests whose frames begin in this segment
	pooled   *[]byte      // the pooled buffer that backs b, if any
}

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
// The bytes that are being written go out first, then those in q.unwritten, and then those in q.segments. Only one goroutine
// writes at a time, and it sets q.writing meanwhile. Small frames are copied into shared segments. A large payload is a segment
// of its own, and is not copied.
type queue struct {
	maxBytes int
	wake     chan struct{} // capacity 1; signals that there are frames to take, or that the queue was closed
	inFlight atomic.Int32  // requests sent through the queue that await a reply

	peer    atomic.Pointer[link] // the node at the other end of a dialed connection; nil until the dial has succeeded
	retired atomic.Bool          // the connection is relayed, and takes no more requests (fallback.go)

	// registering is read-locked by a sender from the registration of its request until that is queued or rejected.
	// unsentRequests locks it to wait for those senders.
	registering sync.RWMutex

	batched bool // a replyBatch lists the queue among those to flush later; guarded by replyBatch.mu

	mu        sync.Mutex               // guards what follows
	segments  []segment                // the frames that wait to be written; put appends to it
	unwritten []segment                // the remainder of a partial flush; written before segments
	bytes     int                      // bytes in unwritten and segments, plus those being written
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

func newQueue(maxBytes int) *queue { return &queue{maxBytes: maxBytes, wake: make(chan struct{}, 1)} }

// put appends a frame, which is not written before the timestamp due. If m is not nil, its encoding is the payload. The queue
// may retain the frame's payload and the Data of a long reply, so the caller must not modify them; everything else is copied. An
// empty queue accepts a frame of any size, so that a frame above the limit can still be sent.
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

	if m == nil {
		q.appendFrame(f, due)
		return putOK, nil
	}
	if err := q.encode(f, m, size, due); err != nil {
		return putUnencodable, err
	}
	return putOK, nil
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
	q.unwritten, q.segments = q.segments, q.unwritten // unwritten is empty
	q.mu.Unlock()

	written := q.writeDirectly()

	q.mu.Lock()
	q.writing = false
	q.bytes -= written
	needsWriter := !q.isEmpty() || q.closed // something is left, or the writer must learn that the queue is closed
	q.mu.Unlock()
	if needsWriter {
		q.wakeWriter()
	}
}

// isEmpty reports whether no segment is waiting to be written. q.mu must be held.
func (q *queue) isEmpty() bool { return len(q.unwritten)+len(q.segments) == 0 }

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

// limit returns how many bytes the queue may hold after f is added. Short replies get extra space, so that a long reply that does
// not fit can be replaced by a short Busy reply.
func (q *queue) limit(f *frame, size int) int {
	switch f.kind {
	case kindAlive, kindReply, kindRelayFailed, kindChunkAck:
		if short := size <= minZeroCopy; short {
			return 2 * q.maxBytes
		}
	}
	return q.maxBytes
}

// estimateSize returns an upper estimate of the size of m's encoding.
func estimateSize(m *message.Message) int {
	const (
		fixedFields  = 256
		blockSize    = 40
		pathNodeSize = 5
	)
	lists := len(m.Blocks)*blockSize + len(m.Path)*pathNodeSize + len(m.NameChecks)*message.NameCheckSize
	return fixedFields + len(m.Data) + len(m.Text) + lists
}

// encode appends a frame whose payload is the encoding of m. size is an upper estimate of the frame's size.
func (q *queue) encode(f *frame, m *message.Message, size int, due int64) error {
	if f.kind == kindReply && len(m.Data) >= minZeroCopy {
		return q.encodeZeroCopy(f, m, size-len(m.Data), due)
	}

	s := q.segmentFor(size, due)
	start := len(s.b)
	b := f.appendHeader(s.b, 0) // the length is set below, once it is known
	b, err := m.Append(b)
	if err != nil {
		return err // s.b keeps its old length, so the partial encoding is discarded
	}

	b = append(b, f.relays...)
	putLength(b[start:], len(b)-start-lengthSize)
	s.b = b
	q.bytes += len(b) - start
	if f.kind == kindRequest { // remember it, so that close can tell which requests were never sent
		s.requests = append(s.requests, requestRef{f.src, f.id})
	}
	return nil
}

// encodeZeroCopy encodes a reply with a long Data field, which becomes a separate segment and is not copied. That is safe because
// the data of a reply is never modified.
func (q *queue) encodeZeroCopy(f *frame, m *message.Message, size int, due int64) error {
	s := q.segmentFor(size, due)
	start := len(s.b)
	b := f.appendHeader(s.b, 0)     // the length is set below, once it is known
	b, at, err := m.AppendAround(b) // encodes all of m except for the bytes of m.Data
	if err != nil {
		return err
	}

	// m.Data belongs at b[at]. Copy what follows it, because that goes into a later segment.
	rest := append([]byte(nil), b[at:]...)
	rest = append(rest, f.relays...)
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

// putLength overwrites the length at the start of an encoded frame.
func putLength(b []byte, n int) {
	binary.LittleEndian.PutUint32(b, uint32(n))
}

// appendFrame appends a frame whose payload is already encoded. A large payload becomes a separate segment and is not copied.
func (q *queue) appendFrame(f *frame, due int64) {
	if len(f.parts) > 0 {
		q.appendParts(f, due)
		return
	}

	bodySize := f.bodySize()
	frameSize := lengthSize + headerSize + bodySize
	q.bytes += frameSize

	// need is what is copied next to the header. For a large payload, that is only the prefix.
	need := frameSize
	large := len(f.payload) >= minZeroCopy
	if large {
		need -= len(f.payload) + len(f.relays)
	}
	s := q.segmentFor(need, due)
	if f.kind.expectsReply() { // remember it, so that close can tell which requests were never sent
		s.requests = append(s.requests, requestRef{f.src, f.id})
	}
	s.b = f.appendHeader(s.b, bodySize)
	s.b = append(s.b, f.prefix...)
	if !large {
		s.b = append(s.b, f.payload...)
		s.b = append(s.b, f.relays...)
		return
	}

	q.segments = append(q.segments, segment{b: f.payload, due: due})
	if len(f.relays) > 0 {
		s = q.segmentFor(len(f.relays), due)
		s.b = append(s.b, f.relays...)
	}
}

// appendParts is appendFrame for a payload with several parts.
func (q *queue) appendParts(f *frame, due int64) {
	bodySize := f.bodySize()
	q.bytes += lengthSize + headerSize + bodySize
	s := q.segmentFor(lengthSize+headerSize+len(f.prefix), due)
	if f.kind.expectsReply() {
		s.requests = append(s.requests, requestRef{f.src, f.id})
	}
	s.b = f.appendHeader(s.b, bodySize)
	s.b = append(s.b, f.prefix...)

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

// segmentFor returns a segment with space for size more bytes. It reuses the last segment if the bytes fit and have the same due
// time.
func (q *queue) segmentFor(size int, due int64) *segment {
	if n := len(q.segments); n > 0 {
		last := &q.segments[n-1]
		fits := cap(last.b)-len(last.b) >= size
		if last.pooled != nil && last.due == due && fits {
			return last
		}
	}

	// A large size gets a buffer of its own, and anything else a pooled one that later frames can share.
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

// take moves up to about maxWriteSize bytes of due segments to out. The caller must pass them to written afterward. If nothing is
// due, next is the due time of the first segment, or 0 if the writer should wait for a wakeup. ok is false once the queue is
// closed.
func (q *queue) take(now int64, out []segment) (_ []segment, next int64, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return out, 0, false
	}
	if q.writing { // flush is writing, and wakes the writer if anything remains
		return out, 0, true
	}

	// The remainder of a partial flush goes first.
	if len(q.unwritten) > 0 {
		out = append(out, q.unwritten...)
		clear(q.unwritten)
		q.unwritten = q.unwritten[:0]
		q.writing = true
		return out, 0, true
	}

	// Count the leading segments that are due.
	n := 0
	bytes := 0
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

// written releases the segments that take returned.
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

// recycle returns the segment's buffer to the pool, if it came from there and still has its original capacity.
func (s *segment) recycle() {
	if s.pooled != nil && cap(s.b) == segmentSize {
		*s.pooled = s.b[:0]
		segmentPool.Put(s.pooled)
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
	for i := range q.segments {
		q.unsent = append(q.unsent, q.segments[i].requests...)
		q.segments[i].recycle()
	}
	q.segments = nil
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
