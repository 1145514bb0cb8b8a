package health

import (
	"fmt"
	"strings"
	"time"

	"dmalloc/internal/core/cluster/timing"
	"dmalloc/message"
)

// maxNamedLinks limits the node pairs that a warning lists.
const maxNamedLinks = 4

// distances warns about owners whose round trip is too long for the configured election timeout.
func (ev *evaluator) distances() {
	limit := ev.d.Settings.LongestRoundTrip()
	if limit == 0 { // the cluster's settings are unknown
		return
	}

	var far []string
	var longest time.Duration
	for a := range ev.d.Nodes {
		for b := range a {
			one, two := ev.d.Nodes[b].ID, ev.d.Nodes[a].ID
			injectedTrip := ev.delay(one, two) + ev.delay(two, one)
			trip := max(injectedTrip, ev.roundTrip(one, two), ev.roundTrip(two, one))
			if trip > limit && ev.shareCompany(one, two) {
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
	ev.warn("a round trip between nodes %s takes up to %v, which slows down the writes and elections that need these links%s",
		names, longest.Round(time.Millisecond), ev.raisedTimeout())
}

// slowDisks warns about disks that are slow enough to affect leaderships and elections.
func (ev *evaluator) slowDisks() {
	var slow []message.NodeID
	var longest time.Duration
	for _, n := range ev.d.Nodes {
		// A stalled disk is left to nodeFaults.
		if s, ok := ev.answers(n.ID); ok && s.SyncUS >= timing.SlowSync.Microseconds() && s.DiskStalledMS == 0 {
			slow = append(slow, n.ID)
			longest = max(longest, time.Duration(s.SyncUS)*time.Microsecond)
		}
	}
	if len(slow) > 0 {
		ev.warn("a disk sync on %s takes up to %v, which slows down the writes and elections that wait for it%s; check for other load on the disk, or throttling",
			nodes(slow), longest.Round(time.Millisecond), ev.raisedTimeout())
	}
}

// raisedTimeout returns a clause that says which nodes have adapted their election timeouts, or "".
func (ev *evaluator) raisedTimeout() string {
	var raised []message.NodeID
	var longest time.Duration
	for _, n := range ev.d.Nodes {
		if s, ok := ev.answers(n.ID); ok && s.ElectionMS > 0 { // set only if the node has raised it
			raised = append(raised, n.ID)
			longest = max(longest, time.Duration(s.ElectionMS)*time.Millisecond)
		}
	}
	if len(raised) == 0 {
		return ""
	}
	return fmt.Sprintf("; the election timeout of %s has risen to as much as %v", nodes(raised), longest.Round(10*time.Millisecond))
}

// roundTrip returns the round trip that one node has measured to another, or 0.
func (ev *evaluator) roundTrip(from, to message.NodeID) time.Duration {
	s, ok := ev.answers(from)
	for _, p := range s.Detector {
		if ok && p.Node == to {
			return time.Duration(p.RoundTripUS) * time.Microsecond
		}
	}
	return 0
}

// delay returns the injected delay of frames from one node to another, as the sender reports it.
func (ev *evaluator) delay(from, to message.NodeID) time.Duration {
	s, ok := ev.answers(from)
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
func (ev *evaluator) shareCompany(a, b message.NodeID) bool {
	for i := range ev.d.Companies {
		var hasA, hasB bool
		for _, o := range ev.d.Companies[i].Owners {
			hasA = hasA || o.Node == a
			hasB = hasB || o.Node == b
		}
		if hasA && hasB {
			return true
		}
	}
	return false
}
