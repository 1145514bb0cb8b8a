package health

import (
	"maps"
	"slices"
	"strings"

	"dmalloc/message"
)

// Advice says how to repair the known problems of some nodes, given the launcher's process states and the injected faults. It
// returns "" if it knows of none: that a node does not answer is no evidence that it is down.
func Advice(of []message.NodeID, processes map[message.NodeID]string, active []Fault) string {
	var parts []string
	for _, n := range of {
		switch state := processes[n]; {
		case state == "dead" && injected(active, "disk full", n):
			parts = append(parts, "node "+n.String()+" is down (run `heal`, then `revive "+n.String()+"`)")
		case state == "dead" && !injected(active, "kill", n): // DescribeFaults below names an injected kill
			parts = append(parts, "node "+n.String()+" is down (run `revive "+n.String()+"`)")
		case state == "starting":
			parts = append(parts, "node "+n.String()+" is still starting")
		}
	}
	// A wrong clock does not keep a node from answering.
	blocking := slices.DeleteFunc(slices.Clone(active), func(f Fault) bool { return f.Kind == "clock" })
	if text := DescribeFaults(blocking, of); text != "" && len(of) > 0 {
		parts = append(parts, InjectedPrefix+text)
	}
	return strings.Join(parts, "; ")
}

// injected reports whether a fault such as "kill" or "disk full" is active on a node.
func injected(active []Fault, kind string, n message.NodeID) bool {
	return slices.ContainsFunc(active, func(f Fault) bool { return f.Fault == kind+" "+n.String() })
}

// returnAdvice says how to bring back one of the sets of nodes. It does not advise reviving a node that has refused to run from its
// files, because that would fail again. The remedy depends on the refusal, which is too long for one line.
func (ev *evaluator) returnAdvice(sets [][]message.NodeID) string {
	refuses := func(n message.NodeID) bool { return ev.v.Refusals[n] != "" }
	isBlocked := func(set []message.NodeID) bool { return slices.ContainsFunc(set, refuses) }
	if usable := slices.DeleteFunc(slices.Clone(sets), isBlocked); len(usable) > 0 || len(sets) == 0 {
		return restartAdvice(usable, ev.states, ev.v.Faults)
	}

	var refusing, others []message.NodeID
	for _, n := range sets[0] {
		if refuses(n) {
			refusing = append(refusing, n)
		} else {
			others = append(others, n)
		}
	}
	text := "run `nodes` to see why " + nodes(refusing) + " cannot start"
	if len(others) > 0 {
		text = restartAdvice([][]message.NodeID{others}, ev.states, ev.v.Faults) + ", and " + text
	}
	return text
}

// restartAdvice says which nodes to bring back, as alternatives does, and what must happen before they can start.
func restartAdvice(sets [][]message.NodeID, states map[message.NodeID]string, active []Fault) string {
	hasFullDisk := func(n message.NodeID) bool { return injected(active, "disk full", n) }
	if slices.ContainsFunc(slices.Concat(sets...), hasFullDisk) {
		return "heal the full disks, then " + alternatives(sets, states)
	}

	all := slices.Collect(maps.Values(states))
	allPaused := len(all) > 1 && slices.Equal(slices.Compact(all), []string{"paused"})
	if allPaused {
		return "resume all"
	}
	return alternatives(sets, states)
}

// Behind returns the companies in which one of the selected owners is not known to be up to date with a leader. It omits
// a held company, in which nobody catches up by waiting. It includes a restored company that still waits for an owner.
func (r Report) Behind(selected func(message.NodeID) bool) (behind []message.CompanyID) {
	for _, c := range r.Companies {
		impaired := slices.Concat(c.Missing, c.Broken, c.CutOff, c.CatchingUp)
		lags := func(n message.NodeID) bool {
			return selected(n) && (c.Leader == nil || slices.Contains(impaired, n))
		}
		joins := c.Why == awaitsOwner || slices.ContainsFunc(c.CatchingUp, selected) // c.Owners omits a node that is joining
		if c.Why != Held && (joins || slices.ContainsFunc(c.Owners, lags)) {
			behind = append(behind, c.ID)
		}
	}
	return behind
}
