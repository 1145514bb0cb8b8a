package harness

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/internal/client/membership"
	"dmalloc/internal/lab/bench/rig"
	"dmalloc/message"
)

// usage is a reading of the nodes' resource counters, summed over all nodes.
type usage struct {
	at       time.Time
	cpu      time.Duration
	frames   uint64 // network frames sent
	bytes    uint64 // network bytes sent
	done     uint64 // operations that changed or read the heap
	changes  uint64 // operations that needed a log entry
	entries  uint64 // applied entries of the companies' logs
	resident uint64 // resident memory
	counted  uint64 // memory for tables and pages, as the nodes count it
	nodes    int
}

// readUsage reads the counters. It reads CPU time last, because the queries themselves use some.
func (s *Scaling) readUsage(ctx context.Context) (x usage, err error) {
	h := s.cluster.Heap()
	// Count the log entries of each company, as its first owner has applied them. Applied returns 0 if it gets no answer.
	for _, c := range s.cluster.Directory().Companies[1:] { // all but the directory
		owner := c.Owners[0]
		err := retryQuery(ctx, fmt.Sprintf("the log length of company %s", c.ID), func() bool {
			applied := membership.Applied(ctx, h.RPC, owner.Node, c.ID, owner.Replica)
			x.entries += applied
			return applied > 0
		})
		if err != nil {
			return x, err
		}
	}

	// Ask until every node has answered.
	x.nodes = len(s.cluster.Processes())
	var nodes []client.Node
	var stats []message.NodeStats
	lacksMemoryUse := func(n client.Node) bool { return n.MemoryUse == nil }
	err = retryQuery(ctx, "the nodes' statistics", func() bool {
		nodes, _ = h.Nodes(ctx)
		stats, _ = h.Stats(ctx)
		return len(stats) == x.nodes && !slices.ContainsFunc(nodes, lacksMemoryUse)
	})
	if err != nil {
		return x, err
	}

	for _, n := range nodes {
		x.resident += n.Memory
		x.counted += n.MemoryUse.Tables + n.MemoryUse.Pages
	}
	sum := rig.SumCounters(stats)
	x.frames = uint64(sum["transport_frames_out"])
	x.bytes = uint64(sum["transport_bytes_out"])
	for _, n := range stats {
		x.changes += n.Operations["WRITE"].Count + n.Operations["MALLOC"].Count + n.Operations["FREE"].Count
		x.done += n.Operations["READ"].Count
	}
	x.done += x.changes

	x.at = time.Now()
	x.cpu, err = processorTime(processes(s.cluster))
	return x, err
}

// retryQuery calls ask until it succeeds, at most ten times, because nodes may respond slowly just after heavy load. subject
// describes the query for the error.
func retryQuery(ctx context.Context, subject string, ask func() bool) error {
	for range 10 {
		if ask() {
			return nil
		}
		if err := rig.Pause(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
	return message.Errorf(message.Unavailable, "cannot read %s", subject)
}

// processes returns the process ids of a cluster's nodes, with 0 for each dead node.
func processes(c rig.Cluster) []int { return slices.Collect(maps.Values(c.Processes())) }
