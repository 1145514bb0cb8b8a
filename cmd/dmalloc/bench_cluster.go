package main

import (
	"context"

	"dmalloc/client"
	"dmalloc/internal/lab/bench/rig"
	"dmalloc/internal/launcher"
	"dmalloc/message"
)

// benchCluster adapts a launcher, and the client that startCluster connected to it, to rig.Cluster.
type benchCluster struct {
	*launcher.Launcher
	running *runningCluster
}

// startBenchCluster starts a cluster for a benchmark, without startup messages.
func startBenchCluster(ctx context.Context, s rig.Shape) (rig.Cluster, error) {
	cfg := launcher.Config{
		Nodes:            s.Nodes,
		Companies:        s.Companies,
		Replicas:         s.Replicas,
		RegisterReplicas: s.RegisterReplicas,
		Signed:           &s.Signed,
		Runs:             &s.Runs,
		Spill:            s.Spill,
		Data:             s.Data,
	}
	if s.Memory > 0 { // the memory that the benchmark needs; it can only raise the default
		cfg.Memory = max(launcher.DefaultMemory, s.Memory)
	}
	if _, err := useTokenFile(&cfg, ""); err != nil {
		return nil, err
	}
	const quiet = true
	c, err := startCluster(ctx, cfg, quiet)
	if err != nil {
		return nil, err
	}
	return benchCluster{c.launcher, c}, nil
}

func (m benchCluster) Heap() *client.Heap { return m.running.heap }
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
