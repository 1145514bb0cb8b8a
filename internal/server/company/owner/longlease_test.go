package owner

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/testing/memdir"
	"dmalloc/message"
)

// The followers' election timeouts are much shorter than the lease, so only their promises protect it (OWNER20, OWNER21).
func TestLongLeaseEndsBeforeAnElection(t *testing.T) {
	for name, c := range map[string]struct {
		offered time.Duration
		restart bool
	}{"followers agree": {maxLease, false}, "followers offer less": {maxLease / 4, false}, "older followers": {0, false}, "followers restart": {maxLease, true}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net, began := newTestNetwork(t), time.Now()
				var owners []testOwner
				for id := range message.NodeID(3) {
					cfg := net.config(id, memdir.New(t))
					cfg.Uptime = func() time.Duration { return time.Hour + time.Since(began) }
					owners = append(owners, startOwner(t, cfg, founderAssignment(3)))
				}
				old := commitAtLeader(t, owners, 1, 0)
				others := slices.DeleteFunc(owners, func(o testOwner) bool { return o.Replica == old.Replica })
				old.host.guard.wanted = func(uint64) time.Duration { return maxLease }
				for _, o := range others {
					o.host.guard.wanted = func(uint64) time.Duration { return c.offered }
				}
				for range 2 { // the first round makes the followers write their files
					old.confirmLeadership(old.lead.Load())
					synctest.Wait()
				}
				lease := old.lease.Load()
				if want := max(c.offered, old.host.lease); lease.length != want {
					t.Fatalf("a lease of %v, want %v", lease.length, want)
				}
				net.isolated[old.host.cfg.Node].Store(true)
				for i, o := range others {
					if c.restart {
						o.close()
						others[i] = startOwner(t, o.host.cfg, founderAssignment(3))
					}
				}
				waitUntil(t, "a new leader", func() bool { return slices.ContainsFunc(others, testOwner.Leads) })
				if left := lease.until - old.host.clock.Now(); left > 0 {
					t.Errorf("there is a new leader %v before the lease ends", left)
				}
				time.Sleep(3 * longPromisesIdle)
				if _, err := os.Stat(filepath.Join(others[0].host.cfg.Dir, longPromisesFile)); err == nil {
					t.Error("the next restart would still wait for a long promise")
				}
			})
		})
	}
}
