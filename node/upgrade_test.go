package node_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/transport"
	"dmalloc/message"
	"dmalloc/node"
)

// rollingCluster has three nodes, which begin as if they ran the previous release.
type rollingCluster struct {
	*testcluster.Cluster
	upgraded map[message.NodeID]bool // these support the latest format from their next start
	syncs    atomic.Int64            // of all nodes' Raft logs
}

// syncTime gives a test the chance to cut the power between two syncs.
const syncTime = 2 * time.Millisecond

func (c *rollingCluster) awaitDisk() {
	c.syncs.Add(1)
	time.Sleep(syncTime)
}

func startRolling(t *testing.T, options ...testcluster.Option) *rollingCluster {
	c := &rollingCluster{upgraded: map[message.NodeID]bool{}}
	c.Cluster = testcluster.Start(t, testcluster.Config{
		Nodes:   3,
		Options: append(options, testcluster.Format(message.PreviousFormat)),
		Node: func(cfg *node.Config) {
			cfg.AwaitDisk = c.awaitDisk
			if !c.upgraded[cfg.ID] {
				cfg.Supports = message.PreviousFormat
			}
		},
	})
	return c
}

// upgrade restarts nodes with the new release, one at a time.
func (c *rollingCluster) upgrade(ids ...message.NodeID) {
	for _, id := range ids {
		c.upgraded[id] = true
		c.Stop(id)
		c.Ready(c.Start(id))
	}
}

func expectFormat(c *testcluster.Cluster, when string, want int) {
	c.T.Helper()
	d, err := c.Heap().Decided(c.T.Context())
	if err != nil {
		c.T.Fatal(err)
	}
	if d.Format() != want {
		c.T.Fatalf("%s, the format is %d, want %d", when, d.Format(), want)
	}
}

// awaitLatestFormat waits until every running node has recorded the latest format in its files.
func awaitLatestFormat(c *testcluster.Cluster) {
	c.T.Helper()
	for id := range c.Nodes {
		c.Wait(fmt.Sprint("the latest format in the files of node ", id), func() bool {
			stored, err := node.ReadStored(c.Dir(id))
			return err == nil && stored.Format == message.LatestFormat
		})
	}
	expectFormat(c, "after the raise", message.LatestFormat)
}

// UPGRADE3
func TestFormatRisesAfterTheLastNode(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := startRolling(t)
		c.upgrade(0, 1)
		testcluster.Must[*message.Message](t)(c.Heap().RPC.Forward(t.Context(), 0, message.New(message.LEADER))) // to node 0
		time.Sleep(10 * time.Second)
		expectFormat(c.Cluster, "while node 2 runs the previous release", message.PreviousFormat)

		_, err := c.Heap().Raise(t.Context())
		if want := "node 2 runs a version that supports formats up to 9"; message.CodeOf(err) != message.Unsupported || !strings.Contains(err.Error(), want) {
			t.Errorf("Raise() = %v, want unsupported with %q", err, want)
		}

		c.upgrade(2)
		awaitLatestFormat(c.Cluster)
	})
}

func TestFormatRisesOnceADeadNodeIsLost(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const replaceAfter = 30 * time.Second
		c := startRolling(t, testcluster.ReplaceAfter(replaceAfter))
		c.upgrade(0, 1)
		c.Kill(2)
		time.Sleep(replaceAfter / 2)
		expectFormat(c.Cluster, "while node 2 may still return with the previous release", message.PreviousFormat)

		time.Sleep(replaceAfter)
		awaitLatestFormat(c.Cluster)
	})
}

func TestUpgradeDoesNotWaitForADeadNode(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := startRolling(t) // dead nodes are never replaced
		c.upgrade(0, 1)
		c.Kill(2)
		if format, err := c.Heap().Raise(t.Context()); err != nil || format != message.LatestFormat {
			t.Fatalf("Raise() = %d, %v, want the latest format", format, err)
		}

		c.upgraded[2] = true
		c.Ready(c.Restart(2))
		awaitLatestFormat(c.Cluster)
	})
}

// startUnraised returns a cluster of format 5. Its nodes cannot reach each other until they restart, so it still has that format.
func startUnraised(t *testing.T) *rollingCluster {
	c := &rollingCluster{}
	isolated := true
	c.Cluster = testcluster.Start(t, testcluster.Config{
		Nodes:   3,
		Options: []testcluster.Option{testcluster.Format(5)},
		Node: func(cfg *node.Config) {
			cfg.AwaitDisk = c.awaitDisk
			if isolated {
				cfg.Dial = func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }
			}
		},
	})
	isolated = false
	return c
}

// UPGRADE1
func TestNothingIsServedBeforeTheRaise(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := startUnraised(t)
		n := c.Nodes[0]
		const want = "raise the data format from 5"

		answer := make(chan *message.Message, 1)
		n.Handle(message.New(message.MASTER), func(a *message.Message) { answer <- a })
		if a := <-answer; a.Status != message.Unavailable || !strings.Contains(a.Text, want) {
			t.Errorf("a change of the directory got %v, want unavailable with %q", a, want)
		}

		// Node 1 could run the previous release, and would then apply the rules of format 5.
		malloc := message.New(message.MALLOC)
		malloc.Company = 1
		malloc.Size = 1
		a, err := n.AskOnce(t.Context(), 1, malloc)
		if err != nil || a.Status != message.Unavailable || !strings.Contains(a.Text, want) {
			t.Errorf("the node's own request got %v (error %v), want unavailable with %q", a, err, want)
		}
	})
}

