package stats

import (
	"math"
	"math/bits"
	"sync/atomic"
	"time"

	"dmalloc/internal/server/observe/metrics"
	"dmalloc/message"
)

// Histogram counts durations in log-linear buckets, eight for each power of two, so a quantile is accurate to 12 %.
// The zero value is ready to use, and all methods are safe for concurrent use.
type Histogram struct {
	buckets [64 * 8]atomic.Uint64
	count   atomic.Uint64
	sum     atomic.Uint64 // nanoseconds
	max     atomic.Uint64
}

// bucketOf returns the bucket of a duration: the position of its highest bit, refined by the three bits after that. For example,
// 100 ns is 1100100 in binary. Its highest bit is bit 6, and the next three are 100, so its bucket is 6*8 + 4.
func bucketOf(ns uint64) int {
	if ns < 8 {
		return int(ns)
	}
	exp := bits.Len64(ns) - 1
	return exp*8 + int(ns>>(exp-3)&7)
}

// bucketUpperBound returns the upper bound of a bucket, in nanoseconds. It reverses bucketOf.
func bucketUpperBound(b int) float64 {
	exp, eighth := b/8, b%8
	if exp < 3 { // durations below 8 ns have a bucket each
		return float64(b)
	}
	return float64(uint64(1)<<exp) * (1 + float64(eighth+1)/8)
}

// Add records one duration.
func (h *Histogram) Add(d time.Duration) {
	ns := uint64(max(d, 0))
	h.buckets[bucketOf(ns)].Add(1)
	h.count.Add(1)
	h.sum.Add(ns)
	for {
		old := h.max.Load()
		if ns <= old || h.max.CompareAndSwap(old, ns) {
			return
		}
	}
}

// summary returns the count, and the latencies in microseconds.
func (h *Histogram) summary() message.Latency {
	l := message.Latency{Count: h.count.Load(), Max: float64(h.max.Load()) / 1e3}
	l.P50 = h.quantile(0.5, l.Count) / 1e3
	l.P99 = h.quantile(0.99, l.Count) / 1e3
	return l
}

// quantile returns the q-quantile in nanoseconds. It is capped at the maximum, which a bucket's upper bound may exceed.
func (h *Histogram) quantile(q float64, count uint64) float64 {
	return min(quantile(q, count, func(b int) uint64 { return h.buckets[b].Load() }), float64(h.max.Load()))
}

// quantile returns the q-quantile of count durations, in nanoseconds. bucket returns the count of each bucket.
func quantile(q float64, count uint64, bucket func(b int) uint64) float64 {
	want := uint64(q * float64(count)) // how many durations precede the quantile
	for b := range len(Histogram{}.buckets) {
		n := bucket(b)
		if n > want {
			return bucketUpperBound(b)
		}
		want -= n
	}
	return 0
}

// Stats holds the request metrics of one node. It is safe for concurrent use.
type Stats struct {
	ops       [math.MaxUint8 + 1]*Histogram // by operation; nil for an unknown one; fixed after New
	Queue     Histogram                     // time that a request waits for the previous proposal
	Commit    Histogram                     // time to propose, replicate and apply
	ReadIndex Histogram                     // time to confirm leadership for a read
	LogSync   Histogram                     // time to write and sync the Raft log
	// RegisterSync is the time of the fsync that concurrent register writes share.
	RegisterSync Histogram
	codes        [256]atomic.Uint64               // replies by status code
	retried      [math.MaxUint8 + 1]atomic.Uint64 // by operation: replies that make the client retry

	Refused      atomic.Uint64 // requests refused as invalid, forbidden or late (arrived before or during a process stall)
	Settled      atomic.Uint64 // abandoned transactions that this node resolved
	MovesDone    atomic.Uint64 // replica moves that this node completed
	MovesPlanned atomic.Uint64 // replica moves that this node planned as the directory's leader

	Repairs Repairs // of damaged replicas
}

// New returns empty metrics.
func New() *Stats {
	s := new(Stats)
	for op := message.NONE; op.Valid(); op++ {
		s.ops[op] = new(Histogram)
	}
	return s
}

