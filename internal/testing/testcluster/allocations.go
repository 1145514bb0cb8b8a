package testcluster

import (
	"context"
	"slices"

	"dmalloc/internal/server/service"
	"dmalloc/message"
	"dmalloc/node"
)

// Allocated returns the addresses of all allocations, as n lists them.
func (c *Cluster) Allocated(ctx context.Context, n *node.Node) (all []message.Addr) {
	c.T.Helper()
	for _, a := range Must[[]message.Allocation](c.T)(n.Heap().Table(ctx, 0, 1<<20)) {
		all = append(all, a.Address)
	}
	return all
}

// Burst allocates small blocks until n has served at least count of them from its preallocated runs. It returns all the
// blocks. The cluster needs Settings.Runs.
func (c *Cluster) Burst(ctx context.Context, n *node.Node, count uint64) (all []message.Addr) {
	c.T.Helper()
	services := Private[service.Set](n) // the node's unexported field of that type
	handedOut := func() uint64 {
		counters := services.Counters()
		i := slices.IndexFunc(counters, func(c message.Counter) bool { return c.Name == "runs_handed_out" })
		return counters[i].Value
	}

	before := handedOut()
	c.Wait("allocations from a run", func() bool {
		for range 10 {
			all = append(all, Must[message.Allocation](c.T)(n.Heap().Malloc(ctx, 48)).Address)
		}
		return handedOut()-before >= count
	})
	return all
}
