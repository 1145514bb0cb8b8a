package transport

import (
	"testing"

	"dmalloc/message"
)

// TRANSPORT10
func TestRaftNeedsAProgramThatKnowsTheFormat(t *testing.T) {
	for _, format := range []int{message.PreviousFormat, message.LatestFormat, message.LatestFormat + 1} {
		w := newNetwork(t, 2, nil, func(c *Config) {
			c.Format = func() int { return format }
			c.Chunk = func(message.NodeID, uint64, []byte) bool { return true }
		})
		from := w.nodes[0]
		if int(from.helloVersion(classRaft)) != format {
			t.Errorf("format %d: the hello offers version %d", format, from.helloVersion(classRaft))
		}
		if err := from.SendChunk(testContext(t), 1, 1, []byte("state")); (err == nil) != (format <= message.LatestFormat) {
			t.Errorf("format %d: a snapshot chunk: %v", format, err)
		}
		if _, err := from.Call(testContext(t), 1, message.New(message.TEST), nil); err != nil { // so that a refusal can be delivered
			t.Errorf("format %d: a message: %v", format, err)
		}
	}
}

func TestOnlyRepliesCountAsReplied(t *testing.T) {
	w := newNetwork(t, 2, nil, nil)
	if _, err := w.nodes[0].Call(testContext(t), 1, message.New(message.TEST), nil); err != nil {
		t.Fatal(err)
	}
	if w.nodes[0].LastReply(1).IsZero() || !w.nodes[1].LastReply(0).IsZero() {
		t.Errorf("the caller has a reply from %v, and the callee from %v", w.nodes[0].LastReply(1), w.nodes[1].LastReply(0))
	}
}
