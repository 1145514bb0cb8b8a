package owner

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// Limits for each queue, and for all queues of a node together. Beyond them, Do and Read reply Busy (OWNER4).
const (
	maxQueued      = 16384    // messages
	maxQueuedBytes = 64 << 20 // bytes, as queuedSize counts them
	maxQueuedAll   = 96 << 20 // bytes in all queues of a node

	// maxQueueDelay limits a queue in time, because the limits above can amount to minutes of work, for which no client waits.
	maxQueueDelay = 200 * time.Millisecond
)

// maxLongReads limits the long reads in a batch. The short reads that arrive meanwhile wait only for these, and overtake the others.
const maxLongReads = 32

// isLongRead reports whether m is a read whose reply is likely to be long.
func isLongRead(m *message.Message) bool {
	switch m.Op {
	case message.READ, message.GET, message.SCAN: // Size is the most bytes of memory or values; for a GET, see tryBriefRead
		return m.Size > message.ShortData && !m.WantsBrief()
	case message.GATHER:
		return !m.WantsBrief()
	}
	return false
}

// request is a queued message and the function that receives its reply.
type request struct {
	m         *message.Message
	reply     func(*message.Message)
	at        time.Time    // when it was queued
	stallMark stall.Moment // when it was queued, by the clock of Config.Stalls; 0 for a read
}

// queuedSize returns the bytes that m counts toward the limits of a queue. Its other fields are short.
func queuedSize(m *message.Message) int { return len(m.Data) + len(m.NameChecks)*message.NameCheckSize }

// queue implements group commit: it collects requests until a worker takes them as one batch, which becomes one Raft entry.
//
//	put ──▶ queued (items) ──take──▶ in flight ──done──▶ answered
//
// A replica has one queue for writes and one for reads. A queue's workers wait in take until the method due reports that a
// batch may go. The table shows when that happens in each mode. If several modes apply, the first one decides.
//
//	stopped    never: paused is set, or gathering is not 0
//	held       at once, because under `raft hold` the entries in flight may never finish
//	pipelined  a fixed time (the spacing) after the last batch, because the majority is too far away to wait for its replies
//	normal     when batchPolicy says so, which may wait for more clients; at once if urgent is set or the requests fill an entry
//
// Each batch in flight occupies a worker. The normal mode has at most proposalWorkers batches in flight. The held and pipelined
// modes start further workers as they need them, up to maxEntries in all.
type queue struct {
	mu           sync.Mutex  // guards all fields
	ready        sync.Cond   // wakes a worker that waits in take
	items        []request   // the queued requests, oldest first, except that the long reads come last
	longReads    int         // how many of items are long reads (isLongRead)
	bytes        int         // the queuedSize of items
	inFlight     int         // the requests in all batches in flight; entries counts those batches
	urgent       bool        // do not delay the next batch, for example because it has a SNAP; take clears it
	policy       batchPolicy // decides in the normal mode; it never delays a batch if delayTimer is nil
	delayTimer   *time.Timer // ends the wait for clients (started by done) or a spacing (by extendPipeline); nil for reads
	delayElapsed bool        // delayTimer has fired since done last started it
	paused       bool        // the leadership is being transferred: see Replica.HandOver
	gathering    int         // calls of Replica.Together in progress
	held         bool        // the replica is under `raft hold`
	closed       bool
	nodeBytes    *atomic.Int64 // the sum of bytes over all queues of the node, which share this counter

	confirmTime func() time.Duration // for reads, the round trip to a majority; nil for writes

	// For pipelining, which is off if roundTrip is nil:
	roundTrip     func() time.Duration // to a majority
	addWorker     func()               // starts a worker in addition to the first proposalWorkers
	addedWorkers  int                  // calls of addWorker so far
	inFlightBytes *atomic.Int64        // Replica.inFlightBytes, the size of the entries in flight; the queue only reads it
	entries       int                  // batches in flight, in any mode
	lastTake      time.Time            // when the last pipelined batch was taken; the spacing counts from then
}

// newQueue returns a queue that does not wait for further clients, as is used for reads.
func newQueue(nodeBytes *atomic.Int64) *queue {
	q := &queue{nodeBytes: nodeBytes}
	q.ready.L = &q.mu
	return q
}

