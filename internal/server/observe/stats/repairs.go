package stats

import (
	"maps"
	"sync"

	"dmalloc/internal/server/observe/metrics"
	"dmalloc/message"
)

// The values of the labels. Each has a series from the start, because Prometheus sees no increase in a series that begins at 1.
var (
	finders = []message.Finder{
		message.FoundByRead, message.FoundByWrite, message.FoundBySnapshot, message.FoundByScrub, message.FoundByComparison,
	}
	openStages     = []message.RepairStage{message.Reloading, message.Replacing, message.Unrepaired, message.Disputed}
	completeStages = []message.RepairStage{message.Reloaded, message.Replaced}
)

// Repairs counts the cases of damage in a node's replicas. The node's status cannot supply the counts, because it lists only the
// latest cases. The zero value is ready to use, and all methods are safe for concurrent use.
type Repairs struct {
	mu       sync.Mutex // guards the fields below
	latest   uint64     // the highest number of a case
	found    map[message.Finder]uint64
	repaired map[message.RepairStage]uint64
}

// Record counts a case that has reached a stage, and reports whether the case is new. Cases must begin in the order of their numbers.
func (c *Repairs) Record(r message.Repair) (first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.found == nil {
		c.found = map[message.Finder]uint64{}
		c.repaired = map[message.RepairStage]uint64{}
	}

	first = r.Number > c.latest
	if first {
		c.latest = r.Number
		c.found[r.FoundBy]++
	}
	if r.Stage.Complete() {
		c.repaired[r.Stage]++
	}
	return first
}

// AddMetrics adds the counts, and how many of the listed cases are at each stage before completion.
func (c *Repairs) AddMetrics(out *metrics.Samples, listed []message.Repair) {
	c.mu.Lock()
	found, repaired := maps.Clone(c.found), maps.Clone(c.repaired)
	c.mu.Unlock()

	for _, by := range finders {
		out.Add("dmalloc_damage_found_total", found[by], "by", string(by))
	}
	for _, stage := range completeStages {
		out.Add("dmalloc_repairs_total", repaired[stage], "method", string(stage))
	}

	atStage := map[message.RepairStage]int{}
	for _, r := range listed {
		atStage[r.Stage]++
	}
	for _, stage := range openStages {
		out.Add("dmalloc_replicas_damaged", atStage[stage], "stage", string(stage))
	}
}
