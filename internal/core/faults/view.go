package faults

import (
	"cmp"
	"slices"
	"time"

	"dmalloc/message"
)

// Link describes the faults that a node applies to the frames it sends to one peer. The zero Link is healthy.
type Link struct {
	Cut   bool          `json:"cut,omitempty"`
	Delay time.Duration `json:"delay,omitempty"`
	Drop  float64       `json:"drop,omitempty"` // fraction lost, 0 to 1
}

// View is the combined effect of all faults on one node. The launcher sends it to the node as JSON.
type View struct {
	Links    map[message.NodeID]Link `json:"links,omitempty"` // by peer; healthy links are omitted
	DiskFull bool                    `json:"disk_full,omitempty"`
	DiskSlow time.Duration           `json:"disk_slow,omitempty"` // added to each sync
	Clock    time.Duration           `json:"clock,omitempty"`     // added to the clock's time
	Lie      Lie                     `json:"lie,omitempty"`
	// DropReplies is the fraction, from 0 to 1, of its replies to clients' changes that the node drops.
	DropReplies float64 `json:"drop_replies,omitempty"`
	// Hold is the company whose Raft timers and messages stand still.
	Hold *message.CompanyID `json:"hold,omitempty"`
}

// Healthy reports whether no fault affects the node.
func (v View) Healthy() bool {
	networkHealthy := len(v.Links) == 0 && v.DropReplies == 0 && v.Hold == nil
	diskHealthy := !v.DiskFull && v.DiskSlow == 0
	return networkHealthy && diskHealthy && v.Clock == 0 && v.Lie == 0
}

// For combines the faults that affect node, in a cluster with the given number of nodes (FAULT2, FAULT3).
func (s Set) For(node message.NodeID, nodes int) View {
	v := View{Links: map[message.NodeID]Link{}}

	// Floating-point products depend on the order of their factors, so sort the faults by loss rate.
	faults := slices.Clone(s.faults)
	slices.SortFunc(faults, func(a, b Fault) int { return cmp.Compare(a.Loss, b.Loss) })
	for _, f := range faults {
		switch f.Kind {
		case Partition, OneWay:
			v.addPartition(f, node, nodes)
		case Slow, Drop:
			v.addLinkFault(f, node, nodes)
		case DropReplies:
			if f.Node == node {
				v.DropReplies = 1 - (1-v.DropReplies)*(1-f.Loss/100) // a reply arrives only if neither fault drops it
			}
		case Hold: // it affects every node
			v.Hold = &f.Company
		case DiskFull:
			v.DiskFull = v.DiskFull || f.Node == node
		case DiskSlow:
			if f.Node == node {
				v.DiskSlow += f.By
			}
		case Lying:
			if f.Node == node {
				v.Lie = max(v.Lie, f.Lie) // the constants are in order of precedence (FAULT2)
			}
		case Clock:
			if f.Node == node {
				v.Clock += f.By
			}
		}
	}

	// Apply the limits last, so that the order of faults does not matter. Even MaxFaults maximal values cannot overflow.
	v.DiskSlow = min(v.DiskSlow, MaxDelay)
	v.Clock = max(-MaxClock, min(v.Clock, MaxClock))
	for n, l := range v.Links {
		l.Delay = min(l.Delay, MaxDelay)
		v.Links[n] = l
	}
	return v
}

// addPartition cuts the links on which partition f prevents node from sending.
func (v *View) addPartition(f Fault, node message.NodeID, nodes int) {
	// own is the index of the node's group.
	own := slices.IndexFunc(f.Groups, func(g []message.NodeID) bool { return slices.Contains(g, node) })
	onlyReceives := f.Kind == OneWay && own > 0 // only the frames of the first group are lost
	if own < 0 || onlyReceives {
		return
	}
	for i, g := range f.Groups {
		for _, n := range g {
			if i != own && int(n) < nodes {
				l := v.Links[n]
				l.Cut = true
				v.Links[n] = l
			}
		}
	}
}

// addLinkFault adds the delay or loss of f to the node's link, if node is one of its ends.
func (v *View) addLinkFault(f Fault, node message.NodeID, nodes int) {
	other := f.Other
	if other == node {
		other = f.Node
	} else if f.Node != node {
		return
	}
	if int(other) >= nodes { // the cluster has no such node
		return
	}

	l := v.Links[other]
	if f.Kind == Slow {
		l.Delay += f.By
	} else {
		l.Drop = 1 - (1-l.Drop)*(1-f.Loss/100) // a frame arrives only if neither fault drops it
	}
	v.Links[other] = l
}
