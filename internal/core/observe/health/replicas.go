package health

import (
	"fmt"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// lacksNodes reports whether a company has fewer owners than it should, even with those that are joining, and no reachable node could
// become another. The directory is exempt, because its size follows the cluster's.
func (j *evaluator) lacksNodes(id message.CompanyID) bool {
	owners := len(j.d.Company(id).Owners)
	return id != 0 && j.report.Cluster.Answering <= owners && owners < ring.Wanted(j.d, id)
}

// resizing describes what remains of a change of the number of replicas, or of the registers' layout.
func (j *evaluator) resizing() (parts []string) {
	var pending []message.CompanyID
	for _, c := range j.report.Companies {
		// As in a cluster whose number never changed, the planner drops an owner that it cannot replace.
		if n, want := len(c.Owners), ring.Wanted(j.d, c.ID); j.d.Replicas != 0 && (n > want || n < min(want, j.report.Cluster.Answering)) {
			pending = append(pending, c.ID)
		}
	}
	if len(pending) > 0 {
		parts = append(parts, fmt.Sprintf("%s yet to follow `replicas %d`", companies(pending), j.d.Replicas))
	}
	switch r, want := j.d.Registers, ring.WantedLayout(j.d); {
	case r.Replicas != want.Replicas:
		parts = append(parts, fmt.Sprintf("registers are changing from %d to %d replicas", r.Replicas, want.Replicas))
	case len(r.Members) > 0 && (r.NextLayout != nil || !want.Equal(r.Layout())):
		parts = append(parts, "registers are being spread over the hosts and zones")
	}
	return parts
}