// newBatchingQueue returns a queue that delays batches for the clients that were just answered.
func newBatchingQueue(nodeBytes *atomic.Int64) *queue {
	q := newQueue(nodeBytes)
	q.delayTimer = time.AfterFunc(time.Hour, q.onDelayElapsed) // the duration is arbitrary: the timer starts out stopped
	q.delayTimer.Stop()
	return q
}

// onDelayElapsed is called by delayTimer. A late call is harmless if a batch was taken meanwhile, because done resets
// delayElapsed whenever it restarts the timer.
func (q *queue) onDelayElapsed() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.delayElapsed = true
	q.signalIfDue()
}

// put queues a request. It returns false if the queue is full, behind or closed.
func (q *queue) put(r request) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	size := queuedSize(r.m)
	if q.closed || len(q.items) >= maxQueued || q.bytes+size > maxQueuedBytes {
		return false
	}
	if r.m.Sheddable() && q.isBehind(r) {
		return false
	}
	total := q.nodeBytes.Add(int64(size))
	if total > maxQueuedAll {
		q.nodeBytes.Add(-int64(size))
		return false
	}

	if isLongRead(r.m) {
		q.items = append(q.items, r)
		q.longReads++
	} else {
		q.items = slices.Insert(q.items, len(q.items)-q.longReads, r)
	}
	q.bytes += size
	q.urgent = q.urgent || r.m.Op == message.SNAP // a step of taking a heap snapshot, which the writers of all companies wait for
	if q.delayTimer != nil {
		q.policy.noteEnqueue(len(q.items), q.inFlight)
	}
	q.signalIfDue()
	return true
}

// isBehind reports whether r would wait behind more requests than the workers can serve soon. q.mu is held.
func (q *queue) isBehind(r request) bool {
	firstLongRead := len(q.items) - q.longReads
	alike := q.items[:firstLongRead]
	if isLongRead(r.m) {
		alike = q.items[firstLongRead:]
	}
	if len(alike) == 0 || q.held || q.paused {
		return false
	}
	waited := r.at.Sub(alike[0].at)
	if waited <= maxQueueDelay {
		return false
	}

	// A slow network or disk makes requests wait too, without any excess of work.
	if isReadQueue := q.confirmTime != nil; isReadQueue {
		return waited > maxQueueDelay+2*q.confirmTime()
	}
	return q.fillsEntry()
}

// fillsEntry reports whether the queued requests are enough for a Raft entry of the largest size. q.mu is held.
func (q *queue) fillsEntry() bool {
	return q.bytes >= message.MaxBatch || len(q.items) >= message.MaxMessages
}

// due reports whether a worker may take the queued requests. It tests the modes in the order of the table above. q.mu is held.
func (q *queue) due() bool {
	if q.paused || q.gathering > 0 || len(q.items) == 0 {
		return false
	}
	if q.held {
		return true
	}

	if spacing, pipelined := q.spacing(); pipelined {
		return time.Since(q.lastTake) >= spacing
	}
	if q.addedWorkers > 0 && q.entries >= proposalWorkers { // workers that an earlier mode has added must stay idle in this one
		return false
	}

	if q.urgent || q.fillsEntry() {
		return true
	}
	return q.policy.due(len(q.items), q.bytes, q.inFlight, q.delayElapsed)
}

// spacing calls batchPolicy.spacing with this queue's state. It turns pipelining off while maxPipelineBytes are in flight, which
// bounds the memory for bulk data. q.mu is held.
func (q *queue) spacing() (_ time.Duration, pipelined bool) {
	if q.roundTrip == nil || q.inFlightBytes.Load() >= maxPipelineBytes {
		return 0, false
	}
	return q.policy.spacing(q.roundTrip(), q.entries)
}

// signalIfDue wakes a worker if a batch is due. q.mu is held.
func (q *queue) signalIfDue() {
	if q.due() {
		q.ready.Signal()
	}
}

// done records that a worker has finished a batch of n requests, and how long that took.
func (q *queue) done(n int, took time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.inFlight -= n
	q.entries--
	q.policy.noteLatency(took)

	// The clients of this batch have just been answered. If nothing else is in flight, give them time to send their next
	// requests.
	mayDelay := q.delayTimer != nil && !q.closed
	if mayDelay && q.inFlight == 0 && q.policy.manyClients() {
		q.delayElapsed = false
		q.delayTimer.Reset(q.policy.delay())
	}
	q.signalIfDue()
}

