package node

import (
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/server/observe/metrics"
	"dmalloc/message"
)

type cached struct{ held, budget uint64 }

func (c *cached) CachedBytes() uint64 { return c.held }
func (c *cached) SetBudget(n uint64)  { c.budget = n; c.held = min(c.held, n) }

// The cache's budget shrinks as memory that cannot be evicted grows. The collector's limit excludes memory outside the Go heap.
func TestMemoryTunerAdjustsLimits(t *testing.T) {
	const mib = 1 << 20
	c := &cached{held: 64 * mib}
	m := memoryTuner{cached: c}
	var limits []uint64
	var last uint64
	for _, step := range []struct {
		name            string
		pages, outside  uint64
		gcLimit, budget uint64
	}{
		{"at the start", 0, 24 * mib, 296 * mib, 64 * mib},
		{"nothing new", 0, 24 * mib, 0, 64 * mib},
		{"a little more", 0, 24*mib + 5, 0, 64 * mib},
		{"a full heap", 64 * mib, 24 * mib, 0, 64 * mib},
		{"tables", 64 * mib, 50 * mib, 270 * mib, 64 * mib},
		{"pages above the limit", 200 * mib, 24 * mib, 296 * mib, 24 * mib},
		{"far more", 2000 * mib, 24 * mib, 0, 0},
		{"back to normal", 0, 24 * mib, 0, 64 * mib},
	} {
		limits = nil
		u := message.MemoryUse{Pages: step.pages, Cache: c.held}.WithLimits(64*mib, 64*mib)
		m.adjust(u, step.outside, func(n uint64, _ int) {
			if n != last { // otherwise only the percentage has changed
				limits, last = append(limits, n), n
			}
		})
		if len(limits) != int(min(step.gcLimit, 1)) || step.gcLimit > 0 && limits[0] != step.gcLimit {
			t.Errorf("%s: the collector was told %d, want %d", step.name, limits, step.gcLimit)
		}
		if c.budget != step.budget || c.held > c.budget {
			t.Errorf("%s: the cache may keep %d, want %d", step.name, c.budget, step.budget)
		}
	}
	(&memoryTuner{}).adjust(message.MemoryUse{}, 1, nil) // no collector and no cache
}

// The allowance for garbage grows with the tables, which the collector must scan, but not with the pages.
func TestGCPercent(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		pages, cache, tables uint64
		want                 int
	}{
		{0, 0, 0, 100}, {64 * mib, 0, 0, 100}, {128 * mib, 0, 0, 65}, {512 * mib, 0, 0, 20}, {256 * mib, 256 * mib, 0, 20}, {1 << 30, 0, 0, 10},
		{1 << 40, 0, 0, 10}, {512 * mib, 0, 1 << 30, 70}, {0, 0, 1 << 40, 100},
	} {
		u := message.MemoryUse{Pages: c.pages, Cache: c.cache, Tables: c.tables}
		if got := gcPercentFor(u); got != c.want {
			t.Errorf("%+v: %d %%, want %d", c, got, c.want)
		}
	}
	m, percents := memoryTuner{}, []int{}
	for _, pages := range []uint64{0, 1 * mib, 512 * mib, 513 * mib, 0} {
		m.adjust(message.MemoryUse{Pages: pages}, 0, func(_ uint64, percent int) { percents = append(percents, percent) })
	}
	if !slices.Equal(percents, []int{100, 20, 100}) {
		t.Errorf("the collector was told %d", percents)
	}
}

func TestMemoryMetrics(t *testing.T) {
	var all metrics.Samples
	addMemoryMetrics(&all, message.MemoryUse{Pages: 3, Log: 4}.WithLimits(10, 20).WithResident(9))
	text, _ := all.Text()
	for _, line := range []string{`dmalloc_memory_bytes{part="pages"} 3`, `dmalloc_memory_bytes{part="log"} 4`, `dmalloc_memory_bytes{part="other"} 2`,
		"dmalloc_memory_resident_bytes 9", "dmalloc_memory_limit_bytes 2.01326622e+08"} {
		if !strings.Contains(string(text), line+"\n") {
			t.Errorf("%s is not in\n%s", line, text)
		}
	}
}

// Nodes that crowd a small machine would together leave more garbage than it can hold.
func TestCrowdedNodeLowersItsLimit(t *testing.T) {
	const mib = 1 << 20
	u := message.MemoryUse{}.WithLimits(10*mib, 64*mib)
	for process, want := range map[uint64]uint64{0: 266, 256: 266, 200: 266, 38: 10 + 38 + 64} {
		if got := withinAllowance(u, ring.Allowance{Process: process * mib}).Limit / mib; got != want {
			t.Errorf("with %d MiB for the process, the limit is %d MiB, want %d", process, got, want)
		}
	}
}
