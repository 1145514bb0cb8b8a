package job

import (
	"cmp"
	"slices"

	"dmalloc/message"
)

// Place ranks the nodes that may run a job: by the number of its addresses that they hold, then by lowest load, then by lowest
// ID. holders lists the nodes that hold each address. nodes lists all nodes, so that a job can still run if it has no addresses
// or all its holders are dead. Nodes for which usable returns false are omitted, so the result may be empty.
func Place(
	holders [][]message.NodeID,
	nodes []message.NodeID,
	load func(message.NodeID) int,
	usable func(message.NodeID) bool,
) []message.NodeID {
	type candidate struct {
		id         message.NodeID
		held, load int
	}

	held := CountStored(holders)
	var all []candidate
	seen := make(map[message.NodeID]bool)
	add := func(id message.NodeID) {
		if !seen[id] && usable(id) {
			all = append(all, candidate{id, held[id], load(id)})
		}
		seen[id] = true
	}
	for _, h := range holders {
		for _, id := range h {
			add(id)
		}
	}
	for _, id := range nodes {
		add(id)
	}

	slices.SortFunc(all, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(b.held, a.held), cmp.Compare(a.load, b.load), cmp.Compare(a.id, b.id))
	})
	order := make([]message.NodeID, len(all))
	for i, c := range all {
		order[i] = c.id
	}
	return order
}

// CountStored counts how many of the addresses each node holds. A node that is listed twice for one address counts once.
func CountStored(holders [][]message.NodeID) map[message.NodeID]int {
	held := make(map[message.NodeID]int)
	for _, h := range holders {
		for i, id := range h {
			if !slices.Contains(h[:i], id) {
				held[id]++
			}
		}
	}
	return held
}
