package owner

import (
	"sync/atomic"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/message"
)

// OWNER4: a queue stays within its limits, loses no request that it has accepted, and preserves their order.
func TestQueueKeepsOrderAndBounds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		q := newQueue(new(atomic.Int64))
		var want, got []uint64
		seq, inFlight := uint64(0), 0
		take := func() {
			if len(got) == len(want) {
				return
			}
			if len(want)-len(got) < inFlight { // take would block until the requests in flight are done
				q.done(inFlight, 0)
				inFlight = 0
			}
			size := 0
			batch := q.take(nil)
			inFlight += len(batch)
			for i, r := range batch {
				got = append(got, r.m.Seq)
				size += len(r.m.Data) + messageOverhead
				if i > 0 && size > message.MaxBatch {
					t.Fatalf("a batch of %d bytes", size)
				}
			}
		}
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			if rapid.IntRange(0, 3).Draw(t, "take") == 0 {
				take()
				continue
			}
			seq++
			m := &message.Message{Seq: seq, Data: make([]byte, rapid.SampledFrom([]int{0, 10, 100_000, message.MaxData}).Draw(t, "size"))}
			if q.put(request{m: m}) {
				want = append(want, seq)
			} else if q.bytes+len(m.Data) <= maxQueuedBytes {
				t.Fatalf("refused %d bytes with %d waiting", len(m.Data), q.bytes)
			}
		}
		for len(got) < len(want) {
			take()
		}
		for i := range want {
			if got[i] != want[i] {
				t.Fatalf("got %v want %v", got, want)
			}
		}
		if q.bytes != 0 {
			t.Fatalf("%d bytes are counted in an empty queue", q.bytes)
		}
	})
}

// A batch is due when at least as many requests are queued as are in flight.
func TestGroupCommit(t *testing.T) {
	q := newQueue(new(atomic.Int64))
	put := func(n int) {
		for range n {
			if !q.put(request{m: message.New(message.WRITE)}) {
				t.Fatal("refused")
			}
		}
	}
	take := func(want int) {
		t.Helper()
		if !q.due() {
			t.Fatalf("%d wait with %d under way", len(q.items), q.inFlight)
		}
		if got := len(q.take(nil)); got != want {
			t.Fatalf("took %d, want %d", got, want)
		}
	}
	waits := func() {
		t.Helper()
		if q.due() {
			t.Fatalf("%d of them go with %d under way", len(q.items), q.inFlight)
		}
	}
	waits()
	put(1)
	take(1)
	put(1)
	take(1) // 2 in flight
	put(1)
	waits()
	put(1)
	take(2) // 4 in flight
	put(3)
	waits()
	q.done(1, 0)
	take(3)
	put(1)
	waits()
	q.putFirst(request{m: message.New(message.TERM)})
	take(2) // a leader's first entry is never delayed
	put(1)
	waits()
	if !q.put(request{m: message.New(message.SNAP)}) {
		t.Fatal("refused")
	}
	take(2) // nor is a SNAP
	put(1)
	waits()
	q.done(q.inFlight, 0)
	take(1)
	put(2)
	take(2) // below: data that fills an entry is not delayed either
	for range 2 {
		if !q.put(request{m: &message.Message{Data: make([]byte, message.MaxData)}}) {
			t.Fatal("refused")
		}
	}
	waits()
	for q.bytes < message.MaxBatch {
		if !q.put(request{m: &message.Message{Data: make([]byte, message.MaxData)}}) {
			t.Fatal("refused")
		}
	}
	if !q.due() {
		t.Error("a full entry waits")
	}
}
