package disk

import (
	"math"
	"runtime"
	"sync"

	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// op is a unit of work for the writer: a put, or a function to run exclusively.
type op struct {
	id    message.RegisterID // id, tag, value and shard describe a put
	tag   message.Tag
	value []byte
	shard int
	since stall.Moment // when the put's request arrived, or noStallCheck; the put fails if the process has been paused since

	exclusive func() error // set for anything but a put; the writer calls it between two groups

	done func(error)
	cost int // bytes that it counts toward the queue's limit
}

// noStallCheck is op.since for a put that is written even after a stall.
const noStallCheck stall.Moment = math.MaxInt64

// queue is the writer's FIFO queue. An op counts toward the size limit until the writer has finished it.
type queue struct {
	maxBytes int

	mu     sync.Mutex
	wake   sync.Cond // signaled when an op is added or the queue is closed
	ops    []op      // not yet taken by the writer
	bytes  int       // total cost of the unfinished ops
	count  int       // of the unfinished ops
	closed error     // once set, add returns it
}

func newQueue(maxBytes int) *queue {
	q := &queue{maxBytes: maxBytes}
	q.wake.L = &q.mu
	return q
}

// add appends an op, or fails if the queue is full or closed. Urgent ops are exempt from the size limit, because there are few of
// them. An empty queue accepts an op of any size.
func (q *queue) add(o op, urgent bool) error {
	o.cost = opCost + len(o.value)
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.closed != nil {
		return q.closed
	}
	full := q.count > 0 && q.bytes+o.cost > q.maxBytes
	if full && !urgent {
		return message.Errorf(message.Busy, "the disk queue is full (%s waiting, limit %s); nothing was changed; try again",
			message.SizeText(uint64(q.bytes)), message.SizeText(uint64(q.maxBytes)))
	}

	q.ops = append(q.ops, o)
	q.bytes += o.cost
	q.count++
	q.wake.Signal()
	return nil
}

// take waits for ops and returns all of them in order. It returns none if the queue is closed and empty. reuse is the result of
// the previous call, whose memory take recycles.
func (q *queue) take(reuse []op) []op {
	clear(reuse) // release the values
	if cap(reuse) > 4*maxGroupRecords {
		reuse = nil // release a slice that a burst has enlarged
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.ops) == 0 && q.closed == nil {
		q.wake.Wait()
	}

	q.mu.Unlock()
	runtime.Gosched() // let other runnable goroutines add their puts, so that they share one sync
	q.mu.Lock()

	taken := q.ops
	q.ops = reuse[:0]
	return taken
}

// finish releases the capacity that the completed ops used.
func (q *queue) finish(ops []op) {
	bytes := 0
	for i := range ops {
		bytes += ops[i].cost
	}
	q.mu.Lock()
	q.bytes -= bytes
	q.count -= len(ops)
	q.mu.Unlock()
}

// close makes add fail from now on. If it is called more than once, the first error is kept.
func (q *queue) close(why error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed == nil {
		q.closed = why
	}
	q.wake.Broadcast()
}

// idle reports whether no op is waiting for the writer to take it.
func (q *queue) idle() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.ops) == 0
}

// load returns the number and the total cost of the unfinished ops.
func (q *queue) load() (count, bytes int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.count, q.bytes
}
