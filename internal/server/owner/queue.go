package owner

import (
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// Bounds of a replica's queues, and of all of a node's together. Beyond them Do and Read answer Busy.
const (
	maxQueued      = 16384    // messages
	maxQueuedBytes = 64 << 20 // bytes of data
	maxQueuedAll   = 96 << 20 // bytes of data in all queues of a node
)

// request is a message that waits, and where its answer goes.
type request struct {
	m         *message.Message
	reply     func(*message.Message)
	at        time.Time
	stallMark stall.Moment // the same by the clock of gaps; 0 for a read
}

// queue holds requests until a lane takes all of them at once: that is the whole of group commit.
//
// How long it gathers them before a lane may is for gather to say. A full entry does not wait.
type queue struct {
	mu           sync.Mutex
	ready        sync.Cond
	items        []request
	bytes        int
	inFlight     int         // requests that lanes have taken and not yet done
	urgent       bool        // one must not wait: it came by putFirst, or is a step of a snapshot, for which writers of all companies wait
	policy       batchPolicy // knows of no crowd where rest is nil
	delayTimer   *time.Timer // since nothing is under way; nil where nobody is waited for
	delayElapsed bool        // it has fired
	paused       bool        // the proposal workers take no requests: see Replica.HandOver
	closed       bool
	nodeBytes    *atomic.Int64 // bytes in all queues of the node
}

func newQueue(nodeBytes *atomic.Int64) *queue {
	q := &queue{nodeBytes: nodeBytes}
	q.ready.L = &q.mu
	return q
}

// newGathering makes a queue that waits for those who come back.
func newBatchingQueue(nodeBytes *atomic.Int64) *queue {
	q := newQueue(nodeBytes)
	q.delayTimer = time.AfterFunc(time.Hour, q.onDelayElapsed)
	q.delayTimer.Stop()
	return q
}

// hasRested takes no part in what has begun meanwhile: each done that leaves nothing under way says anew.
func (q *queue) onDelayElapsed() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.delayElapsed = true
	q.signalIfDue()
}

// put says whether there was room.
func (q *queue) put(r request) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed || len(q.items) >= maxQueued || q.bytes+len(r.m.Data) > maxQueuedBytes {
		return false
	}
	if q.nodeBytes.Add(int64(len(r.m.Data))) > maxQueuedAll {
		q.nodeBytes.Add(-int64(len(r.m.Data)))
		return false
	}
	q.items = append(q.items, r)
	q.bytes += len(r.m.Data)
	q.urgent = q.urgent || r.m.Op == message.SNAP
	if q.delayTimer != nil {
		q.policy.noteEnqueue(len(q.items), q.inFlight)
	}
	q.signalIfDue()
	return true
}

// due says whether a lane may take what waits.
func (q *queue) due() bool {
	if q.paused {
		return false
	}
	if len(q.items) > 0 && (q.urgent || q.bytes >= message.MaxBatch || len(q.items) >= message.MaxMessages) {
		return true
	}
	return q.policy.due(len(q.items), q.bytes, q.inFlight, q.delayElapsed)
}

// tell wakes a lane if there is something for it.
func (q *queue) signalIfDue() {
	if q.due() {
		q.ready.Signal()
	}
}

// done says that n of the requests that were taken are answered, and how long after that.
func (q *queue) done(n int, took time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.inFlight -= n
	q.policy.noteLatency(took)
	if q.delayTimer != nil && q.inFlight == 0 && q.policy.manyClients() && !q.closed {
		q.delayElapsed = false
		q.delayTimer.Reset(q.policy.delay())
	}
	q.signalIfDue()
}

// pause stops or resumes the proposal workers (lanes). Requests are still accepted.
func (q *queue) pause(on bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.paused = on
	q.urgent = q.urgent || !on && len(q.items) > 0 // they have waited long enough
	q.signalIfDue()
}

// idle reports whether all requests that the proposal workers have taken are answered.
func (q *queue) idle() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.inFlight == 0
}

// putFirst goes before all others and always has room: a new leader's first entry.
func (q *queue) putFirst(r request) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.items = append([]request{r}, q.items...)
	q.urgent = true
	q.ready.Signal()
}

// headroom is what a message costs in a batch besides its data: all its other fields at their usual size.
const messageOverhead = 512

// take waits for requests and gives as many as fit in one Raft entry, none when the queue was closed.
// It reuses buf. Who took them says when they are done.
func (q *queue) take(buf []request) []request {
	q.mu.Lock()
	defer q.mu.Unlock()
	for !q.due() && !q.closed {
		q.ready.Wait()
	}
	if q.delayTimer != nil {
		q.delayTimer.Stop()
		q.policy.noteTake(len(q.items), q.inFlight)
	}
	q.urgent = false
	n, size := 0, 0
	for n < len(q.items) && n < message.MaxMessages {
		m := q.items[n].m
		more := messageOverhead + len(m.Data) + len(m.Blocks)*40
		if n > 0 && size+more > message.MaxBatch {
			break
		}
		size += more
		q.bytes -= len(m.Data)
		q.nodeBytes.Add(-int64(len(m.Data)))
		n++
	}
	q.inFlight += n
	buf = append(buf[:0], q.items[:n]...)
	rest := copy(q.items, q.items[n:])
	clear(q.items[rest:])
	q.items = q.items[:rest]
	q.signalIfDue() // another lane
	return buf
}

// close wakes the lanes and gives back what still waited.
func (q *queue) close() []request {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	if q.delayTimer != nil {
		q.delayTimer.Stop()
	}
	left := q.items
	q.items = nil
	q.nodeBytes.Add(-int64(q.bytes))
	q.bytes = 0
	q.ready.Broadcast()
	return left
}

// crowded says whether many clients are at work.
func (q *queue) manyClients() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.policy.manyClients()
}

// load is about how many bytes the waiting requests take.
func (q *queue) memoryUse() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return uint64(q.bytes + messageOverhead*len(q.items))
}
