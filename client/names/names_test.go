package names

import (
	"testing"

	"dmalloc/message"
)

// Heap.Again returns a Refusal unchanged, so callers must find the directory's code in it.
func TestNameRefusalKeepsItsCode(t *testing.T) {
	if code := message.CodeOf(Refusal{message.Errorf(message.Taken, "taken")}); code != message.Taken {
		t.Errorf("the code is %s, want %s", code, message.Taken)
	}
}
