package faults

import (
	"slices"

	"dmalloc/message"
)

// CheckLinks returns an error for a link fault that affects no link of the topology. An empty edges means a full mesh.
func (f Fault) CheckLinks(edges []message.Edge) error {
	if len(edges) == 0 {
		return nil
	}

	linked := func(a, b message.NodeID) bool {
		return slices.ContainsFunc(edges, func(e message.Edge) bool {
			return (e.A == a && e.B == b) || (e.A == b && e.B == a)
		})
	}
	groupsLinked := func(g, h []message.NodeID) bool {
		for _, a := range g {
			for _, b := range h {
				if linked(a, b) {
					return true
				}
			}
		}
		return false
	}

	const hint = "faults apply only to direct links (run `graph FILE cluster` to draw them)"
	switch f.Kind {
	case Slow, Drop:
		if !linked(f.Node, f.Other) {
			return message.Errorf(message.InvalidArgument, "nodes %s and %s have no direct link, so other nodes relay their messages; %s", f.Node, f.Other, hint)
		}
	case Partition, OneWay:
		for i, g := range f.Groups {
			for _, h := range f.Groups[i+1:] {
				if groupsLinked(g, h) {
					return nil
				}
			}
		}
		return message.Errorf(message.InvalidArgument, "%s has no effect, because no link connects the groups; %s", f, hint)
	}
	return nil
}
