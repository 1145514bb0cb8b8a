package running

import (
	"context"

	"dmalloc/client"
	"dmalloc/internal/lab/bench/rig"
	"dmalloc/internal/launcher"
	"dmalloc/message"
)

// ForBenchmark returns c as a benchmark uses it.
func ForBenchmark(c *Cluster) rig.Cluster { return benchCluster{c.Launcher, c} }

type benchCluster struct {
	*launcher.Launcher
	running *Cluster
}

func (m benchCluster) Heap() *client.Heap { return m.running.Heap }
func (m benchCluster) Close()             { m.running.Close() }

// Processes returns the process ID of each node.
func (m benchCluster) Processes() map[message.NodeID]int {
	all := map[message.NodeID]int{}
	for _, n := range m.States() {
		all[n.ID] = n.Pid
	}
	return all
}

// AddNode adds a node on a host that the launcher chooses, and reports no progress.
func (m benchCluster) AddNode(ctx context.Context) (message.NodeID, error) {
	n, err := m.Launcher.AddNode(ctx, "", nil)
	return n.ID, err
}

// RemoveNode moves a node's replicas to other nodes and removes it. It reports no progress.
func (m benchCluster) RemoveNode(ctx context.Context, id message.NodeID) error {
	_, err := m.Launcher.RemoveNode(ctx, id, nil)
	return err
}
