//go:build linux

package mapd

import (
	"bytes"
	"strings"
	"testing"

	"dmalloc/internal/core/programs/coherence"
	"dmalloc/message"
)

// The frames that are read encode back to a prefix of the input.
func FuzzFrames(f *testing.F) {
	one := appendFrame(nil, message.HeapBase, 9, &coherence.Message{Kind: coherence.Bytes, Epoch: 2, Pages: 1, Data: []byte("page")})
	two := bytes.Repeat(one, 2)
	f.Add(two)
	f.Fuzz(func(t *testing.T, b []byte) {
		var again []byte
		var announced []bool
		readFrames(bytes.NewReader(b), func(a message.Addr, token uint64, x coherence.Message, more bool) {
			again, announced = appendFrame(again, a, token, &x), append(announced, more)
		})
		if len(again) == len(b) && len(b) > 0 && announced[len(announced)-1] {
			t.Fatalf("the last frame of %x announces another, so its replies would wait", b)
		}
		if !bytes.HasPrefix(b, again) || bytes.HasPrefix(b, two) && len(again) < len(two) {
			t.Fatalf("%x was read as %x", b, again)
		}
	})
}

// Every shm_open name maps to a distinct name in the cluster.
func FuzzNames(f *testing.F) {
	for _, name := range []string{"psm_1a2b", "12", "0x500000000000", "node", "a b", "\x1b[2J", strings.Repeat("ü", 120)} {
		f.Add(name)
	}
	posix := func(name string) string { return posixName([]byte(name)) }
	f.Fuzz(func(t *testing.T, name string) {
		if err := message.CheckName(posix(name)); name != "" && (err != nil || posix(name+" ") == posix(name+"!")) {
			t.Fatalf("%q is %q: %v", name, posix(name), err)
		}
	})
}
