package integration_test

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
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

// clientHello returns the first bytes that a client sends. Thousands of whole clients would take a gigabyte.
func clientHello(t *testing.T) []byte {
	near, far := net.Pipe()
	hello := make([]byte, 100)
	var reader sync.WaitGroup
	reader.Go(func() {
		n, _ := far.Read(hello)
		hello = hello[:n]
		_ = far.Close()
	})

	o := client.Options{Dial: func(context.Context, string) (net.Conn, error) { return near, nil }}
	if _, err := client.DialWith(t.Context(), "127.0.0.1:1", o); err == nil {
		t.Fatal("the client has connected to a pipe")
	}
	reader.Wait()
	return hello
}

// A program leaks connections to both remaining nodes while the third is down.
func TestLeakedConnectionsKeepNobodyOut(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, testcluster.Config{Nodes: 3})
		c.Kill(2)

		leaker, hello := c.Network.NewHost(), clientHello(t)
		for range c.Any().Status().Clients.Limit + 100 {
			for id := range message.NodeID(2) {
				leaked := testcluster.Must[net.Conn](t)(leaker.Dial(t.Context(), c.Address(id)))
				defer leaked.Close()
				testcluster.Must[int](t)(leaked.Write(hello))
				testcluster.Must[int](t)(leaked.Read(make([]byte, 100)))
			}
		}

		c.Ready(c.Restart(2))
		newcomer := c.Dial(0)
		testcluster.Must[message.Allocation](t)(newcomer.Malloc(t.Context(), 8))
		report, err := newcomer.Status(t.Context())
		check(t, err)
		warns := func(warning string) bool { return strings.Contains(warning, "connections to nodes 0,1") }
		if !slices.ContainsFunc(report.Warnings, warns) {
			t.Errorf("status warns of %q, want the connections of nodes 0 and 1", report.Warnings)
		}
	})
}
