package transport

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/message"
)

// modelFrame is a frame in the model of a queue: its bytes and its due time.
type modelFrame struct {
	encoded []byte
	due     int64
	request requestRef
}

// A queue emits the bytes that were put into it, in order and never before they are due. It respects its size limit, and after
// close it knows which requests were never taken.
func TestQueueAgainstModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const maxBytes = 200 << 10
		q := newQueue(maxBytes)
		var model []modelFrame // frames that have not been taken completely
		var got, want []byte
		var out []segment
		now, held := int64(0), 0
		// consume removes bytes from the model, and checks that they were due.
		consume := func(bytes int) {
			held -= bytes
			for bytes > 0 {
				if model[0].due > now {
					t.Fatalf("%d: taken at %d, due at %d", model[0].request.id, now, model[0].due)
				}
				n := min(bytes, len(model[0].encoded))
				bytes -= n
				model[0].request.id = 0
				if model[0].encoded = model[0].encoded[n:]; len(model[0].encoded) == 0 {
					model = model[1:]
				}
			}
		}
		// markTaken updates the model after a flush, which takes all segments or none. A request that was taken may have been
		// sent.
		markTaken := func() {
			for i := range model {
				if len(q.segments) == 0 {
					model[i].request.id = 0
				}
			}
		}
		space := 0 // free space in the socket's buffer
		q.tryWrite = func(b []byte) (int, bool) {
			n := min(len(b), space)
			space -= n
			got = append(got, b[:n]...)
			return n, n == len(b)
		}
		steps := rapid.IntRange(1, 60).Draw(t, "steps")
		for i := 1; i <= steps; i++ {
			switch rapid.IntRange(0, 5).Draw(t, "what") {
			case 0, 1:
				f := frame{kind: rapid.SampledFrom([]kind{kindRequest, kindRaft, kindReply}).Draw(t, "kind"), id: uint64(i), src: 3, dst: 4}
				size := rapid.SampledFrom([]int{0, 1, 100, minZeroCopy - 1, minZeroCopy, 100 << 10}).Draw(t, "size")
				var m *message.Message
				if rapid.Bool().Draw(t, "message") {
					m = request(uint64(i), strings.Repeat(string(rune('a'+i%26)), size))
					b, err := m.Append(nil)
					if err != nil {
						t.Fatal(err)
					}
					f.payload = b
				} else {
					f.payload = bytes.Repeat([]byte{byte(i)}, size)
					f.prefix = bytes.Repeat([]byte{9}, i%3)
					for _, n := range rapid.SliceOfN(rapid.SampledFrom([]int{0, 1, minZeroCopy - 1, minZeroCopy, 50 << 10}), 0, 3).Draw(t, "more") {
						f.parts = append(f.parts, bytes.Repeat([]byte{byte(n)}, n))
					}
				}
				if i%2 == 0 {
					f.relays = []byte{byte(i), 0, 0, 0}
				}
				w := modelFrame{encoded: f.append(nil), due: now + int64(rapid.IntRange(-1, 3).Draw(t, "due")), request: requestRef{f.src, f.id}}
				if w.due < now {
					w.due = 0
				}
				if f.kind != kindRequest {
					w.request.id = 0
				}
				if m != nil {
					f.payload = nil
				}
				v, err := q.put(&f, m, w.due)
				space := held + len(w.encoded)
				switch {
				case err != nil || v == putClosed || v == putUnencodable:
					t.Fatal(v, err)
				case v == putFull && (held == 0 || space+300 <= maxBytes):
					t.Fatalf("full with %d bytes and %d more, of %d", held, len(w.encoded), maxBytes)
				case v == putOK && held > 0 && space > 2*maxBytes:
					t.Fatalf("%d bytes in a queue of %d", space, maxBytes)
				case v == putOK && held > 0 && space > maxBytes && (f.kind != kindReply || len(w.encoded) > minZeroCopy):
					t.Fatalf("%d bytes of kind %d in a queue of %d", space, f.kind, maxBytes)
				case v == putOK:
					held = space
					model, want = append(model, w), append(want, w.encoded...)
				}
			case 2:
				now += int64(rapid.IntRange(0, 3).Draw(t, "pass"))
			case 3:
				var next int64
				var err error
				out, next, err = q.take(now, out[:0])
				if err != nil {
					t.Fatal(err)
				}
				taken := 0
				for i := range out {
					got = append(got, out[i].b...)
					taken += len(out[i].b)
				}
				if taken == 0 && len(model) > 0 && next != model[0].due {
					t.Fatalf("next is %d, the first is due at %d", next, model[0].due)
				}
				q.written(out)
				consume(taken)
			case 4:
				space = rapid.SampledFrom([]int{0, 1, 1000, 1 << 20}).Draw(t, "room")
				before := len(got)
				q.flush()
				markTaken()
				consume(len(got) - before)
				if q.bytes != held {
					t.Fatalf("%d bytes are counted, %d wait", q.bytes, held)
				}
			case 5:
				space = 1 << 20
				before := len(got)
				q.cork()
				q.flush()
				if len(got) > before {
					t.Fatal("a corked queue is written")
				}
				q.uncork()
				markTaken()
				consume(len(got) - before)
			}
		}
		if !bytes.Equal(got, want[:len(got)]) {
			t.Fatal("other bytes than were put")
		}
		q.close()
		q.close()
		if _, _, err := q.take(now+10, nil); err == nil || !q.isClosed() {
			t.Fatal("not closed")
		}
		if v, _ := q.put(&frame{kind: kindRaft}, nil, 0); v != putClosed {
			t.Fatal("a closed queue takes more")
		}
		var left []requestRef
		for _, w := range model {
			if w.request.id != 0 {
				left = append(left, w.request)
			}
		}
		if fmt.Sprint(left) != fmt.Sprint(q.unsentRequests()) {
			t.Fatalf("unsent %v, want %v", q.unsentRequests(), left)
		}
	})
}

