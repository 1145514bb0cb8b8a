package coherence

import (
	"testing"

	"dmalloc/message"
)

func TestTooManyMappers(t *testing.T) {
	m := Open(0x500000010000, message.PageSize, 1, 0)
	join := func(node int) (*message.Mapping, *message.Error) {
		return Step(m, message.MapJoin, m.Epoch, message.MapStep{Member: message.Mapper{Node: message.NodeID(node), Session: 1}})
	}
	for node := range message.MaxMappers {
		next, err := join(node)
		if err != nil {
			t.Fatalf("node %d: %v", node, err)
		}
		m = next
	}
	if _, err := join(message.MaxMappers); err == nil || err.Code != message.OutOfMemory {
		t.Errorf("one node beyond the limit got %v", err)
	}
	if _, err := join(0); err != nil {
		t.Errorf("a member cannot join again: %v", err)
	}
}
