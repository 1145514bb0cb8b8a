package integration_test

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/core/cluster/rollback"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// In these tests, node 0 is intact, node 1 is rolled back to a copy of its files, and node 2 was down while the others acknowledged
// a write. Nodes 1 and 2 are a majority that lacks the write.

// rolledBack is such a cluster.
type rolledBack struct {
	*testcluster.Cluster
	block   message.Addr
	putBack func() // rolls node 1 back
}

// newRolledBack returns the cluster with nodes 0 and 1 still running. afterCopy runs between the copy and the write.
func newRolledBack(t *testing.T, afterCopy func(*testcluster.Cluster)) rolledBack {
	c := rolledBack{Cluster: testcluster.New(t, 3, testcluster.Companies(1))}
	c.block = testcluster.Must[message.Allocation](t)(c.Heap().Malloc(t.Context(), 3)).Address
	c.write("old")
	time.Sleep(time.Second)
	c.Stop(2)
	time.Sleep(5 * time.Second)
	c.putBack = c.CopyFiles(1)
	afterCopy(c.Cluster)
	c.write("new")
	time.Sleep(time.Second)
	return c
}

func sameRun(*testcluster.Cluster) {}

func restartNode1(c *testcluster.Cluster) {
	c.Stop(1)
	c.Ready(c.Start(1))
}

func (c rolledBack) write(value string) {
	c.T.Helper()
	if _, err := c.Heap().WriteAt(c.T.Context(), []byte(value), c.block); err != nil {
		c.T.Fatal(err)
	}
}

func (c rolledBack) expect(want string) {
	c.T.Helper()
	got := make([]byte, len(want))
	if err := c.Heap().ReadAt(c.T.Context(), got, c.block); err != nil || string(got) != want {
		c.T.Fatalf("the block contains %q (error: %v), want %q", got, err, want)
	}
}

func (c rolledBack) stopAndRollBack() {
	c.Stop(0)
	c.Stop(1)
	c.putBack()
}

// startIntactNodeAfter starts nodes 1 and 2, and then node 0.
func (c rolledBack) startIntactNodeAfter(delay time.Duration) {
	c.Start(1)
	c.Start(2)
	time.Sleep(delay)
	c.Start(0)
}

// expectRunning fails if any node has asked to be stopped.
func (c rolledBack) expectRunning() {
	c.T.Helper()
	time.Sleep(2 * time.Second)
	for id, n := range c.Nodes {
		select {
		case err := <-n.Failed():
			c.T.Fatalf("node %s has failed: %v", id, err)
		default:
		}
	}
}

// OWNER27
func TestLongestLogWinsAfterAFullStop(t *testing.T) {
	for _, delay := range []time.Duration{0, rollback.Wait - time.Second} {
		testcluster.Subtest(t, delay.String(), func(t *testing.T) {
			c := newRolledBack(t, sameRun)
			c.stopAndRollBack()
			c.startIntactNodeAfter(delay)
			c.AwaitStart()
			c.expect("new")
			awaitVerdict(c.Cluster, "healthy: ")
			c.expectRunning()

			c.Stop(0) // the others have caught up
			c.expect("new")
		})
	}
}

// ROLLBACK6: node 0 is elected, but is cut off for a moment before the others have received what they lack.
func TestRollCallOutlastsAShortLivedLeader(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newRolledBack(t, func(c *testcluster.Cluster) {
			data := make([]byte, 8<<20)
			rand.Read(data)
			backlog := ok(c.Heap().Malloc(t.Context(), uint64(len(data))))(t)
			ok(c.Heap().WriteAt(t.Context(), data, backlog.Address))(t)
		})
		c.stopAndRollBack()
		throttle := func(bandwidth int) {
			c.Host(1).Throttle(bandwidth)
			c.Host(2).Throttle(bandwidth)
		}
		throttle(2 << 20)
		c.startIntactNodeAfter(0)
		follows := func(id message.NodeID) bool {
			r := c.Replica(id, 1)
			if r == nil {
				return false
			}
			leader, _, known := r.Leader()
			return known && leader == 0
		}
		c.Wait("node 0 to lead", func() bool { return follows(1) && follows(2) })

		c.Isolate(0, true)
		time.Sleep(rollback.Wait / 2)
		throttle(0)
		c.Isolate(0, false)
		c.expectRunning()
		c.expect("new")
	})
}

