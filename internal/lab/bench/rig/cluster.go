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

// Inside starts a one-node cluster in this process. It stores its files under dir, and end deletes them.
type Inside func(ctx context.Context, dir string) (heap *client.Heap, end func(), err error)

// Pause sleeps for d, or until ctx ends.
func Pause(ctx context.Context, d time.Duration) error {
	if wait.Sleep(ctx, d) {
		return nil
	}
	return context.Cause(ctx)
}
