package health

import (
	"slices"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// ShardsWithoutQuorum counts the register shards that cannot be written while the nodes for which down returns true are away.
// Unlike Evaluate, it needs no statuses, so a node can answer it from its failure detector.
func ShardsWithoutQuorum(d *message.Directory, down func(message.NodeID) bool) (count int) {
	away := map[message.Member]bool{}
	for _, m := range slices.Concat(d.Registers.Members, d.Registers.Next) {
		n := d.Node(m.Node)
		lostItsFiles := n == nil || n.Incarnation != m.Incarnation
		if lostItsFiles || down(m.Node) {
			away[m] = true
		}
	}
	if len(away) == 0 {
		return 0
	}

	lacksQuorum := func(group []message.Member) bool {
		present := slices.DeleteFunc(slices.Clone(group), func(m message.Member) bool { return away[m] })
		return len(present) < registerQuorum(d.Settings, len(group))
	}
	for shard := range ring.Shards {
		if slices.ContainsFunc(ring.Groups(d.Registers, shard), lacksQuorum) {
			count++
		}
	}
	return count
}