// A queue that is too full for a long reply still accepts short ones.
func TestQueueReservesSpaceForShortReplies(t *testing.T) {
	q := newQueue(100 << 10)
	put := func(k kind, size int) putResult {
		v, _ := q.put(&frame{kind: k, payload: make([]byte, size)}, nil, 0)
		return v
	}
	if put(kindReply, 99<<10) != putOK || put(kindReply, 50<<10) != putFull || put(kindRequest, 2000) != putFull || put(kindReply, 2000) != putOK {
		t.Fatal("the bound is not where it should be")
	}
	n := 0
	for put(kindRelayFailed, 1000) == putOK {
		n++
	}
	if n < 50 || n > 100 {
		t.Fatalf("%d short answers beyond the bound", n)
	}
}

func TestQueueRefusesWhatCannotBeEncoded(t *testing.T) {
	q := newQueue(1000)
	bad := request(1, "")
	bad.Text = "\xff"
	if v, err := q.put(&frame{kind: kindRequest}, bad, 0); v != putUnencodable || err == nil {
		t.Fatal(v, err)
	}
	if out, _, _ := q.take(0, nil); len(out) > 1 || (len(out) == 1 && len(out[0].b) > 0) || q.bytes != 0 {
		t.Fatal("a part of it was queued")
	}
}

// A reply is accepted only from the node that the request was sent to.
func TestPendingRejectsReplyFromOtherNode(t *testing.T) {
	p := newPendingTable(10)
	id, _ := p.add(&pendingRequest{waiter: &chunkWaiter{}, to: 1, queue: newQueue(1)})
	if _, ok := p.get(id, 2); ok {
		t.Error("node 2 says ALIVE for node 1")
	}
	if _, ok := p.take(id, 2); ok {
		t.Error("node 2 answers for node 1")
	}
	if _, ok := p.get(id, 1); !ok {
		t.Error("node 1 may not say ALIVE")
	}
	if _, ok := p.take(id, 1); !ok {
		t.Error("node 1 may not answer")
	}
	if _, ok := p.take(id, 1); ok {
		t.Error("node 1 answers twice")
	}
}

