package health

import (
	"fmt"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// lacksNodes reports whether a company has fewer owners than it should, even with those that are joining, and no reachable node could
// become another. The directory is exempt, because its size follows the cluster's.
func (ev *evaluator) lacksNodes(id message.CompanyID) bool {
	owners := len(ev.d.Company(id).Owners)
	return id != 0 && ev.report.Cluster.Answering <= owners && owners < ring.Wanted(ev.d, id)
}

// resizing describes what remains of a change of the number of replicas, or of the registers' layout.
func (ev *evaluator) resizing() (parts []string) {
	var pending []message.CompanyID
	for _, c := range ev.report.Companies {
		owners := len(c.Owners)
		want := ring.Wanted(ev.d, c.ID)
		// Missing owners count only up to the number of reachable nodes, because the planner drops an owner that it cannot
		// replace.
		tooFew := owners < min(want, ev.report.Cluster.Answering)
		if ev.d.Replicas != 0 && (owners > want || tooFew) { // Replicas is 0 until the command `replicas` sets it
			pending = append(pending, c.ID)
		}
	}
	if len(pending) > 0 {
		parts = append(parts, fmt.Sprintf("%s yet to follow `replicas %d`", companies(pending), ev.d.Replicas))
	}

	switch r, want := ev.d.Registers, ring.WantedLayout(ev.d); {
	case r.Replicas != want.Replicas:
		parts = append(parts, fmt.Sprintf("registers are changing from %d to %d replicas", r.Replicas, want.Replicas))
	case len(r.Members) > 0 && (r.NextLayout != nil || !want.Equal(r.Layout())):
		parts = append(parts, "registers are being spread over the hosts and zones")
	}
	return parts
}
