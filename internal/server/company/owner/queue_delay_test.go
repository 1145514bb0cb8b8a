package owner

import (
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/message"
)

// OWNER4: a queue is bounded in time too, but only if waiting shows that it has too much work.
func TestQueueRefusesWhenItIsBehind(t *testing.T) {
	const (
		long  = maxQueueDelay + time.Millisecond
		large = message.MaxBatch
	)
	near := func(q *queue) { q.confirmTime = func() time.Duration { return 0 } }
	far := func(q *queue) { q.confirmTime = func() time.Duration { return 150 * time.Millisecond } }
	unchanged := func(*queue) {}

	for _, test := range []struct {
		name     string
		prepare  func(*queue)
		op       message.Op
		queued   int // bytes
		waited   time.Duration
		accepted bool
	}{
		{"a burst", unchanged, message.WRITE, large, maxQueueDelay, true},
		{"a backlog", unchanged, message.WRITE, large, long, false},
		{"a slow disk", unchanged, message.WRITE, 100, time.Minute, true},
		{"the end of a transaction", unchanged, message.COMMITPREPARED, large, long, true},
		{"a handover", func(q *queue) { q.paused = true }, message.WRITE, large, long, true},
		{"a hold", func(q *queue) { q.held = true }, message.WRITE, large, long, true},
		{"a backlog of reads", near, message.READ, 0, long, false},
		{"reads with a distant majority", far, message.READ, 0, long, true},
	} {
		q := newQueue(new(atomic.Int64))
		test.prepare(q)
		var begin time.Time
		q.put(request{m: &message.Message{Op: test.op, Data: make([]byte, test.queued)}, at: begin})
		if got := q.put(request{m: message.New(test.op), at: begin.Add(test.waited)}); got != test.accepted {
			t.Errorf("%s: put returned %t, want %t", test.name, got, test.accepted)
		}
	}
}

func TestBacklogOfLongReadsAdmitsShortOnes(t *testing.T) {
	q := newQueue(new(atomic.Int64))
	q.confirmTime = func() time.Duration { return 0 }
	var begin time.Time
	put := func(size uint64, after time.Duration) bool {
		return q.put(request{m: &message.Message{Op: message.READ, Size: size}, at: begin.Add(after)})
	}

	put(message.MaxData, 0)
	if !put(8, time.Second) {
		t.Error("a short read was refused, although it overtakes the long ones")
	}
	if put(message.MaxData, time.Second) {
		t.Error("a long read was accepted, although the one before it has waited for a second")
	}
}
