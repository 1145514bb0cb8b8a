package launcher

import (
	"slices"
	"strings"
	"testing"
)

func TestTail(t *testing.T) {
	var l tail
	for range 1000 {
		_, _ = l.Write([]byte("one line\n"))
	}
	_, _ = l.Write([]byte("the last\n"))
	got := strings.Split(l.String(), "\n")
	if len(got) != maxTailLines || got[maxTailLines-1] != "the last" || cap(l.text) > 4*maxTailBytes {
		t.Errorf("%q", got)
	}
	_, _ = l.Write([]byte(strings.Repeat("x", 3*maxTailBytes)))
	if s := l.String(); s != strings.Repeat("x", maxTailBytes) {
		t.Errorf("%d bytes", len(s))
	}
}

func TestTailOfACrash(t *testing.T) {
	rest := strings.Repeat("\ngoroutine 9 [select]:\ndmalloc/node.idle()\n\tdmalloc/node/idle.go:7 +0x1\n", 500) + "\nrax    0x0\nrip    0x7f4c\n"
	for dump, want := range map[string]string{
		"time=1 msg=a\ntime=2 msg=b\npanic: boom\n\ngoroutine 7 [running]:\npanic({0x1})\n\truntime/panic.go:8\ndmalloc/node.(*Node).f(0x1)\n\tdmalloc/node/f.go:12 +0x2a\n": "panic: boom\nat dmalloc/node/f.go:12",

		"fatal error: out of memory\n\nruntime stack:\nruntime.throw()\n\truntime/panic.go:9\n": "fatal error: out of memory",

		"runtime/cgo: pthread_create failed: Resource temporarily unavailable\nSIGABRT: abort\nPC=0x7f m=0\n\ngoroutine 0 gp=0x1 [idle]:\n": "runtime/cgo: pthread_create failed: Resource temporarily unavailable; " + threadLimitAdvice,
	} {
		for _, size := range []int{1, 7, 1 << 20} {
			var l tail
			for piece := range slices.Chunk([]byte(dump+rest), size) {
				_, _ = l.Write(piece)
			}
			if got := l.String(); got != want || len(l.stacks) > maxTailBytes {
				t.Errorf("in pieces of %d bytes: %q, want %q", size, got, want)
			}
		}
	}
}
