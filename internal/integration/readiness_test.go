package integration_test

import (
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// A follower on which `status` does not count must fail /readyz for as long as that lasts, and the other nodes must pass.
func TestReadinessFollowsStatus(t *testing.T) {
	slow.Thorough(t)
	const follower = 1
	for name, fault := range map[string]struct {
		syncTime time.Duration
		unheard  bool // nothing that the follower sends reaches the leader
		writes   bool
	}{
		"hanging disk of an idle node": {syncTime: time.Hour},
		"hanging disk under writes":    {syncTime: time.Hour, writes: true},
		"disk that takes 6 s":          {syncTime: 6 * time.Second},
		"lagging follower":             {syncTime: 4900 * time.Millisecond, writes: true},
		"one-way cut":                  {unheard: true},
	} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				var active atomic.Bool
				defer active.Store(false)
				c := testcluster.Start(t, testcluster.Config{Nodes: 3, HTTP: true, Node: func(cfg *node.Config) {
					cfg.AwaitDisk = func() {
						for end := time.Now().Add(fault.syncTime); cfg.ID == follower && active.Load() && time.Now().Before(end); {
							time.Sleep(100 * time.Millisecond)
						}
					}
				}})
				h, api := c.Dial(2), c.API()
				ok(h.LeadAll(t.Context(), 2))(t)
				block := ok(h.Malloc(t.Context(), 8))(t)
				ready := func(id message.NodeID) bool { return api.Send(int(id), "GET /readyz").Code == http.StatusOK }
				setFault := func(on bool) {
					active.Store(on)
					c.Network.Block(c.Host(follower), c.Host(2), on && fault.unheard)
				}
				passSecond := func() {
					if fault.writes {
						ok(h.FetchAdd(t.Context(), block.Address, 1))(t)
					}
					time.Sleep(time.Second)
				}

				setFault(true)
				for range 11 {
					passSecond()
				}
				for second := range 15 {
					passSecond()
					if s := ok(h.Status(t.Context()))(t); s.Cluster.Tolerates > 0 {
						t.Fatalf("second %d: `status` says %q and tolerates a failure, want it to tolerate none", second, s.Verdict)
					}
					for id := range c.Nodes {
						if got, want := ready(id), id != follower; got != want {
							t.Fatalf("second %d: node %s is ready: %t, want %t", second, id, got, want)
						}
					}
				}

				setFault(false)
				c.Wait("the follower to be ready again", func() bool { return ready(follower) })
			})
		})
	}
}
