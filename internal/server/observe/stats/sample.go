package stats

import (
	"math"
	"time"

	"dmalloc/message"
)

// kinds groups the operations of users under the labels that live views show.
var kinds = []struct {
	name string
	ops  []message.Op
}{
	{"read", []message.Op{message.READ}},
	{"write", []message.Op{message.WRITE, message.CAS, message.ADD}},
	{"malloc", []message.Op{message.MALLOC, message.RESERVE, message.TAKE}},
	{"free", []message.Op{message.FREE}},
	// A register operation takes several requests. Only those that can begin one are counted.
	{"register", []message.Op{message.REGTAG, message.REGGET, message.REGSHOW}},
	{"job", []message.Op{message.JOB}},
	{"batch", []message.Op{message.BATCH, message.GATHER}}, // requests, not their elements
}

// Sample is a copy of the cumulative latency histograms at one moment, by kind of operation.
type Sample struct {
	At      time.Time
	kinds   [][]uint64 // by kind: the bucket counts
	retried []uint64   // by kind: replies that made the client retry
}

// Sample copies the current counts.
func (s *Stats) Sample(now time.Time) *Sample {
	t := &Sample{
		At:      now,
		kinds:   make([][]uint64, len(kinds)),
		retried: make([]uint64, len(kinds)),
	}
	for i, k := range kinds {
		t.kinds[i] = make([]uint64, len(Histogram{}.buckets))
		for _, op := range k.ops {
			h := s.ops[op]
			if h.count.Load() == 0 {
				continue
			}
			for b := range h.buckets {
				t.kinds[i][b] += h.buckets[b].Load()
			}
			t.retried[i] += s.retried[op].Load()
		}
	}
	return t
}

// Since returns the rate and p99 latency between an earlier sample and t: first of all kinds together, then of each kind that
// occurred. A request that the client had to retry counts for the latency, but not for the rate.
func (t *Sample) Since(before *Sample) []message.Work {
	seconds := t.At.Sub(before.At).Seconds()
	all := make([]uint64, len(Histogram{}.buckets))
	allCount := uint64(0)
	out := []message.Work{{Kind: "all"}}
	for i, k := range kinds {
		var count uint64
		buckets := make([]uint64, len(all))
		for b, n := range t.kinds[i] {
			buckets[b] = n - before.kinds[i][b]
			all[b] += buckets[b]
			count += buckets[b]
		}

		if count == 0 {
			continue
		}
		count -= min(count, t.retried[i]-before.retried[i]) // min, because the two counters are not read at the same instant
		allCount += count
		if count > 0 {
			out = append(out, message.Work{Kind: k.name, Ops: perSecond(count, seconds), P99US: p99Micros(buckets)})
		}
	}
	if allCount > 0 {
		out[0].Ops = perSecond(allCount, seconds)
		out[0].P99US = p99Micros(all)
	}
	return out
}

// perSecond returns a rate, rounded to at least 1 so that rare operations remain visible.
func perSecond(count uint64, seconds float64) uint64 {
	return max(1, uint64(math.Round(float64(count)/seconds)))
}

// p99Micros returns the 99th percentile in microseconds.
func p99Micros(buckets []uint64) uint64 {
	var count uint64
	for _, n := range buckets {
		count += n
	}
	return max(1, uint64(quantile(0.99, count, func(b int) uint64 { return buckets[b] })/1e3))
}
