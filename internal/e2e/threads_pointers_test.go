//go:build long

package e2e

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dmalloc/message"
)

// refusesPointer checks that a read and a write of size bytes at a fail with a code and a text.
func (h hosting) refusesPointer(a message.Addr, size int, code message.Code, text string) {
	h.t.Helper()
	ctx := within(h.t, time.Minute)
	readErr := h.heap.ReadAt(ctx, make([]byte, size), a)
	_, writeErr := h.heap.Write(ctx, make([]byte, size), a)
	for _, err := range []error{readErr, writeErr} {
		if message.CodeOf(err) != code || !strings.Contains(err.Error(), text) {
			h.t.Errorf("accessing %d bytes at %s = %v, want %s and %q", size, a, err, code, text)
		}
	}
}

func TestThreadsPointersAreCoherent(t *testing.T) {
	h := host(t, "-n", "3")
	j := h.startProtected(true)

	// The threads take turns, so the page is on each of their nodes.
	for i := range 4 {
		text := fmt.Sprintf("stored%d", i)
		j.want("set 0 "+text, text)
		if got := string(h.read(j.buffer, len(text))); got != text {
			t.Errorf("read %q, want %q, which the program has stored", got, text)
		}
		h.must(fmt.Sprintf("w %s 7 typed-%d", j.buffer, i))
		j.sees(fmt.Sprintf("typed-%d", i))
	}

	// The shell would send this many lines of a script as one transaction.
	script := exec.Command(binary, "shell", "--connect", h.must("nodes").Nodes[2].Address)
	script.Stdin = strings.NewReader(strings.Repeat(fmt.Sprintf("w %s 7 script!\n", j.buffer), 20))
	expect(t, script, 0, "wrote")
	j.sees("script!")

	// A file takes several messages.
	data := bytes.Repeat([]byte("text\x00"), 500_000)
	in, out := filepath.Join(t.TempDir(), "in"), filepath.Join(t.TempDir(), "out")
	h.check(os.WriteFile(in, data, 0o600))
	h.must(fmt.Sprintf("w %s %s", j.buffer, in))
	j.want("get 2499995", "text")
	j.want("get 1500000", "text")
	h.must(fmt.Sprintf("r %s %s", j.buffer, out))
	if got, err := os.ReadFile(out); !bytes.HasPrefix(got, data) {
		t.Errorf("the copy has %d bytes (%v), want it to begin with the %d that were written", len(got), err, len(data))
	}
}

func TestThreadsPointerWriteIsAppliedOnce(t *testing.T) {
	h := host(t, "-n", "2")
	j := h.startProtected(true)
	write := func() {
		_, err := h.heap.Idempotent(message.ClientID{1}).Write(within(t, time.Minute), []byte("written"), j.buffer)
		h.check(err)
	}

	write()
	j.sees("written")
	j.want("set 0 newer", "newer")
	write()
	j.sees("newer")
}

func TestThreadsPointersNeedExactlyOneJob(t *testing.T) {
	h := host(t, "-n", "2")
	h.refusesPointer(message.SparseBase, 8, message.NotAllocated, "no running program has touched")

	j := h.startProtected(true)
	touched, err := h.heap.Lookup(t.Context(), j.buffer)
	h.check(err)
	end := touched.Address + message.Addr(touched.Size)
	h.refusesPointer(end-4, 8, message.OutOfBounds, "has not touched the page at "+end.String())
	h.refusesPointer(end, 8, message.NotAllocated, "no running program has touched")
	h.refusesPointer(message.SparseBase+message.SparseSize-1, 8, message.NotAllocated, "no running program has touched")

	second := h.startProtected(true)
	shared := max(j.buffer, second.buffer)
	h.refusesPointer(shared, 7, message.InvalidArgument, "2 programs")
	j.sees("initial")
	second.sees("initial")

	h.check(second.in.Close())
	h.check(second.cmd.Wait())
	h.must(fmt.Sprintf("w %s 7 changed", j.buffer))
	j.sees("changed")
}