// OWNER26: the copy is refused even after it has counted more starts than the original.
func TestCopyFromAnEarlierStartNeverVotes(t *testing.T) {
	slow.Thorough(t)
	for _, startsAlone := range []int{0, 2} {
		testcluster.Subtest(t, fmt.Sprint(startsAlone), func(t *testing.T) {
			c := newRolledBack(t, restartNode1)
			c.stopAndRollBack()
			for range startsAlone {
				c.Start(1)
				c.Stop(1)
			}

			// Without node 2, the directory cannot notice the copy before that has voted.
			const refusal = "node 0 has seen its start number 2, which this copy lacks"
			c.Start(0)
			c.Start(1)
			awaitFailure(c.Cluster, 1, refusal)
			expectRefusal(t, c.TryStart(1), message.Corrupt, refusal)

			c.Start(2)
			c.AwaitStart()
			c.expect("new")
			if err := c.Wipe(t.Context(), 1); err != nil {
				t.Fatal(err)
			}
			c.Ready(c.Start(1))
			awaitVerdict(c.Cluster, "healthy: ")
		})
	}
}

// OWNER19
func TestLeaderRevealsForgottenEntries(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newRolledBack(t, func(c *testcluster.Cluster) {
			c.Ready(c.Start(2)) // so that the leader keeps its majority
			if err := c.Heap().Lead(t.Context(), 1, 0); err != nil {
				t.Fatal(err)
			}
		})
		c.Stop(1)
		c.putBack()
		c.Start(1)
		awaitFailure(c.Cluster, 1, "lacks entries that the node has acknowledged")
		c.expect("new")
	})
}

// OWNER19, ROLLBACK2: the intact node returns after the others have given up waiting. It must keep its data, and leave them running.
func TestDivergedLogStopsTheNode(t *testing.T) {
	slow.Thorough(t)
	for name, story := range map[string]struct {
		afterCopy func(*testcluster.Cluster)
		later     int // allocations, which make the leader's log shorter or longer than that of node 0
	}{
		"shorter log":   {func(c *testcluster.Cluster) { mallocMany(c, 50, 64) }, 1},
		"longer log":    {sameRun, 100},
		"earlier start": {restartNode1, 1},
	} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			c := newRolledBack(t, story.afterCopy)
			c.stopAndRollBack()
			c.Start(1)
			c.Start(2)
			const waiting = "delaying elections for node 0"
			c.Wait(waiting, func() bool { return strings.Contains(c.Nodes[2].Status().Work, waiting) })
			c.AwaitStart()
			mallocMany(c.Cluster, story.later, 128)
			c.expect("old")

			const advice = "this node may have the only copy of those writes; keep its data directory"
			c.Start(0)
			awaitFailure(c.Cluster, 0, advice)
			expectRefusal(t, c.TryStart(0), message.Corrupt, advice)
			c.expectRunning()

			file, _, err := c.Salvage(0)
			if err != nil {
				t.Fatal(err)
			}
			saved, err := c.Heap().LoadSnapshot(t.Context(), bytes.NewReader(file), nil)
			if err == nil {
				_, err = c.Heap().Restore(t.Context(), saved.ID)
			}
			if err != nil {
				t.Fatal(err)
			}
			c.expect("new")
		})
	}
}

func TestAllNodesMayBeRolledBackTogether(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := rolledBack{Cluster: testcluster.New(t, 3, testcluster.Companies(1))}
		c.block = testcluster.Must[message.Allocation](t)(c.Heap().Malloc(t.Context(), 3)).Address
		restartAll := func(whileStopped func(message.NodeID)) {
			for id := range message.NodeID(3) {
				c.Stop(id)
				whileStopped(id)
			}
			c.startIntactNodeAfter(0)
			c.AwaitStart()
		}

		c.write("old")
		putBack := map[message.NodeID]func(){}
		restartAll(func(message.NodeID) {})
		restartAll(func(id message.NodeID) { putBack[id] = c.CopyFiles(id) })
		c.write("new")
		restartAll(func(id message.NodeID) { putBack[id]() })
		c.expect("old")
		c.expectRunning()
	})
}
