package health

import (
	"fmt"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// NearlyFull reports whether a company is about to refuse values. Scattered small blocks can occupy all of its pages while few
// bytes are in use, so the largest possible allocation counts, too.
func NearlyFull(r message.ReplicaStatus) bool {
	if r.Capacity == 0 || r.Used == 0 {
		return false
	}
	return r.Used*100 >= r.Capacity*ring.NearlyFullPercent || r.Room*100 < min(r.Capacity*(100-ring.NearlyFullPercent), message.MaxData*100)
}

// capacities warns about nearly full companies. A table key belongs to a fixed company, so free space elsewhere does not help it.
func (j *evaluator) capacities() {
	var full []message.CompanyID
	var fullest message.ReplicaStatus
	for i := range j.d.Companies {
		if r := j.newestReplica(&j.d.Companies[i]); r.Company != 0 && NearlyFull(r) && !j.hasFullDisk(&j.d.Companies[i]) {
			if full = append(full, r.Company); len(full) == 1 || r.Room < fullest.Room {
				fullest = r
			}
		}
	}
	if len(full) == 0 {
		return
	}
	j.full = fmt.Sprintf("company %s is nearly full", fullest.Company)
	which := ""
	if len(full) > 1 {
		j.full, which = fmt.Sprintf("%d companies are nearly full", len(full)), fmt.Sprintf("company %s has ", fullest.Company)
	}
	j.warn("%s (%s%s left of %s), so writes to tables and documents may fail; run `companies` to see the usage, then remove keys, free allocations with `f`, or add nodes",
		j.full, which, message.RoughSize(fullest.Room), message.RoughSize(fullest.Capacity))
}

// newestReplica returns the status of the serving owner with the highest applied index, or the zero value if none serves.
func (j *evaluator) newestReplica(c *message.Company) (newest message.ReplicaStatus) {
	for _, o := range c.Owners {
		s, answers := j.answers(o.Node)
		if r, ok := replica(s, c.ID, o.Replica); answers && ok && !o.Joining && r.State == "" && r.Applied >= newest.Applied {
			newest = r
		}
	}
	return newest
}