// Replies that are queued during BatchReplies are written when it returns, in one write per connection.
func TestTogether(t *testing.T) {
	tr := start(t, Config{Self: 0, Cluster: testCluster, Incarnation: 1, Listener: listen(t)})
	queues := []*queue{newQueue(1 << 20), newQueue(1 << 20)}
	writes := make([]int, len(queues))
	for i, q := range queues {
		q.tryWrite = func(b []byte) (int, bool) { writes[i]++; return len(b), true }
	}
	put := func() {
		for _, q := range queues {
			if v, err := q.put(&frame{kind: kindReply, payload: []byte("x")}, nil, 0); v != putOK || err != nil {
				t.Fatal(v, err)
			}
			if !tr.batch.deferFlush(q) {
				t.Error("an answer is not held back")
			}
		}
	}
	tr.BatchReplies(func() {
		for range 5 {
			put()
		}
		tr.BatchReplies(put) // flushes without waiting for the outer call
		if writes[0] != 1 || writes[1] != 1 {
			t.Errorf("%d writes, want 1 for each connection when the first is done", writes)
		}
		put()
	})
	if writes[0] != 2 || writes[1] != 2 {
		t.Errorf("%d writes, want 2 for each connection", writes)
	}
	if tr.batch.deferFlush(queues[0]) {
		t.Error("an answer is held back with nobody to send it")
	}
}

// flush leaves to the writer what the socket does not accept, and later frames are written after that remainder.
func TestFlushLeavesRemainderToWriter(t *testing.T) {
	q := newQueue(1 << 20)
	var got []byte
	space := 3
	q.tryWrite = func(b []byte) (int, bool) {
		n := min(len(b), space)
		space -= n
		got = append(got, b[:n]...)
		return n, n == len(b)
	}
	first, second := &frame{kind: kindRaft, payload: []byte("first")}, &frame{kind: kindRaft, payload: []byte("second")}
	if v, _ := q.put(first, nil, 0); v != putOK {
		t.Fatal(v)
	}
	q.flush()
	if len(got) != 3 {
		t.Fatalf("%d bytes were written", len(got))
	}
	select {
	case <-q.wake:
	default:
		t.Error("the writer is not told")
	}
	if v, _ := q.put(second, nil, 0); v != putOK {
		t.Fatal(v)
	}
	space = 1 << 20
	q.flush() // must not overtake the remainder
	for range 2 {
		out, _, err := q.take(0, nil)
		if err != nil {
			t.Fatal(err)
		}
		for i := range out {
			got = append(got, out[i].b...)
		}
		q.written(out)
	}
	if want := second.append(first.append(nil)); !bytes.Equal(got, want) || q.bytes != 0 {
		t.Errorf("%d bytes still counted; got\n%q, want\n%q", q.bytes, got, want)
	}
}

// Long replies wake the writer even during BatchReplies or while the queue is corked, because they could otherwise overflow the
// queue.
func TestLongRepliesWakeWriter(t *testing.T) {
	tr := start(t, Config{Self: 0, Cluster: testCluster, Incarnation: 1, Listener: listen(t)})
	for name, during := range map[string]func(q *queue, f func()){
		"together": func(_ *queue, f func()) { tr.BatchReplies(f) },
		"corked":   func(q *queue, f func()) { q.cork(); f(); q.uncork() },
	} {
		c := &conn{t: tr, queue: newQueue(1 << 20)}
		woken := func() bool {
			select {
			case <-c.queue.wake:
				return true
			default:
				return false
			}
		}
		during(c.queue, func() {
			for _, n := range []int{10, maxDirectWrite} {
				if v, err := c.send(&frame{kind: kindReply, payload: make([]byte, n)}, nil); v != putOK || err != nil {
					t.Fatal(v, err)
				}
				if long := n == maxDirectWrite; woken() != long {
					t.Errorf("%s: after an answer of %d bytes the writer was woken: %v", name, n, !long)
				}
			}
		})
	}
}
