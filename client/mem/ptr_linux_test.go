package mem

import (
	"sync/atomic"
	"testing"

	"dmalloc/message"
)

func refusal[T any](offset uint64) message.Code {
	_, err := At[T](&Region{address: message.HeapBase, bytes: make([]byte, 64)}, offset)
	return message.CodeOf(err)
}

// MEM4.
func TestAt(t *testing.T) {
	type item struct {
		Next Ptr[item]
		Hits [2]atomic.Uint64
	}
	for want, all := range map[message.Code][]message.Code{
		message.Done:            {refusal[item](40), refusal[byte](63)},
		message.OutOfBounds:     {refusal[item](48), refusal[item](1<<64 - 8)},
		message.InvalidArgument: {refusal[item](4), refusal[string](0), refusal[[2]struct{ P *int }](0), refusal[any](0), refusal[atomic.Pointer[int]](0)},
	} {
		for i, got := range all {
			if got != want {
				t.Errorf("case %d of %s: %s", i, want, got)
			}
		}
	}
}
