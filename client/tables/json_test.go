package tables

import (
	"strings"
	"testing"

	"dmalloc/message"
)

func TestFailureToDeleteChunksAdmitsTheRemoval(t *testing.T) {
	for _, test := range []struct {
		code, want message.Code
	}{
		{message.Timeout, message.Timeout},
		{message.Canceled, message.Canceled},
		{message.Busy, message.Unavailable},
		{message.Conflict, message.Unavailable},
		{message.OutOfMemory, message.Unavailable},
		{message.Corrupt, message.Unavailable},
	} {
		err := afterRemoval(message.Errorf(test.code, "a chunk remains; nothing was changed"))
		admits := strings.Contains(err.Error(), "the value was removed") && !strings.Contains(err.Error(), "nothing was changed")
		if message.CodeOf(err) != test.want || !admits {
			t.Errorf("afterRemoval(%s) = %s %q, want %s and a text that admits the removal", test.code, message.CodeOf(err), err, test.want)
		}
	}
}
