package integration_test

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"dmalloc/certs"
	"dmalloc/client/admin"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/lab/sysdump"
	"dmalloc/internal/testing/memnet"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/node"
)

// A new client sees a healthy cluster as healthy, wherever it runs. The matrix covers the other features behind a balancer.
func TestDistantClients(t *testing.T) {
	slow.Thorough(t)
	const far = 300 * time.Millisecond // one way; the first distance is that of the clients
	for _, distances := range [][]time.Duration{{0}, {far, 0, 0, 0}, {far * 3 / 2, 0, 0, 0}, {0, 0, 0, far}} {
		t.Run(fmt.Sprint(distances), func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				dir, load := t.TempDir(), testcluster.Must[*certs.Config](t)
				check(t, certs.Make(dir, []string{"127.0.0.2", "127.0.0.3", "127.0.0.4"}, 3))
				c := testcluster.Start(t, testcluster.Config{Nodes: 3, Network: memnet.NewWide(0, distances),
					Options: []testcluster.Option{testcluster.Companies(1)},
					Node:    func(cfg *node.Config) { cfg.Certs = load(certs.Load(dir, certs.Node(cfg.ID))) }})
				time.Sleep(5 * time.Second) // the nodes measure their round trips
				var hosts []string
				for _, n := range c.Peers() {
					host, _, _ := net.SplitHostPort(n.Address)
					hosts = append(hosts, host)
				}
				for name, b := range map[string]*testcluster.Balancer{"direct": nil, "forward": {Sticky: true, Silent: true}, "balancer": {}} {
					address, o := c.Address(0), c.Options()
					if o.Certs = load(certs.Load(dir, certs.Client)); b != nil {
						b.Hosts = func() []string { return hosts }
						address, o = testcluster.BalancerAddress, b.Hide(o)
					}
					if r, err := c.DialWith(address, o).Status(t.Context()); err != nil || r.State != health.Healthy {
						t.Errorf("%s: %s, %v", name, r.Verdict, err)
					}
					nodes, err := c.DialWith(address, o).Nodes(t.Context())
					check(t, err)
					for _, n := range nodes {
						if n.State != "alive" {
							t.Errorf("%s: node %s is %s", name, n.ID, n.State)
						}
					}
					conn := c.DialWith(address, o)
					if _, err := conn.Snap(t.Context(), name); err != nil {
						t.Errorf("%s: %v", name, err)
					}
					if name == "forward" {
						sum, err := sysdump.Write(t.Context(), c.DialWith(address, o), io.Discard, sysdump.Options{Timeout: admin.Timeout(conn.AdminClient)})
						if err != nil || len(sum.Problems) > 0 {
							t.Errorf("sysdump: %q, %v", sum.Problems, err)
						}
					}
					c.Clients.Stall(true)
					if r, _ := conn.Status(t.Context()); strings.Contains(r.Verdict, "salvage") {
						t.Errorf("%s, offline: %s", name, r.Verdict)
					}
					c.Clients.Stall(false)
				}
			})
		})
	}
}
