package transport

import (
	"testing"

	"dmalloc/message"
)

// After a batch of replies, the reader yields only if several callers may send their next requests.
func TestReaderYieldsOnlyToSeveralCallers(t *testing.T) {
	for _, tc := range []struct {
		inFlight, replies int
		want              bool
	}{
		{inFlight: 1, replies: 1, want: false},
		{inFlight: 2, replies: 1, want: true},
		{inFlight: 2, replies: 2, want: true},
	} {
		tr := start(t, Config{Self: message.NoNode, Cluster: testCluster})
		c := &conn{t: tr, node: 1, class: classMessage, queue: newQueue(1 << 20)}
		ignore := Funcs(nil, func(*message.Message, error) {})
		var ids []uint64
		for range tc.inFlight {
			id, _ := tr.pending.add(&pendingRequest{sink: ignore, to: 1, local: true, queue: c.queue})
			ids = append(ids, id)
		}

		for _, id := range ids[:tc.replies] {
			if err := c.dispatch(&frame{kind: kindReply, src: 1, dst: message.NoNode, id: id}); err != nil {
				t.Fatalf("dispatch of a reply = %v, want nil", err)
			}
		}
		if c.manyCallers != tc.want {
			t.Errorf("after %d replies to %d requests, manyCallers = %v, want %v", tc.replies, tc.inFlight, c.manyCallers, tc.want)
		}
	}
}
