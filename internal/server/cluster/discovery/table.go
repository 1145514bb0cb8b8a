package discovery

import (
	"cmp"
	"maps"
	"slices"

	"dmalloc/message"
)

// table has the latest known start of each node.
type table map[message.NodeID]message.Node

// Compare orders two descriptions of one node by the start that they describe.
func Compare(a, b message.Node) int {
	return cmp.Or(cmp.Compare(a.Incarnation, b.Incarnation), cmp.Compare(a.Boot, b.Boot))
}

// merge takes the entries that describe later starts, and reports whether the table has changed. seen says that this node has
// just reached the nodes at these addresses. An entry then also replaces one for the same start.
func (t table) merge(nodes []message.Node, seen bool) (changed bool) {
	for _, n := range nodes {
		empty := n.Address == "" && n.Incarnation == 0 && !n.Gone
		if n.ID >= message.MaxNodes || empty {
			continue
		}

		old, known := t[n.ID]
		entry := message.Node{ID: n.ID, Address: n.Address, HTTP: n.HTTP, Boot: n.Boot, Incarnation: n.Incarnation}
		order := Compare(entry, old)
		replaces := order > 0 || (order == 0 && seen)
		if known && !replaces {
			entry = old
		}
		entry.Gone = n.Gone || old.Gone // a removal is final, whichever start reports it

		if !known || entry != old {
			t[n.ID] = entry
			changed = true
		}
	}
	return changed
}

func (t table) list() []message.Node {
	return slices.SortedFunc(maps.Values(t), func(a, b message.Node) int { return cmp.Compare(a.ID, b.ID) })
}
