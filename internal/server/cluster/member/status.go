package member

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"dmalloc/message"
)

// State is the liveness of a node, as this node sees it.
type State uint8

const (
	Unknown State = iota // not in the directory, or never heard of
	Alive
	Suspect // does not respond, but may still refute the suspicion
	Dead
)

var stateNames = [...]string{Unknown: "unknown", Alive: "alive", Suspect: "suspect", Dead: "dead"}

func (s State) String() string {
	if int(s) < len(stateNames) {
		return stateNames[s]
	}
	return fmt.Sprintf("state_%d", uint8(s))
}

// Status is what this node knows about another node.
type Status struct {
	Node        message.NodeID
	State       State
	Since       time.Time // when this node observed the change to State
	Load        uint16    // running jobs, as last gossiped; may be a few seconds old
	Incarnation uint32    // the last known incarnation number, which rises when the node starts or refutes
}

// table holds the status of every node. It is immutable once published.
type table struct {
	byNode map[message.NodeID]Status
	sorted []Status // by node
}

func newTable(byNode map[message.NodeID]Status) *table {
	t := &table{byNode: byNode, sorted: make([]Status, 0, len(byNode))}
	for _, s := range byNode {
		t.sorted = append(t.sorted, s)
	}
	slices.SortFunc(t.sorted, func(a, b Status) int { return cmp.Compare(a.Node, b.Node) })
	return t
}

// next returns the table that results from merging memberlist's entries for the known nodes, and the nodes whose state changed.
// memberlist drops only nodes that have been dead for a while, so a node that disappears from seen is dead.
func (t *table) next(
	known []message.NodeID,
	self message.NodeID,
	seen map[message.NodeID]entry,
	now time.Time,
) (*table, []Status) {
	byNode := make(map[message.NodeID]Status, len(known))
	var changed []Status
	for _, id := range known {
		old, had := t.byNode[id]
		s := old
		s.Node = id
		e, listed := seen[id]
		switch {
		case listed:
			s.State = e.state
			s.Load = e.load
			s.Incarnation = e.incarnation
		case old.State == Alive || old.State == Suspect:
			s.State = Dead
		}
		if id == self {
			s.State = Alive
		}

		if !had || s.State != old.State {
			s.Since = now
		}
		if s.State != old.State {
			changed = append(changed, s)
		}
		byNode[id] = s
	}
	return newTable(byNode), changed
}
