package kv

import (
	"strings"
	"testing"

	"dmalloc/message"
)

// Every request that finds the marker of a drop gets this error, even if the name now belongs to another table.
func TestDroppedErrorAdvisesNothingDestructive(t *testing.T) {
	for _, table := range []message.Table{{Name: "c"}, {Name: "c", Pager: &message.Pager{}}} {
		s := Schema{Table: table}
		err := s.DroppedError()
		destructive := strings.Contains(err.Error(), "kv drop") || strings.Contains(err.Error(), "ns rm")
		if message.CodeOf(err) != message.Missing || destructive {
			t.Errorf("DroppedError() = %v, want Missing without the advice to delete the name", err)
		}
	}
}
