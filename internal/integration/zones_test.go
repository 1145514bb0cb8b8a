package integration_test

import (
	"testing"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// The first directory of format 7 ignores zones, which take effect once the format has risen. The directory must then shrink,
// because four voters cannot lose two.
func TestUpgradeRepairsPlacement(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, testcluster.Config{Nodes: 4, Options: []testcluster.Option{testcluster.Format(7), testcluster.Companies(2)},
			Node: func(cfg *node.Config) { cfg.Host, cfg.Zone = "host"+cfg.ID.String(), string("aabc"[cfg.ID]) }})
		ctx, conn := t.Context(), c.Dial(3)
		directory := func() *message.Directory { return testcluster.Must[*message.Directory](t)(conn.Decided(ctx)) }
		status := func() health.Report { return testcluster.Must[health.Report](t)(conn.Status(ctx)) }
		c.AwaitFormat(message.LatestFormat)
		time.Sleep(15 * time.Second)
		before := directory().Epoch
		time.Sleep(6 * time.Second)
		if s := status(); s.State != health.Healthy || len(s.Cluster.CannotLose) > 0 || s.Cluster.Epoch != before {
			t.Fatalf("%s; cannot lose %+v; epoch %d after %d", s.Verdict, s.Cluster.CannotLose, s.Cluster.Epoch, before)
		}
		c.Kill(0, 1)
		c.Wait("all data to be available", func() bool { return status().State == health.Degraded })
	})
}
