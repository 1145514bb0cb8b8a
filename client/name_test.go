package client

import (
	"testing"

	"dmalloc/message"
)

// Again returns a nameRefusal as it is, so callers must find the directory's code in it.
func TestNameRefusalKeepsItsCode(t *testing.T) {
	if code := message.CodeOf(nameRefusal{message.Errorf(message.Taken, "taken")}); code != message.Taken {
		t.Errorf("the code is %s, want %s", code, message.Taken)
	}
}
