package integration_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// lockClocks is a cluster in which the lock "timed" is acquired once, and never renewed. All times are virtual.
type lockClocks struct {
	*testcluster.Cluster
	t    *testing.T
	heap *client.Heap
}

const timedLockTTL = 30 * time.Second

func (c lockClocks) lead(id message.NodeID) {
	c.t.Helper()
	check(c.t, c.heap.Lead(c.t.Context(), message.LockCompany, id))
}

func (c lockClocks) acquire(wait time.Duration) error {
	_, err := c.heap.AcquireLock(c.t.Context(), "timed", client.LockOptions{TTL: timedLockTTL, Wait: wait})
	return err
}

// wantLeft expects that nobody else gets the lock, and that a read and a listing agree on the time that it has left.
func (c lockClocks) wantLeft(want time.Duration) {
	c.t.Helper()
	if err := c.acquire(client.NoWait); message.CodeOf(err) != message.Taken {
		c.t.Fatalf("a second acquisition: got %v, want Taken", err)
	}

	held := testcluster.Must[client.LockInfo](c.t)(c.heap.GetLock(c.t.Context(), "timed"))
	listed, _, err := c.heap.Locks(c.t.Context(), "", 0)
	if err != nil || len(listed) != 1 {
		c.t.Fatalf("the locks are %+v: %v", listed, err)
	}
	for _, left := range []time.Duration{held.Left, listed[0].Left} {
		if left > want || left < want-3*time.Second {
			c.t.Errorf("the lock has %v left, want %v", left, want)
		}
	}
}

func TestLocksIgnoreWallClocks(t *testing.T) {
	slow.Thorough(t)
	for name, skew := range map[string]time.Duration{"ahead": time.Hour, "behind": -time.Hour} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				cluster := testcluster.Smoke(t, 3)
				c := lockClocks{cluster, t, cluster.Dial(2).Heap}
				c.lead(0)
				check(t, c.acquire(client.NoWait))
				time.Sleep(timedLockTTL / 3)

				// The leader's clock is set.
				c.Nodes[0].SetFaults(faults.View{Clock: skew})
				time.Sleep(timedLockTTL / 3)
				c.wantLeft(timedLockTTL / 3)

				// A new leader starts the TTL again, whatever its clock shows.
				c.Nodes[1].SetFaults(faults.View{Clock: 2 * skew})
				c.lead(1)
				time.Sleep(timedLockTTL / 2)
				c.wantLeft(timedLockTTL / 2)

				report := testcluster.Must[client.Report](t)(c.heap.Status(t.Context()))
				if !slices.ContainsFunc(report.Warnings, func(w string) bool { return strings.Contains(w, "clock of node 1") }) {
					t.Errorf("the status has the warnings %q, and none is about the clock of node 1", report.Warnings)
				}

				// The holder is dead, so the lock ends.
				check(t, c.acquire(timedLockTTL/2+time.Second))
			})
		})
	}
}

func TestLockSurvivesTheRiseOfTheFormat(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		cluster := testcluster.Start(t, testcluster.Config{
			Nodes:    3,
			Options:  []testcluster.Option{testcluster.Format(message.PreviousFormat)},
			Supports: message.PreviousFormat,
		})
		c := lockClocks{cluster, t, cluster.Dial(2).Heap}
		check(t, c.acquire(client.NoWait))

		c.Supports = message.LatestFormat
		for id := range message.NodeID(3) {
			c.Stop(id)
			c.Ready(c.Start(id))
		}
		c.AwaitFormat(message.LatestFormat)
		c.heap = c.Dial(2).Heap

		for _, n := range c.Nodes {
			n.SetFaults(faults.View{Clock: time.Hour})
		}
		c.lead(0)
		c.lead(1)
		time.Sleep(timedLockTTL / 2)
		c.wantLeft(timedLockTTL / 2)
		check(t, c.acquire(timedLockTTL/2+time.Second))
	})
}
