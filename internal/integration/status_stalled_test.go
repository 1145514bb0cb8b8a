package integration_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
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

// A restored company refuses requests while its leader cannot reach a live node, which may have leases on the old data.
func TestStatusExplainsTheWaitForLeases(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, ctx := testcluster.New(t, 3, testcluster.Companies(1), func(s *message.Settings) { s.Replicas = 1 }), t.Context()
		h := c.Dial(1)
		s := ok(h.Snap(ctx, ""))(t)
		check(t, h.Lead(ctx, 0, 1))
		owner := ok(h.Decided(ctx))(t).Company(1).OwnerNodes()[0]
		cut := func(on bool) {
			c.Network.Block(c.Host(owner), c.Host(2), on)
			c.Network.Block(c.Host(2), c.Host(owner), on)
		}
		time.Sleep(3 * time.Second) // the failure detectors meet
		cut(true)
		restored := make(chan error, 1)
		go func() { _, err := h.Restore(ctx, s.ID); restored <- err }()
		c.Wait("`status` to name the cause", func() bool {
			x := ok(h.Status(ctx))(t)
			return x.State == health.Unavailable && strings.Contains(x.Verdict, "drop their leases")
		})
		cut(false)
		check(t, <-restored)
	})
}