func TestOldClusterIsRaisedWithoutADeadNode(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := startUnraised(t)
		c.Kill(0, 1, 2)
		c.Restart(0)
		c.Restart(1)
		c.AwaitStart()
		testcluster.Must[message.Allocation](t)(c.Heap().Malloc(t.Context(), 100))
		expectFormat(c.Cluster, "without node 2", message.PreviousFormat)

		c.Ready(c.Restart(2))
		awaitLatestFormat(c.Cluster)
	})
}

// runAlone is testcluster.Subtest, but returns only when the subtest has ended. No other test runs meanwhile.
func runAlone(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { testcluster.Subtest(t, "in virtual time", test) })
}

// Each round cuts the power of all nodes one sync later, until the format has risen before the cut.
func TestPowerCutAtEachStepOfTheRaise(t *testing.T) {
	slow.Thorough(t)
	for syncs, raised := int64(1), false; !raised && !t.Failed(); syncs++ {
		runAlone(t, fmt.Sprint("after sync ", syncs), func(t *testing.T) {
			c := startUnraised(t)
			restart := func() {
				for id := range message.NodeID(3) {
					c.Restart(id)
				}
				c.Announce()
			}
			c.Kill(0, 1, 2)
			c.syncs.Store(0)
			restart()
			for c.syncs.Load() < syncs && !raised {
				time.Sleep(syncTime / 2)
				raised = c.Nodes[0].CachedDirectory().Format() == message.LatestFormat
			}
			c.PowerOff(rand.New(rand.NewPCG(1, uint64(syncs))), 0, 1, 2)

			restart()
			c.AwaitStart()
			awaitLatestFormat(c.Cluster)
			testcluster.Must[message.Allocation](t)(c.Heap().Malloc(t.Context(), 100))
		})
	}
}

// UPGRADE2. No operation is new in the latest format yet, so the test makes one so.
func TestNewOperationWaitsForItsFormat(t *testing.T) {
	spec := message.MASTER.Spec()
	defer func(format int) { spec.Format = format }(spec.Format)
	spec.Format = message.LatestFormat

	runAlone(t, "MASTER", func(t *testing.T) {
		c := startRolling(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		a, err := c.Heap().RPC.Forward(ctx, 0, message.New(message.MASTER))
		if want := "MASTER needs data format 10"; err != nil || a.Status != message.Unsupported || !strings.Contains(a.Text, want) {
			t.Errorf("during the upgrade, the request got %v (error %v), want unsupported with %q", a, err, want)
		}

		before := c.Nodes[0].CachedDirectory()
		c.upgrade(0, 1, 2)
		awaitLatestFormat(c.Cluster)
		if a, err := c.Heap().RPC.Forward(ctx, 0, message.New(message.MASTER)); err != nil || a.Status != message.Done {
			t.Errorf("after the upgrade, the request got %v (error %v), want success", a, err)
		}

		// A node may learn of the raise late. It must not refuse for good what the new format allows.
		c.Nodes[0].SetCachedDirectory(before)
		refusal := make(chan *message.Message, 1)
		if !c.Nodes[0].CheckFormat(message.New(message.MASTER), func(a *message.Message) { refusal <- a }) {
			if a := <-refusal; a.Status != message.Unavailable {
				t.Errorf("with a stale directory, the request got %v, want unavailable", a)
			}
		}
	})
}

// UPGRADE4
func TestOlderProgramCanNeitherJoinNorStart(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		c.Stop(2)
		sender, err := transport.New(transport.Config{Self: 2, Cluster: node.ParseClusterID(c.Settings.Cluster), Dial: c.Clients.Dial})
		if err != nil {
			t.Fatal(err)
		}
		defer sender.Close()
		sender.SetDirectory(c.Any().CachedDirectory())

		for op, want := range map[message.Op]message.Code{message.ADMIT: message.InvalidArgument, message.BOOT: message.Corrupt} {
			for announced, text := range map[uint64]string{0: "formats up to 5", message.PreviousFormat: "formats up to 9"} {
				m := message.New(op)
				m.Value = announced
				m.Data = message.JSON(message.Node{ID: 2, Boot: 2, Key: 7})
				a, err := sender.Call(t.Context(), 0, m, nil)
				if err != nil || a.Status != want || !strings.Contains(a.Text, text) {
					t.Errorf("%s with format %d got %v (error %v), want %s with %q", op, announced, a, err, want, text)
				}
			}
		}
		c.Join(8)
	})
}

// Owners with a later program would apply such an entry, and the others would not.
func TestUnknownFormatIsRefusedBeforeTheLog(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		m := message.New(message.UPGRADE)
		m.Value = message.LatestFormat + 1
		if a, err := testcluster.New(t, 1).Heap().RPC.Forward(t.Context(), 0, m); err != nil || !strings.Contains(a.Text, "node 0 runs a version") {
			t.Errorf("%v, %v", a, err)
		}
	})
}
