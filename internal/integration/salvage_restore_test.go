package integration_test

import (
	"os"
	"path/filepath"
	"testing"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// SALVAGE7. The cluster stops after a restore has committed, and before any node has finished it.
func TestSalvageCompletesARestore(t *testing.T) {
	withEachKindOfRegister(t, func(t *testing.T, c *testcluster.Cluster, signed bool) {
		h, ctx := c.Dial(0).Heap, testContext(t)
		all := []message.NodeID{0, 1, 2, 3}
		empty := ok(h.Snap(ctx, ""))(t).ID
		values{4: "erased earlier"}.write(ctx, t, h)
		ok(h.Restore(ctx, empty))(t)

		want := values{1: "old", 2: "same"}
		want.write(ctx, t, h)
		id := ok(h.Snap(ctx, ""))(t).ID
		values{1: "new", 3: "later"}.write(ctx, t, h)
		check(t, c.KillRestore(ctx, id, testcluster.RestoreCommitted))
		c.Kill(all...)

		restored, report := salvaged(t, c, all...)
		expectReport(t, report, "completed the interrupted restore of snapshot "+id[:8])
		if signed { // nothing shows that "new" was not written again after the restore
			expectReport(t, report, "registers: may be stale")
		} else {
			expectReport(t, report, "registers: complete")
		}
		want.check(ctx, t, restored)
		expectNoValue(t, restored, 3, 4)

		// Without the snapshots, the registers from before the restore must not appear. The company starts from its snapshot too,
		// but the directory survives.
		for _, n := range all {
			check(t, os.RemoveAll(filepath.Join(c.Dir(n), "snapshots")))
		}
		restored, report = salvaged(t, c, all...)
		expectReport(t, report, "registers: missing")
		expectNoValue(t, restored, 1, 3, 4)
	})
}