// Observe records the status and latency of one reply.
func (s *Stats) Observe(op message.Op, code message.Code, took time.Duration) {
	if h := s.ops[op]; h != nil {
		h.Add(took)
	}
	s.codes[code].Add(1)
	switch code {
	case message.NotLeader, message.Stale, message.Retry, message.Elsewhere,
		message.Leased, message.Busy, message.Unavailable:
		s.retried[op].Add(1)
	}
}

// stage is a stage of the write path, with the name under which it is reported.
type stage struct {
	name string
	h    *Histogram
}

func (s *Stats) stages() []stage {
	return []stage{
		{"queue", &s.Queue},
		{"commit", &s.Commit},
		{"read_index", &s.ReadIndex},
		{"log_sync", &s.LogSync},
		{"register_sync", &s.RegisterSync},
	}
}

// Report returns the response to STATS, with the given counters appended.
func (s *Stats) Report(id message.NodeID, more []message.Counter) message.NodeStats {
	out := message.NodeStats{Node: id, Operations: map[string]message.Latency{}, Stages: map[string]message.Latency{}}
	for op := message.NONE; op.Valid(); op++ {
		if l := s.ops[op].summary(); l.Count > 0 {
			out.Operations[op.String()] = l
		}
	}
	for _, st := range s.stages() {
		out.Stages[st.name] = st.h.summary()
	}

	for _, c := range message.Codes() {
		if v := s.codes[c].Load(); v > 0 {
			out.Counters = append(out.Counters, message.Counter{Name: "answers_" + c.String(), Value: v})
		}
	}
	out.Counters = append(out.Counters,
		message.Counter{Name: "transactions_settled", Value: s.Settled.Load()},
		message.Counter{Name: "replicas_moved", Value: s.MovesDone.Load()})
	out.Counters = append(out.Counters, more...)
	return out
}

// AddMetrics adds the metrics.
func (s *Stats) AddMetrics(out *metrics.Samples) {
	for op := message.NONE; op.Valid(); op++ {
		if h := s.ops[op]; h.count.Load() > 0 {
			addLatency(out, "dmalloc_operation", h, "op", op.String())
		}
	}
	for _, st := range s.stages() {
		addLatency(out, "dmalloc_stage", st.h, "stage", st.name)
	}
	for _, c := range message.Codes() {
		out.Add("dmalloc_answers_total", s.codes[c].Load(), "code", c.String())
	}
	out.Add("dmalloc_transactions_settled_total", s.Settled.Load())
	out.Add("dmalloc_replicas_moved_total", s.MovesDone.Load())
}

// addLatency adds a histogram twice: as a summary since the node's start, and as a Prometheus histogram, which a
// dashboard can aggregate over nodes and time ranges.
func addLatency(out *metrics.Samples, name string, h *Histogram, labels ...string) {
	addSummary(out, name+"_seconds", h, labels)
	addBuckets(out, name+"_duration_seconds", h, labels)
}

func addSummary(out *metrics.Samples, name string, h *Histogram, labels []string) {
	count := h.count.Load()
	quantiles := map[float64]float64{}
	for _, q := range []float64{0.5, 0.9, 0.99} {
		quantiles[q] = h.quantile(q, count) / 1e9
	}
	out.AddSummary(name, count, float64(h.sum.Load())/1e9, quantiles, labels...)
}

// The upper bounds of the Prometheus buckets are powers of two, from 2^firstPower ns (8.2 µs) to 2^lastPower ns (34 s).
const firstPower, lastPower = 13, 35

// addBuckets adds h as a Prometheus histogram, whose buckets are cumulative. Prometheus requires the count to equal the last
// bucket, and h may change meanwhile. So the count is the sum of the buckets, and not h.count.
func addBuckets(out *metrics.Samples, name string, h *Histogram, labels []string) {
	buckets := map[float64]uint64{}
	var below uint64
	b := 0
	for power := firstPower; power <= lastPower; power++ {
		for ; b < power*8; b++ { // h has eight buckets for each power of two
			below += h.buckets[b].Load()
		}
		buckets[float64(uint64(1)<<power)/1e9] = below
	}
	for ; b < len(h.buckets); b++ {
		below += h.buckets[b].Load()
	}
	out.AddHistogram(name, below, float64(h.sum.Load())/1e9, buckets, labels...)
}
