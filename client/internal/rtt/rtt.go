package rtt

import (
	"sync/atomic"
	"time"

	"dmalloc/message"
)

// Estimate estimates how long something takes that is done again and again, as RFC 6298 does for TCP: a mean and a
// mean deviation, in which new times have an eighth and a quarter of the weight. The zero value knows nothing.
type Estimate struct {
	mean, deviation time.Duration
	known           bool
}

// after is the estimate once it took d.
//
// A time under half of the mean begins anew: the way has become short, or a node was frozen and is back. To
// believe that too soon costs one message more, to believe it too late costs the user's time.
func (t Estimate) Add(d time.Duration) Estimate {
	if !t.known || d < t.mean/2 {
		return Estimate{mean: d, deviation: d / 2, known: true}
	}
	off := max(t.mean-d, d-t.mean)
	t.deviation += (off - t.deviation) / 4
	t.mean += (d - t.mean) / 8
	return t
}

// patience is how long to wait before it is taken for late: the mean and four deviations, within bounds.
func (t Estimate) Timeout(least, most time.Duration) time.Duration {
	return min(max(least, t.mean+4*t.deviation), max(least, most))
}

// least is what it takes at least as a rule: nothing, as long as the times differ much.
func (t Estimate) Min() time.Duration { return max(0, t.mean-4*t.deviation) }

// Max bounds all patience, and what counts: a longer time says that a node was frozen or a link cut,
// not how long the way is.
const Max = 2 * time.Second

// Table are estimates by node. Every request reads some and changes some: so there is no lock, and an estimate is one
// word, for which Max is short enough.
type Table [message.MaxNodes]atomic.Uint64

const (
	fieldBits = 31 // of a mean or a deviation, in nanoseconds
	fieldMask = 1<<fieldBits - 1

	_ = fieldMask - uint64(Max) // or it would not compile
)

func (t Estimate) pack() uint64 {
	if !t.known {
		return 0
	}
	return 1<<(2*fieldBits) | uint64(t.mean)<<fieldBits | uint64(t.deviation)
}

func unpack(w uint64) Estimate {
	return Estimate{mean: time.Duration(w >> fieldBits & fieldMask), deviation: time.Duration(w & fieldMask), known: w != 0}
}

func (t *Table) Get(n message.NodeID) Estimate {
	if int(n) >= len(t) {
		return Estimate{}
	}
	return unpack(t[n].Load())
}

func (t *Table) Add(n message.NodeID, d time.Duration) {
	if d < 0 || d > Max || int(n) >= len(t) {
		return
	}
	for {
		old := t[n].Load()
		if t[n].CompareAndSwap(old, unpack(old).Add(d).pack()) {
			return
		}
	}
}

// Mean returns the smoothed mean, which is 0 before the first sample.
func (t Estimate) Mean() time.Duration { return t.mean }
