package recorder

import (
	"encoding/json"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/observe/trace"
	"dmalloc/message"
)

const (
	capacity = 16384           // events in the ring, about 3 MB
	maxBatch = 2048            // events in a reply, which keeps it below message.MaxData
	linger   = 5 * time.Second // RECORDER2, RECORDER4
)

// Recorder records the events of one node. It is safe for concurrent use. A nil Recorder is always off.
type Recorder struct {
	on   atomic.Bool
	node message.NodeID
	run  uint64 // identifies this process in cursors; random, not 0, and small enough for a JSON number
	host string

	mu              sync.Mutex    // guards the fields below
	since           time.Time     // when recording began
	until           time.Time     // when it ends, unless a request extends it
	heartbeatsUntil time.Time     // the same for the recording of Raft's heartbeats
	ring            []trace.Event // grows up to capacity; event number n is at (n-base) % capacity
	base, next      uint64        // the numbers of the first event since recording began, and of the next one
}

// New returns the recorder of a node. It is off, unless the node has restarted (RECORDER4).
func New(node message.NodeID, restarted bool) *Recorder {
	// The host name tells a trace which nodes share a clock. Without it, the trace marks this node's times as estimates.
	host, _ := os.Hostname()
	r := &Recorder{node: node, run: rand.Uint64()>>11 | 1, host: host} // 53 random bits, and never 0
	if restarted {
		r.extend(time.Now())
		r.Record(trace.Event{Kind: trace.Start})
	}
	return r
}

// On reports whether events are being recorded. A hook calls it before it builds an event (RECORDER1).
func (r *Recorder) On() bool { return r != nil && r.on.Load() }

// Record adds an event, with the node's ID and the current time.
func (r *Recorder) Record(e trace.Event) {
	if !r.On() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if !r.on.Load() { // it has expired meanwhile
		return
	}
	if isHeartbeat(&e) && now.After(r.heartbeatsUntil) {
		return
	}

	e.Node = r.node
	e.US = r.micros(now)
	if len(r.ring) < capacity {
		r.ring = append(r.ring, e)
	} else {
		r.ring[(r.next-r.base)%capacity] = e
	}
	r.next++
}

func isHeartbeat(e *trace.Event) bool {
	return e.Kind == trace.Heartbeat || e.Kind == trace.HeartbeatAck
}

// micros returns t as a Unix time in microseconds. It measures from the start of the recording on the monotonic clock, so the
// result does not jump if the wall clock is set meanwhile. r.mu is held.
func (r *Recorder) micros(t time.Time) int64 { return r.since.Add(t.Sub(r.since)).UnixMicro() }

// extend starts or continues the recording. r.mu is held, or r is not shared yet.
func (r *Recorder) extend(now time.Time) {
	wasOn := r.on.Swap(true)
	if !wasOn {
		r.since = now
		r.base = r.next
	}
	r.until = now.Add(linger)
}

// Expire ends a recording that nobody follows any more (RECORDER2). The node calls it at every tick.
func (r *Recorder) Expire() {
	if !r.On() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Now().After(r.until) {
		r.on.Store(false)
		r.ring = nil
	}
}

// Fetch returns the events that q asks for, and keeps the recorder on.
func (r *Recorder) Fetch(q trace.Query) trace.Batch {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	r.extend(now)
	if q.Heartbeats {
		r.heartbeatsUntil = r.until
	}

	b := trace.Batch{SinceUS: r.since.UnixMicro(), NowUS: r.micros(now), Host: r.host}
	// Find the number n of the first event to return. The cursor in q names a process (Run), and the next event that the client
	// needs (Next). Events that the ring has overwritten count as missed.
	n := r.next - uint64(len(r.ring)) // the number of the oldest event in the ring
	if q.Run == r.run {               // the cursor is from this process
		b.Missed = n - min(n, q.Next)
		n = min(max(n, q.Next), r.next)
	} else { // a new client, or one that followed an earlier process
		b.Missed = n - r.base
	}

	for ; n < r.next && len(b.Events) < maxBatch; n++ {
		if e := &r.ring[(n-r.base)%capacity]; q.Heartbeats || !isHeartbeat(e) {
			b.Events = append(b.Events, *e)
		}
	}
	b.Cursor = trace.Cursor{Run: r.run, Next: n}
	b.More = n < r.next
	return b
}

// Handle serves TRACE.
func (r *Recorder) Handle(m *message.Message, reply func(*message.Message)) {
	var q trace.Query
	if err := json.Unmarshal(m.Data, &q); err != nil {
		reply(m.Fail(message.Errorf(message.InvalidArgument, "invalid TRACE request: %v", err)))
		return
	}
	a := m.Answer(message.Done, "")
	a.Data = message.JSON(r.Fetch(q))
	reply(a)
}
