package prealloc

import (
	"testing"
	"time"

	"dmalloc/internal/testing/allocs"
	"dmalloc/message"
)

// hot returns the operations that hand out blocks, including the requests for more.
func hot(tb testing.TB) []allocs.Operation {
	const size, most = 64, 1024
	s, now, number := New(most), time.Duration(0), uint64(0)
	pieces := []message.Block{{Address: 4096, Size: most * size}}
	return []allocs.Operation{
		{Name: "take", MaxAllocs: 0, Do: func() {
			if _, ok, _ := s.Take(size, now); ok {
				return
			}
			s.Take(size, now) // no block is open: trigger a request
			asks, _ := s.Due(now)
			for _, a := range asks {
				if a.Kind == Run {
					number++
					if !s.Gave(a, &Given{Company: 1, Number: number, End: 32, Pieces: pieces}, false, now) {
						tb.Fatal("Gave rejected a run")
					}
					continue
				}
				s.Done(a, Did, a.End, now)
			}
		}},
		{Name: "is it handed out", MaxAllocs: 0, Do: func() { s.Handed(4096) }},
	}
}

// The hot paths stay within their allocation limits.
func TestAllocations(t *testing.T) { allocs.Test(t, hot(t)...) }

func BenchmarkHot(b *testing.B) { allocs.Bench(b, hot(b)...) }
