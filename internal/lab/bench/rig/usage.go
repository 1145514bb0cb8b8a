package rig

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// usage is a reading of the nodes' resource counters, summed over all nodes.
type usage struct {
	at       time.Time
	cpu      time.Duration
	frames   uint64
	bytes    uint64
	done     uint64 // operations, of all kinds that change or read the heap
	changes  uint64 // operations that need a log entry
	entries  uint64 // of companies' logs
	resident uint64
	counted  uint64 // tables and pages
	nodes    int
}

// readUsage reads the counters. It reads CPU time last, because the queries themselves use some.
func (s *Scaling) readUsage(ctx context.Context) (x usage, err error) {
	h := s.cluster.Heap()
	for _, c := range s.cluster.Directory().Companies[1:] {
		if err := retryQuery(ctx, fmt.Sprintf("the log length of company %s", c.ID), func() bool {
			applied := h.Applied(ctx, c.Owners[0].Node, c.ID, c.Owners[0].Replica)
			x.entries += applied
			return applied > 0
		}); err != nil {
			return x, err
		}
	}
	x.nodes = len(s.cluster.Processes())
	var nodes []client.Node
	var stats []message.NodeStats
	if err := retryQuery(ctx, "the nodes' statistics", func() bool {
		nodes, _ = h.Nodes(ctx)
		stats, _ = h.Stats(ctx)
		return len(stats) == x.nodes && !slices.ContainsFunc(nodes, func(n client.Node) bool { return n.MemoryUse == nil })
	}); err != nil {
		return x, err
	}
	for _, n := range nodes {
		x.resident += n.Memory
		x.counted += n.MemoryUse.Tables + n.MemoryUse.Pages
	}
	sum := sumCounters(stats)
	x.frames, x.bytes = uint64(sum["transport_frames_out"]), uint64(sum["transport_bytes_out"])
	for _, n := range stats {
		x.changes += n.Operations["WRITE"].Count + n.Operations["MALLOC"].Count + n.Operations["FREE"].Count
		x.done += n.Operations["READ"].Count
	}
	x.done += x.changes
	x.at = time.Now()
	x.cpu, err = processorTime(processes(s.cluster))
	return x, err
}

// retryQuery retries a query, because nodes may respond slowly just after heavy load.
func retryQuery(ctx context.Context, action string, ask func() bool) error {
	for range 10 {
		if ask() {
			return nil
		}
		if err := pause(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
	return message.Errorf(message.Unavailable, "cannot read %s", action)
}

func processes(c Cluster) []int { return slices.Collect(maps.Values(c.Processes())) }

// sumCounters returns each counter summed over all nodes.
func sumCounters(nodes []message.NodeStats) map[string]float64 {
	sum := map[string]float64{}
	for _, n := range nodes {
		for _, c := range n.Counters {
			sum[c.Name] += float64(c.Value)
		}
	}
	return sum
}

func (s *Session) counters(ctx context.Context) (map[string]float64, error) {
	nodes, err := s.heap.Stats(ctx)
	return sumCounters(nodes), err
}
