package integration_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/node"
)

// A leader whose disk has stalled cannot step down, so the views must go by its followers.
func TestStalledLeaderIsNotShown(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		var stalled atomic.Bool
		resumed, ctx := make(chan struct{}), t.Context()
		defer close(resumed)
		c := testcluster.Start(t, testcluster.Config{Nodes: 2, Node: func(cfg *node.Config) {
			cfg.AwaitDisk = func() {
				if cfg.ID == 0 && stalled.Load() {
					<-resumed
				}
			}
		}})
		h := c.Dial(1)
		check(t, h.Lead(ctx, 1, 0))
		stalled.Store(true)
		brief, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		if _, err := h.AcquireLock(brief, "stored-in-company-1", client.LockOptions{}); err == nil {
			t.Fatal("a change succeeded without a majority")
		}
		if x := ok(h.Companies(ctx))(t)[1]; x.Leader != nil {
			t.Errorf("`companies` shows node %s as the leader", x.Leader)
		}
		if s := ok(h.Status(ctx))(t); s.State != health.Unavailable {
			t.Errorf("`status` says %s", s.Verdict)
		}
	})
}
