package integration_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client/admin"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/testing/memnet"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
	"dmalloc/repl"
	_ "dmalloc/repl/features"
)

// slowCluster has three nodes that are a round trip apart, and one block.
type slowCluster struct {
	*testcluster.Cluster
	t     *testing.T
	block message.Addr
	sync  atomic.Pointer[func(message.NodeID) time.Duration]
}

func startSlowCluster(t *testing.T, roundTrip time.Duration, options ...testcluster.Option) *slowCluster {
	c := &slowCluster{t: t}
	c.Cluster = testcluster.Start(t, testcluster.Config{Nodes: 3, Network: memnet.NewWide(0, []time.Duration{roundTrip / 4}),
		Options: append([]testcluster.Option{testcluster.Companies(1), func(s *message.Settings) { s.Tick = 30 }}, options...),
		Node: func(cfg *node.Config) {
			cfg.AwaitDisk = func() {
				if f := c.sync.Load(); f != nil {
					time.Sleep((*f)(cfg.ID))
				}
			}
		}})
	c.block = ok(c.Heap().Malloc(t.Context(), 4096))(t).Address
	return c
}

// leader returns the leader of company 1, and its term.
func (c *slowCluster) leader() (id message.NodeID, term uint64) {
	c.Wait("a leader", func() bool {
		for at, n := range c.Nodes {
			if r := n.Status().Replicas[1]; r.Leader != nil && *r.Leader == at && r.Term > term {
				id, term = at, r.Term
			}
		}
		return term > 0
	})
	return id, term
}

// write runs clients on a node, which pause for up to pause before each write. It returns the sorted latencies.
func (c *slowCluster) write(at message.NodeID, clients int, pause, length time.Duration) (took []time.Duration) {
	var mu sync.Mutex
	var all sync.WaitGroup
	for range clients {
		all.Go(func() {
			for end := time.Now().Add(length); time.Now().Before(end); {
				time.Sleep(rand.N(pause))
				ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
				began := time.Now()
				if _, err := c.Nodes[at].Heap().Write(ctx, []byte("x"), c.block); err != nil {
					c.t.Error(err)
				}
				cancel()
				mu.Lock()
				took = append(took, time.Since(began))
				mu.Unlock()
			}
		})
	}
	all.Wait()
	slices.Sort(took)
	return took
}

func TestSlownessCausesNoElections(t *testing.T) {
	slow.Thorough(t)
	const ms = time.Millisecond
	for name, x := range map[string]struct {
		roundTrip time.Duration
		sync      func(message.NodeID) time.Duration
		status    string
	}{
		"syncs of 1 s":          {0, func(message.NodeID) time.Duration { return time.Second }, "a disk sync on nodes 0,1,2 takes up to 1s"},
		"uneven syncs":          {0, func(message.NodeID) time.Duration { return 50*ms + rand.N(950*ms) }, "a disk sync on"},
		"round trips of 600 ms": {600 * ms, func(message.NodeID) time.Duration { return 2 * ms }, "a round trip between nodes 0-1, 0-2, 1-2 takes up to 60"},
	} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			c := startSlowCluster(t, x.roundTrip)
			c.sync.Store(&x.sync)
			c.write(0, 2, 100*ms, 10*time.Second)
			leader, before := c.leader()
			took := c.write((leader+1)%3, 9, time.Second, 20*time.Second)
			time.Sleep(12 * time.Second) // the company goes idle
			took = append(took, c.write(leader, 1, ms, time.Second)...)
			if _, after := c.leader(); after != before || slices.Max(took) >= 5*time.Second {
				t.Errorf("the term went from %d to %d, and the slowest write took %v", before, after, slices.Max(took))
			}
			for _, p := range c.Nodes[0].Status().Detector {
				if p.State != "alive" || p.ForMS < 30_000 {
					t.Errorf("node %s has been %s for only %d ms", p.Node, p.State, p.ForMS)
				}
			}
			s := ok(c.Dial(0).Status(t.Context()))(t)
			if text := strings.Join(s.Warnings, "\n"); s.State != health.Healthy || !strings.Contains(text, x.status) {
				t.Errorf("`status` says %s\n%s", s.Verdict, text)
			}
			c.Kill(leader)
			t.Logf("slowest write %v; after a crash %v", slices.Max(took), c.write((leader+1)%3, 1, ms, ms))
		})
	}
}

// A pause of any one disk, or of all, deposes no leader, and does not slow down the next failover.
func TestOneSlowSyncHasNoLastingEffect(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := startSlowCluster(t, 0)
		c.write(0, 1, time.Second, 2*time.Second)
		leader, before := c.leader()
		for _, paused := range [][]message.NodeID{{0}, {1}, {2}, {0, 1}, {1, 2}, {0, 2}, {0, 1, 2}} {
			end := time.Now().Add(time.Second)
			c.sync.Store(new(func(id message.NodeID) time.Duration {
				if slices.Contains(paused, id) {
					return time.Until(end)
				}
				return 0
			}))
			c.write(leader, 1, 100*time.Millisecond, 2*time.Second)
			if _, after := c.leader(); after != before {
				t.Fatalf("a pause of the disks of nodes %v deposed node %s", paused, leader)
			}
		}
		for id, n := range c.Nodes {
			if s := n.Status(); s.ElectionMS != 0 {
				t.Errorf("node %s still has an election timeout of %d ms", id, s.ElectionMS)
			}
		}
	})
}

