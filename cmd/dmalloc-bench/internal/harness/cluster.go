package harness

import (
	"context"
	"fmt"
	"os"

	"dmalloc/client"
	"dmalloc/cmd/internal/running"
	"dmalloc/internal/lab/bench/rig"
	"dmalloc/internal/launcher"
	"dmalloc/internal/transport/auth"
)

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

// start starts a cluster, and returns when every company has a leader.
func (p Programs) start(ctx context.Context, s Shape) (rig.Cluster, error) {
	cfg := launcher.Config{
		Binary:           p.Dmalloc,
		Nodes:            s.Nodes,
		Companies:        s.Companies,
		Replicas:         s.Replicas,
		RegisterReplicas: s.RegisterReplicas,
		Signed:           &s.Signed,
		Runs:             &s.Runs,
		Spill:            s.Spill,
		Data:             s.Data,
		Notice:           func(text string) { fmt.Fprintln(os.Stderr, "dmalloc: "+text) },
	}
	if s.Memory > 0 { // the memory that the benchmark needs; it can only raise the default
		cfg.Memory = max(launcher.DefaultMemory, s.Memory)
	}
	if !auth.IdentifiesUsers() { // the clients' processes find the user's token by themselves
		if _, err := auth.CreateUserToken(); err != nil {
			return nil, err
		}
		cfg.Token = auth.UserToken()
		key := auth.KeyOf(cfg.Token)
		cfg.Tokens = [][]byte{key[:]}
	}

	c, err := running.Start(ctx, &cfg, client.Options{Token: cfg.Token})
	if err != nil {
		return nil, err
	}
	leaderless, err := c.AwaitLeaders(ctx, func(string) {})
	if err == nil && leaderless != "" {
		err = fmt.Errorf("timed out after one minute: %s", leaderless)
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return running.ForBenchmark(c), nil
}

// addresses returns the message addresses of a cluster's nodes.
func addresses(c rig.Cluster) (all []string) {
	for _, n := range c.Directory().Present() {
		all = append(all, n.Address)
	}
	return all
}
