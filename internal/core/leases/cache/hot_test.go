package cache

import (
	"testing"

	"dmalloc/internal/testing/allocs"
)

// hot returns the frequent operations of a holder: a cache hit, a write-through and a buffered write.
func hot(tb testing.TB) []allocs.Operation {
	c, p, i := filled(tb, 1024), make([]byte, 16), 0
	next := func() int { i = (i + 7) % 50; return i } // few pages, so that first-use allocations do not count
	return []allocs.Operation{
		{Name: "read 16 bytes", MaxAllocs: 0, Do: func() {
			if !c.Read(addr(next(), 64), none, p, stoppedClock) {
				tb.Fatal("missed")
			}
		}},
		{Name: "write 16 bytes through", MaxAllocs: 4, Do: func() {
			w, _, _ := c.Begin(addr(next(), 64), 16, 0)
			c.End(w, Written, p)
		}},
		{Name: "absorb 16 bytes", MaxAllocs: 3, Do: func() {
			if c.Buffer(addr(next(), 64), none, p, stoppedClock) != Buffered {
				tb.Fatal("not absorbed")
			}
		}},
	}
}

// The hot paths stay within their allocation limits.
func TestAllocations(t *testing.T) { allocs.Test(t, hot(t)...) }

func BenchmarkHot(b *testing.B) { allocs.Bench(b, hot(b)...) }
