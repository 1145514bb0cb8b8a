package rtt

import (
	"sync/atomic"
	"time"

	"dmalloc/message"
)

// Estimate is a smoothed mean and a smoothed mean deviation. A new sample has a weight of 1/8 in the mean, and of 1/4 in the
// deviation. The zero value has no samples.
type Estimate struct {
	mean, deviation time.Duration
	known           bool
}

// Add returns the estimate after the sample d.
//
// A sample below half the mean restarts the estimate, because the path has become faster or a frozen node has resumed.
// Believing that too early costs one extra message, while believing it too late costs the user's time.
func (t Estimate) Add(d time.Duration) Estimate {
	if !t.known || d < t.mean/2 {
		return Estimate{mean: d, deviation: d / 2, known: true}
	}
	off := max(t.mean-d, d-t.mean)
	t.deviation += (off - t.deviation) / 4
	t.mean += (d - t.mean) / 8
	return t
}

// Timeout returns the mean plus four deviations, clamped to the bounds. If they conflict, minimum wins.
func (t Estimate) Timeout(minimum, maximum time.Duration) time.Duration {
	estimate := t.mean + 4*t.deviation
	limit := max(minimum, maximum)
	return min(max(minimum, estimate), limit)
}

// Min returns the mean minus four deviations, a likely lower bound. It is 0 while the samples vary widely.
func (t Estimate) Min() time.Duration { return max(0, t.mean-4*t.deviation) }

// Max limits timeouts and samples. A longer time indicates a frozen node or a cut link, not the latency of the path.
const Max = 2 * time.Second

// Table holds an estimate for each node. Every request reads and updates it, so it is lock-free: Max is small enough for an
// estimate to fit into one word.
type Table [message.MaxNodes]atomic.Uint64

const (
	fieldBits = 31 // of a mean or a deviation, in nanoseconds
	fieldMask = 1<<fieldBits - 1

	_ = fieldMask - uint64(Max) // this does not compile unless Max fits into a field
)

// pack encodes t in one word. From the high bits to the low ones, it has the flag known, the mean and the deviation.
func (t Estimate) pack() uint64 {
	if !t.known {
		return 0
	}
	return 1<<(2*fieldBits) | uint64(t.mean)<<fieldBits | uint64(t.deviation)
}

func unpack(w uint64) Estimate {
	return Estimate{
		mean:      time.Duration(w >> fieldBits & fieldMask),
		deviation: time.Duration(w & fieldMask),
		known:     w != 0,
	}
}

// Get returns the estimate for a node.
func (t *Table) Get(n message.NodeID) Estimate {
	if int(n) >= len(t) {
		return Estimate{}
	}
	return unpack(t[n].Load())
}

// Add records a sample for a node. It ignores samples above [Max].
func (t *Table) Add(n message.NodeID, d time.Duration) {
	if d < 0 || d > Max || int(n) >= len(t) {
		return
	}
	for {
		old := t[n].Load()
		updated := unpack(old).Add(d).pack()
		if t[n].CompareAndSwap(old, updated) {
			return
		}
	}
}

// Mean returns the smoothed mean, which is 0 before the first sample.
func (t Estimate) Mean() time.Duration { return t.mean }
