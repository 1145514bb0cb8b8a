package integration_test

import (
	"context"
	"crypto/rand"
	"sync"
	"testing"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A snapshot takes 8 s to send, and the leader would cut its log every 2 s. The writes need about 40% of the link.
func TestNodeCatchesUpOverASlowLink(t *testing.T) {
	slow.Thorough(t)
	const size, bandwidth, writesPerSecond = 4 << 20, 512 << 10, 25
	for _, disk := range []string{"kept", "wiped"} {
		testcluster.Subtest(t, disk, func(t *testing.T) {
			c := testcluster.New(t, 3, testcluster.Companies(1), func(s *message.Settings) { s.Thresholds.RaftSnapshotEntries = 2 * writesPerSecond })
			ctx, h, data := t.Context(), c.Dial(0), make([]byte, size)
			c.Kill(2)
			_, _ = rand.Read(data)
			at := testcluster.Must[message.Allocation](t)(h.Malloc(ctx, size)).Address
			testcluster.Must[uint64](t)(h.WriteAt(ctx, data, at))

			var writer sync.WaitGroup
			defer writer.Wait()
			writing, stop := context.WithCancel(ctx)
			defer stop()
			writer.Go(func() {
				for wait.Sleep(writing, time.Second/writesPerSecond) {
					if _, err := h.WriteAt(ctx, data[:bandwidth*4/10/writesPerSecond], at); err != nil {
						t.Error(err)
					}
				}
			})
			time.Sleep(3 * time.Second)
			if disk == "wiped" {
				check(t, c.Wipe(ctx, 2))
			}
			c.Host(2).Throttle(bandwidth)
			c.Restart(2)
			begin, healthy := time.Now(), false
			for !healthy && time.Since(begin) < 5*size/bandwidth/2*time.Second {
				time.Sleep(time.Second)
				report, err := h.Status(ctx)
				healthy = err == nil && report.State == health.Healthy
			}
			sent := map[string]uint64{}
			for _, n := range c.Nodes {
				for _, counter := range testcluster.Private[*owner.Host](n).Traffic() {
					sent[counter.Name] += counter.Value
				}
			}
			t.Logf("after %v: %v", time.Since(begin), sent)
			if snapshots := sent["raft_snapshot_bytes_out"] / size; !healthy || snapshots != 1 {
				t.Errorf("healthy is %t after %d snapshots, want true after 1", healthy, snapshots)
			}
		})
	}
}
