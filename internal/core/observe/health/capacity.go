package health

import (
	"fmt"
	"slices"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// NearlyFull reports whether a company is about to refuse values. Scattered small blocks can occupy all of its pages while few
// bytes are in use, so the largest possible allocation counts, too.
func NearlyFull(r message.ReplicaStatus) bool {
	if r.Capacity == 0 || r.Used == 0 {
		return false
	}
	mostlyUsed := r.Used*100 >= r.Capacity*ring.NearlyFullPercent
	// Room is the largest possible allocation. It is too small if it is below both the share that should stay free and MaxData.
	littleSpace := r.Room*100 < min(r.Capacity*(100-ring.NearlyFullPercent), message.MaxData*100)
	return mostlyUsed || littleSpace
}

// capacities warns about nearly full companies. A table key belongs to a fixed company, so free space elsewhere does not help it.
func (ev *evaluator) capacities() {
	var full []message.CompanyID
	var fullest message.ReplicaStatus
	for i := range ev.d.Companies {
		c := &ev.d.Companies[i]
		r := ev.newestReplica(c)
		// Company 0 is the directory, or means that no owner serves. nodeFaults already reports a full disk.
		if r.Company == 0 || !NearlyFull(r) || ev.hasFullDisk(c) {
			continue
		}
		full = append(full, r.Company)
		if len(full) == 1 || r.Room < fullest.Room {
			fullest = r
		}
	}
	if len(full) == 0 {
		return
	}

	ev.full = fmt.Sprintf("company %s is nearly full", fullest.Company)
	which := ""
	if len(full) > 1 {
		ev.full = fmt.Sprintf("%d companies are nearly full", len(full))
		which = fmt.Sprintf("company %s has ", fullest.Company)
	}
	grow := "add nodes"
	if _, short := ring.Limiter(ev.d, ev.d.Company(fullest.Company)); short != nil { // another node there would only shrink the heap
		grow = "provide more memory"
	}
	ev.warn("%s (%s%s left of %s), so writes to tables and documents may fail; run `companies` to see the usage, then remove keys, free allocations with `f`, or %s",
		ev.full, which, message.RoughSize(fullest.Room), message.RoughSize(fullest.Capacity), grow)
}

// newestReplica returns the status of the serving owner with the highest applied index, or the zero value if none serves.
func (ev *evaluator) newestReplica(c *message.Company) (newest message.ReplicaStatus) {
	for _, o := range c.Owners {
		s, answers := ev.answers(o.Node)
		r, ok := replica(s, c.ID, o.Replica)
		serves := answers && ok && !o.Joining && r.State == "" // State says why a replica is not serving
		if serves && r.Applied >= newest.Applied {
			newest = r
		}
	}
	return newest
}

// shortages warns of each machine or cgroup that cannot hold the --memory of its nodes.
func (ev *evaluator) shortages() {
	var reported []*ring.Shortage
	for id, a := range ring.Allowances(ev.d) {
		if a.Shortage != nil && !slices.Contains(reported, a.Shortage) {
			reported = append(reported, a.Shortage)
			ev.warn("%s", ShortageWarning(message.NodeID(id), a.Shortage))
		}
	}
}

// ShortageWarning returns the warning of a shortage, in which id is the first node that it affects.
func ShortageWarning(id message.NodeID, s *ring.Shortage) string {
	return fmt.Sprintf("--memory does not fit, so the heap is smaller: %s; %s", s.Text(id), s.Advice())
}