// pause stops or resumes the proposal workers. Requests are still accepted.
func (q *queue) pause(on bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.paused = on
	if !on && len(q.items) > 0 {
		q.urgent = true // they have waited long enough
	}
	q.signalIfDue()
}

// setHeld records whether the replica is held. Entries do not finish during a hold, so the next one needs a free worker.
func (q *queue) setHeld(on bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.held = on
	if on && !q.closed && q.entries > 0 {
		q.extendPipeline(0)
	}
	q.signalIfDue()
}

// isSettledWith reports whether exactly the given number of batches is in flight, and no worker is about to take another, because
// none is due or all possible workers are busy. Under `raft hold`, a step waits for that.
func (q *queue) isSettledWith(entries int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.entries == entries && (!q.due() || entries >= maxEntries)
}

// Together runs f, and proposes nothing meanwhile, so that the requests that f submits can share an entry. f must not block.
func (r *Replica) Together(f func()) {
	r.writes.gather(1)
	defer r.writes.gather(-1)
	f()
}

// gather adds delta to the number of calls of Together that are running.
func (q *queue) gather(delta int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.gathering += delta
	q.signalIfDue()
}

// idle reports whether all requests that the proposal workers have taken are answered.
func (q *queue) idle() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.inFlight == 0
}

// putFirst queues a request ahead of all others, regardless of the limits. It is for a new leader's first entry.
func (q *queue) putFirst(r request) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.items = append([]request{r}, q.items...)
	q.urgent = true
	q.ready.Signal()
}

// messageOverhead is the space that a message takes in a batch besides its data, if its other fields have typical sizes.
const messageOverhead = 512

// take waits until a batch is due, and returns as many requests as fit in one Raft entry. It returns none if the queue is closed.
// It reuses buf. The caller must call done when it has finished the batch.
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

	// Count the batch as in flight.
	n, bytes := q.nextBatch()
	q.bytes -= bytes
	q.nodeBytes.Add(-int64(bytes))
	q.inFlight += n
	q.entries++
	spacing, pipelined := q.spacing()
	if (pipelined || q.held) && !q.closed {
		q.extendPipeline(spacing)
	}

	// Move it into buf, and the remaining requests to the front of the queue.
	buf = append(buf[:0], q.items[:n]...)
	rest := copy(q.items, q.items[n:])
	clear(q.items[rest:])
	q.items = q.items[:rest]
	q.longReads = min(q.longReads, rest)
	q.signalIfDue() // another worker may take the rest
	return buf
}

// nextBatch returns how many of the queued requests fit in one Raft entry, and their queuedSize. The first request always
// fits. q.mu is held.
func (q *queue) nextBatch() (n, bytes int) {
	entrySize := 0
	eligible := len(q.items) - max(0, q.longReads-maxLongReads)
	for n < eligible && n < message.MaxMessages {
		m := q.items[n].m
		// Estimate the encoded size, with 40 bytes for each block.
		entrySize += messageOverhead + queuedSize(m) + len(m.Blocks)*40
		if n > 0 && entrySize > message.MaxBatch {
			break
		}
		bytes += queuedSize(m)
		n++
	}
	return n, bytes
}

// extendPipeline provides a worker for the next entry, and wakes it after the spacing. q.mu is held.
func (q *queue) extendPipeline(spacing time.Duration) {
	q.lastTake = time.Now()
	if spacing > 0 {
		q.delayTimer.Reset(spacing)
	}
	allBusy := q.entries == proposalWorkers+q.addedWorkers
	if allBusy && q.entries < maxEntries {
		q.addedWorkers++
		q.addWorker()
	}
}

// close wakes the workers and returns the requests that were still queued.
func (q *queue) close() []request {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	if q.delayTimer != nil {
		q.delayTimer.Stop()
	}

	left := q.items
	q.items = nil
	q.longReads = 0
	q.nodeBytes.Add(-int64(q.bytes))
	q.bytes = 0
	q.ready.Broadcast()
	return left
}

// manyClients reports whether enough clients are active for batches to be delayed.
func (q *queue) manyClients() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.policy.manyClients()
}

// memoryUse estimates the size of the queued requests in bytes.
func (q *queue) memoryUse() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return uint64(q.bytes + messageOverhead*len(q.items))
}
