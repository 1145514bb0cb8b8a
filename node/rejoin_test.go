package node_test

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// rejoinLog collects the log lines of several nodes.
type rejoinLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *rejoinLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *rejoinLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// startCheckingNodes starts three nodes that check their last start before they announce one, as nodes without a launcher do.
func startCheckingNodes(t *testing.T) (*testcluster.Cluster, *rejoinLog) {
	log := new(rejoinLog)
	c := testcluster.Start(t, testcluster.Config{Nodes: 3, Node: func(cfg *node.Config) {
		cfg.CheckLastStart = func(message.Node) error { return nil }
		cfg.Log = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn})).With("self", cfg.ID)
	}})
	return c, log
}

func expectRejoin(t *testing.T, c *testcluster.Cluster, id message.NodeID, log *rejoinLog) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	defer cancel()
	if err := c.Nodes[id].Rejoin(ctx); err != nil {
		t.Fatalf("node %s has not rejoined: %v\n%s", id, err, log)
	}
}

// This is what happens to containers: one loses its volume, then all are killed, and their replacements have new addresses, which
// they can reach only one after another.
func TestAllNodesRejoinAtNewAddresses(t *testing.T) {
	slow.Thorough(t)
	for seed := range uint64(3) {
		testcluster.Subtest(t, fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			pause := func(most time.Duration) { time.Sleep(time.Duration(random.Int64N(int64(most)))) }
			c, log := startCheckingNodes(t)
			ctx := t.Context()
			testcluster.Must[message.Allocation](t)(c.Heap().Malloc(ctx, 8))
			snapshot := testcluster.Must[client.CreatedSnapshot](t)(c.Heap().Snap(ctx, ""))
			testcluster.Must[client.Restored](t)(c.Heap().Restore(ctx, snapshot.ID))

			c.Stop(0)
			if err := c.Wipe(ctx, 0); err != nil {
				t.Fatal(err)
			}
			c.Ready(c.Start(0))
			expectRejoin(t, c, 0, log)
			pause(time.Second)

			c.Kill(0, 1, 2)
			block := func(id message.NodeID, on bool) {
				for other := range c.Nodes {
					c.Network.Block(c.Host(other), c.Host(id), on && other != id)
					c.Network.Block(c.Host(id), c.Host(other), on && other != id)
				}
			}
			for _, i := range random.Perm(3) {
				c.StartOn(message.NodeID(i), c.Listen())
				block(message.NodeID(i), true)
				c.Announce()
				pause(2 * time.Second)
			}
			for _, i := range random.Perm(3) {
				pause(6 * time.Second)
				block(message.NodeID(i), false)
			}

			for id := range message.NodeID(3) {
				expectRejoin(t, c, id, log)
			}
		})
	}
}

func TestLongWaitForAMajorityIsLogged(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, log := startCheckingNodes(t)
		c.Kill(0, 1, 2)
		c.Restart(0)
		time.Sleep(time.Minute)

		var reports []string
		for line := range strings.Lines(log.String()) {
			if strings.Contains(line, "the node is still waiting") {
				reports = append(reports, line)
			}
		}
		if len(reports) != 2 || !strings.Contains(reports[0], "company 0") {
			t.Errorf("after a minute the log has %q, want two reports with the directory's error", reports)
		}

		c.Restart(1)
		c.Restart(2)
		expectRejoin(t, c, 0, log)
	})
}
