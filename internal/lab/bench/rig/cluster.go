package rig

import (
	"context"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/bench"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Cluster is a cluster that was started for a benchmark.
type Cluster interface {
	bench.Killer
	Heap() *client.Heap
	Directory() *message.Directory // with the current nodes and addresses
	Settings() message.Settings
	Processes() map[message.NodeID]int // the process of each node; 0 for a dead one
	Dirs() []string                    // the nodes' data directories
	AddNode(ctx context.Context) (message.NodeID, error)
	RemoveNode(ctx context.Context, id message.NodeID) error
	Close()
}

// Shape is the configuration of a cluster. A zero field means the default.
type Shape struct {
	Nodes, Companies, Replicas int
	RegisterReplicas           int
	Signed                     bool   // use signed registers
	Memory                     uint64 // as --memory
	Runs                       int    // as --runs
	Spill                      string // as --spill
	Data                       string // data directory; empty for a temporary cluster
}

// Start starts a cluster and returns when every company has a leader.
type Start func(ctx context.Context, s Shape) (Cluster, error)

// Inside starts a one-node cluster in this process. It stores its files under dir, and end deletes them.
type Inside func(ctx context.Context, dir string) (heap *client.Heap, end func(), err error)

// addresses returns the message addresses of a cluster's nodes.
func addresses(c Cluster) (all []string) {
	for _, n := range c.Directory().Present() {
		all = append(all, n.Address)
	}
	return all
}

// pause sleeps for d, or until ctx ends.
func pause(ctx context.Context, d time.Duration) error {
	if wait.Sleep(ctx, d) {
		return nil
	}
	return context.Cause(ctx)
}
