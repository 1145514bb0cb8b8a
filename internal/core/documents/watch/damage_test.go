package watch

import (
	"bytes"
	"testing"
)

// WATCH8
func TestDamagedCopyIsReadAgain(t *testing.T) {
	b := newBoard()
	first, second := &Watcher{}, &Watcher{}
	seen := []Seen{{Company: 1, Key: "k", Name: "a"}}
	b.Join(first, seen)
	drainEvents(b, first)
	content := stored(t, "a", "x")
	b.Got(b.Reads(1, 9)[0], 12, must(t)(Read(7, content)))
	expect(t, "the first watcher", drainEvents(b, first), "a whole 7")

	content[bytes.LastIndexByte(content, 'x')] ^= 1
	b.Join(second, seen)
	expect(t, "the second, before the read", drainEvents(b, second), "")
	b.Got(b.Reads(1, 9)[0], 12, must(t)(Read(7, stored(t, "a", "x"))))
	expect(t, "the second, after it", drainEvents(b, second), "a whole 7")
	expect(t, "the first, which has had the intact content", drainEvents(b, first), "")
}
