package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/faults"
	"dmalloc/message"
)

// Cuts is a set of directed links that drop all traffic. Each key is a sender and a receiver.
type Cuts map[[2]message.NodeID]bool

// CutBy returns the links that faults cut in a cluster with the given number of nodes. Dead and frozen nodes do not count as cut
// off.
func CutBy(active []Fault, nodes int) Cuts {
	var set faults.Set
	cuts := Cuts{}
	for _, f := range active {
		x, err := faults.Parse(strings.Fields(f.Fault), message.MaxNodes)
		if err != nil {
			continue
		}
		if x.Kind == faults.Partition || x.Kind == faults.OneWay || x.Kind == faults.Drop {
			_, _ = set.Add(x) // the launcher never has more faults than a Set can hold
		}
	}
	if len(set.List()) == 0 {
		return cuts
	}

	for i := range nodes {
		from := message.NodeID(i)
		for to, l := range set.For(from, nodes).Links {
			if l.Cut || l.Drop >= 1 { // Drop is the share of dropped messages
				cuts[[2]message.NodeID{from, to}] = true
			}
		}
	}
	return cuts
}

// separates reports whether the link between two nodes is cut in either direction.
func (c Cuts) separates(a, b message.NodeID) bool {
	return c[[2]message.NodeID{a, b}] || c[[2]message.NodeID{b, a}]
}

// MayLead returns those of the owners in living that can reach a majority of the company's voters, counting themselves. Only they
// can lead it. voters is the number of all voters, living or not.
func MayLead(living []message.NodeID, voters int, cuts Cuts) []message.NodeID {
	return slices.DeleteFunc(slices.Clone(living), func(a message.NodeID) bool {
		reached := 0
		for _, b := range living {
			if a == b || !cuts.separates(a, b) {
				reached++
			}
		}
		return 2*reached <= voters
	})
}

// Ends returns the command that ends a fault.
func (f Fault) Ends() string {
	switch f.Kind {
	case "kill":
		return strings.Replace(f.Fault, "kill", "revive", 1)
	case "pause":
		return strings.Replace(f.Fault, "pause", "resume", 1)
	case faults.Hold.String():
		return "raft release"
	}
	return "heal"
}

// HeldBy returns the company that the fault `raft hold` has stopped, if there is one.
func HeldBy(active []Fault) (_ message.CompanyID, held bool) {
	for _, f := range active {
		if x, err := faults.Parse(strings.Fields(f.Fault), message.MaxNodes); err == nil && x.Kind == faults.Hold {
			return x.Company, true
		}
	}
	return 0, false
}

// Held is the Why of a company under the fault `raft hold`.
const Held = "held: it advances only by `raft step`"

// nodes returns the nodes that f affects. A hold affects a company instead.
func (f Fault) nodes() (all []message.NodeID) {
	words := strings.Fields(f.Fault)
	x, err := faults.Parse(words, message.MaxNodes)
	switch {
	case err != nil && len(words) == 2:
		// Package faults does not know "kill 2" and "pause 2", so parse the node as the argument of another fault.
		x, err = faults.Parse([]string{"disk", "full", words[1]}, message.MaxNodes)
		if err == nil {
			return []message.NodeID{x.Node}
		}
		return nil
	case err != nil || x.Kind == faults.Hold:
		return nil
	case x.Kind == faults.Slow || x.Kind == faults.Drop:
		return []message.NodeID{x.Node, x.Other}
	case len(x.Groups) > 0:
		return slices.Concat(x.Groups...)
	}
	return []message.NodeID{x.Node}
}

// InjectedPrefix introduces the result of DescribeFaults in a message.
const InjectedPrefix = "injected faults: "

// maxNamedFaults limits the faults that a message lists.
const maxNamedFaults = 4

// DescribeFaults describes the injected faults that affect any of the nodes, or all faults if nodes is nil, each with the command that
// ends it: "kill 0 (end with `revive 0`)". It returns "" if there are none.
func DescribeFaults(active []Fault, nodes []message.NodeID) string {
	selected := func(n message.NodeID) bool { return slices.Contains(nodes, n) }
	var words []string
	for _, f := range active {
		if nodes == nil || f.Kind == faults.Hold.String() || slices.ContainsFunc(f.nodes(), selected) {
			words = append(words, fmt.Sprintf("%s (end with `%s`)", f.Fault, f.Ends()))
		}
	}

	if more := len(words) - maxNamedFaults; more > 0 {
		words = append(words[:maxNamedFaults], fmt.Sprintf("%d more (see `faults`)", more))
	}
	return strings.Join(words, ", ")
}

// FaultOf describes an active fault for clients.
func FaultOf(f faults.Fault, now time.Time) Fault {
	return Fault{ID: f.ID, Kind: f.Kind.String(), Fault: f.String(), LeftMS: LeftMS(f.Until, now)}
}

// LeftMS returns the milliseconds until end, at least 1. For the zero time, which means never, it returns 0.
func LeftMS(end, now time.Time) int64 {
	if end.IsZero() {
		return 0
	}
	return max(1, end.Sub(now).Milliseconds())
}
