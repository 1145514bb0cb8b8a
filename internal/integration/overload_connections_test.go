package integration_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// The callers offer the link 13 times what it carries, and give up after a second.
func TestSlowClientRecoversFromAbandonedRequests(t *testing.T) {
	const size, callers, rounds = 200_000, 8, 10
	for _, route := range slowRoutes {
		for _, op := range []string{"reads", "writes"} {
			testcluster.Subtest(t, route.name+" "+op, func(t *testing.T) {
				c := newSlowClient(t, route, megabit, 1)
				at := c.allocate(size)
				var load sync.WaitGroup
				for range callers {
					load.Go(func() {
						for range rounds {
							ctx, cancel := context.WithTimeout(t.Context(), time.Second)
							if op == "reads" {
								_ = c.conn.ReadAt(ctx, make([]byte, size), at)
							} else {
								_, _ = c.conn.WriteAt(ctx, make([]byte, size), at)
							}
							cancel()
						}
					})
				}
				load.Wait()

				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				defer cancel()
				if _, err := c.conn.FetchAdd(ctx, at, 1); err != nil {
					t.Errorf("FetchAdd after the load = %v, want success within 2s", err)
				}
			})
		}
	}
}

func TestClientReplacesStalledConnections(t *testing.T) {
	for _, route := range slowRoutes {
		testcluster.Subtest(t, route.name, func(t *testing.T) {
			c := newSlowClient(t, route, 50*megabit, 1)
			counter := c.allocate(8)
			testcluster.Must[uint64](t)(c.conn.FetchAdd(t.Context(), counter, 1))
			c.host.DropConnections()

			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			if old, err := c.conn.FetchAdd(ctx, counter, 1); err != nil || old != 1 {
				t.Errorf("FetchAdd = %d, %v; want 1 within 5s", old, err)
			}
		})
	}
}

// A program leaks connections to both remaining nodes while the third is down.
func TestLeakedConnectionsKeepNobodyOut(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, testcluster.Config{Nodes: 3})
		c.Kill(2)

		leaker := c.Network.NewHost()
		peers := map[message.NodeID]transport.Peer{0: {Address: c.Address(0)}, 1: {Address: c.Address(1)}}
		for range c.Any().Status().Clients.Limit + 100 {
			leaked := testcluster.Must[*transport.Transport](t)(transport.New(transport.Config{Self: message.NoNode, Dial: leaker.Dial}))
			defer leaked.Close()
			leaked.SetPeers(peers)
			for to := range peers {
				testcluster.Must[*message.Message](t)(leaked.Call(t.Context(), to, message.New(message.TEST), nil))
			}
		}

		c.Ready(c.Restart(2))
		newcomer := c.Dial(0)
		testcluster.Must[message.Allocation](t)(newcomer.Malloc(t.Context(), 8))
		report, err := newcomer.Status(t.Context())
		check(t, err)
		warns := func(warning string) bool { return strings.Contains(warning, "connections to nodes 0, 1") }
		if !slices.ContainsFunc(report.Warnings, warns) {
			t.Errorf("status warns of %q, want the connections of nodes 0 and 1", report.Warnings)
		}
	})
}
