package stats

import (
	"testing"
	"time"

	"dmalloc/message"
)

func TestHistogram(t *testing.T) {
	var h Histogram
	for i := 1; i <= 1000; i++ {
		h.Add(1000 * 1000) // 1 ms
	}
	h.Add(50 * 1000 * 1000)
	s := h.summary()
	if s.Count != 1001 || s.P50 < 1000 || s.P50 > 1130 || s.P99 > 1130 || s.Max != 50_000 {
		t.Errorf("%+v", s)
	}
	for ns := uint64(1); ns < 1<<40; ns = ns*9/8 + 1 {
		if top := bucketUpperBound(bucketOf(ns)); top < float64(ns) || (ns > 8 && top > 1.13*float64(ns)+1) {
			t.Fatalf("%d ns is counted as up to %g", ns, top)
		}
	}
}

// A reply that makes the client retry counts for the latency, but not for the rate.
func TestSampleExcludesRetries(t *testing.T) {
	s, begin := New(), time.Now()
	before := s.Sample(begin)
	for i := range 100 {
		code := message.Done
		if i%4 == 0 {
			code = message.NotLeader
		}
		s.Observe(message.READ, code, time.Millisecond)
	}
	s.Observe(message.FREE, message.Done, time.Second)
	work := s.Sample(begin.Add(2 * time.Second)).Since(before)
	want := []message.Work{{Kind: "all", Ops: 38}, {Kind: "read", Ops: 38}, {Kind: "free", Ops: 1}}
	if len(work) != len(want) {
		t.Fatalf("%+v", work)
	}
	for i, w := range want {
		if work[i].Kind != w.Kind || work[i].Ops != w.Ops || work[i].P99US < 1000 {
			t.Errorf("%+v, want %+v", work[i], w)
		}
	}
}