func TestLeadershipLeavesASlowDisk(t *testing.T) {
	slow.Thorough(t)
	for _, slow := range []time.Duration{80 * time.Millisecond, time.Second, 4 * time.Second} {
		testcluster.Subtest(t, fmt.Sprint(slow), func(t *testing.T) {
			c := startSlowCluster(t, 0)
			victim, _ := c.leader()
			c.sync.Store(new(func(id message.NodeID) time.Duration { return map[message.NodeID]time.Duration{victim: slow}[id] }))
			c.write((victim+1)%3, 1, 200*time.Millisecond, 14*time.Second)
			if took := c.write((victim+1)%3, 1, 200*time.Millisecond, 3*time.Second); slices.Max(took) > 20*time.Millisecond {
				t.Errorf("writes still take %v", took)
			}
		})
	}
}

func TestDistantWritesTakeOneRoundTrip(t *testing.T) {
	for _, roundTrip := range []time.Duration{30 * time.Millisecond, 150 * time.Millisecond} {
		testcluster.Subtest(t, fmt.Sprint(roundTrip), func(t *testing.T) {
			c := startSlowCluster(t, roundTrip)
			c.write(0, 1, time.Second, 4*time.Second)
			leader, _ := c.leader()
			for _, clients := range []int{4, 16, 256} {
				if took := c.write(leader, clients, roundTrip, 5*roundTrip); took[len(took)*9/10] > roundTrip*11/10 {
					t.Errorf("with %d clients, a tenth of the writes took over %v", clients, took[len(took)*9/10])
				}
			}
		})
	}
}

// A distant leader reads without a round trip, and a follower keeps its promise across a restart (OWNER20, OWNER21).
func TestDistantLeaderKeepsItsLease(t *testing.T) {
	for _, roundTrip := range []time.Duration{150 * time.Millisecond, 600 * time.Millisecond} {
		testcluster.Subtest(t, fmt.Sprint(roundTrip), func(t *testing.T) {
			c := startSlowCluster(t, roundTrip)
			c.write(0, 1, time.Second, 6*time.Second)
			leader, _ := c.leader()
			for i := range 20 {
				time.Sleep(rand.N(time.Second))
				began := time.Now()
				check(t, c.Nodes[leader].Heap().ReadAt(t.Context(), make([]byte, 1), c.block))
				if i >= 8 && time.Since(began) > 0 {
					t.Errorf("read %d took %v", i, time.Since(began))
				}
			}
			ok(os.Stat(filepath.Join(c.Dir((leader+1)%3), "long-promises")))(t)
		})
	}
}

// Every feature has timeouts of its own.
func TestFeaturesWorkInASlowCluster(t *testing.T) {
	slow.Thorough(t)
	for _, x := range []struct{ roundTrip, sync time.Duration }{{600 * time.Millisecond, 0}, {0, time.Second}} {
		testcluster.Subtest(t, fmt.Sprintf("round trip %v, sync %v", x.roundTrip, x.sync), func(t *testing.T) {
			c := startSlowCluster(t, x.roundTrip, testcluster.Companies(2))
			h, file := c.Dial(0), filepath.Join(t.TempDir(), "file")
			admin.Timeout(h.AdminClient) // the shell is open before the disks become slow
			c.sync.Store(new(func(message.NodeID) time.Duration { return x.sync }))
			c.write(0, 1, time.Second, 15*time.Second)
			shell := func(lines ...string) {
				for _, line := range lines {
					var out strings.Builder
					began := time.Now()
					if repl.Run(t.Context(), repl.Options{Heap: h.Heap, Commands: []string{line}, In: strings.NewReader(""), Out: new(strings.Builder), Err: &out, Yes: true,
						Begin:        func(ctx context.Context) (repl.Transaction, error) { return h.Begin(ctx) },
						AdaptTimeout: func() time.Duration { return admin.Timeout(h.AdminClient) }}) != repl.ExitOK {
						t.Errorf("`%s` failed after %v: %s", line, time.Since(began), &out)
					}
				}
			}
			shell("m 100 as a", "m 40M; f _", "t", "name ls", "lease a w 10s; w a 1 x; r a 1", "reg w 1 x; reg r 1",
				"kv table t text int", "begin; kv put t a 1; kv put t b 2; kv put t c 3; w a 1 y; commit", "kv put t d 1 --ttl 1s; kv ls t",
				"kv watch t --for 20s", "kv export t "+file+".csv", "kv rm t --prefix a", "lock l; unlock l",
				"ns add todo", `doc add todo/a {"_id":"x"}`, "doc watch todo/a --for 20s", "ns add chat live", `doc add chat/a {"_id":"x"}`,
				"w a 1 z --receipt", "m 10 --acks all; w _ 1 x", "snap", "snap save last "+file, "snap restore last", "kv drop t", "f a", "lead all 1", "verify", "status")
			if err := c.Nodes[1].Drain(t.Context()); err != nil {
				t.Error(err)
			}
			c.Stop(1)
			c.Ready(c.Restart(1))
			c.Ready(c.Join(7))
			c.Kill(2)
			check(t, c.Wipe(t.Context(), 2))
			c.Restart(2)
			began := time.Now()
			for ok(h.Status(t.Context()))(t).State != health.Healthy {
				if time.Sleep(time.Second); time.Since(began) > 5*time.Minute {
					t.Fatal(ok(h.Status(t.Context()))(t).Verdict)
				}
			}
		})
	}
}
