package health

import (
	"fmt"
	"strings"
	"time"

	"dmalloc/message"
)

// maxNamedLinks limits the node pairs that a warning lists.
const maxNamedLinks = 4

// distances warns about owners whose round trip is too long for an election. The problem is otherwise invisible while they have a
// leader.
func (j *evaluator) distances() {
	limit := j.d.Settings.LongestRoundTrip()
	if limit == 0 { // an unknown cluster
		return
	}
	var far []string
	var longest time.Duration
	for a := range j.d.Nodes {
		for b := range a {
			one, two := j.d.Nodes[b].ID, j.d.Nodes[a].ID
			if trip := j.delay(one, two) + j.delay(two, one); trip > limit && j.shareCompany(one, two) {
				far = append(far, fmt.Sprintf("%s-%s", one, two))
				longest = max(longest, trip)
			}
		}
	}
	if len(far) == 0 {
		return
	}
	names := strings.Join(far[:min(len(far), maxNamedLinks)], ", ")
	if len(far) > maxNamedLinks {
		names += fmt.Sprintf(" and %d more", len(far)-maxNamedLinks)
	}
	j.warn("a round trip between nodes %s takes up to %v, but an election must finish within %v; the affected companies may be unable to elect leaders; heal the slow links",
		names, longest.Round(time.Millisecond), limit)
}

// delay returns the delay of frames from one node to another, as the sender reports it.
func (j *evaluator) delay(from, to message.NodeID) time.Duration {
	s, ok := j.answers(from)
	if !ok {
		return 0
	}
	for _, d := range s.Delays {
		if d.Node == to {
			return time.Duration(d.US) * time.Microsecond
		}
	}
	return 0
}

// shareCompany reports whether some company has both nodes as owners.
func (j *evaluator) shareCompany(a, b message.NodeID) bool {
	for i := range j.d.Companies {
		var one, two bool
		for _, o := range j.d.Companies[i].Owners {
			one, two = one || o.Node == a, two || o.Node == b
		}
		if one && two {
			return true
		}
	}
	return false
}
