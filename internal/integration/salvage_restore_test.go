package integration_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"dmalloc/internal/sys/wait"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// restoreWithoutRegisters runs a restore that commits, but of which neither the client nor a node writes any register.
func restoreWithoutRegisters(t *testing.T, c *testcluster.Cluster, id string, signed bool) {
	t.Helper()
	if signed { // only the client writes them
		check(t, c.KillRestore(t.Context(), id, testcluster.RestoreCommitted))
		c.Kill(3)
		return
	}

	// Node 3 has the only replicas, and dies after the restore has read them.
	var kill sync.Once
	ctx := wait.WithProgress(t.Context(), func(format string, args ...any) {
		if strings.HasPrefix(fmt.Sprintf(format, args...), testcluster.RestoreFrozen) {
			kill.Do(func() { c.Kill(3) })
		}
	})
	if _, err := c.Dial(0).Restore(ctx, id); err == nil || !strings.Contains(err.Error(), "the heap was restored") {
		t.Fatalf("Restore = %v, want a failure to write the registers", err)
	}
}

// SALVAGE7. The cluster stops after a restore has committed, and before anybody has finished it.
func TestSalvageCompletesARestore(t *testing.T) {
	slow.Thorough(t)
	t.Parallel()
	for _, x := range []struct {
		name     string
		signed   bool
		replicas int
		state    string
	}{
		{"plain", false, 1, "complete"},
		{"signed", true, 4, "may be stale"}, // nothing shows that "new" was not written again after the restore
	} {
		testcluster.Subtest(t, x.name, func(t *testing.T) {
			kind := func(s *message.Settings) { s.Signed, s.RegisterReplicas = x.signed, x.replicas }
			c := testcluster.New(t, 4, testcluster.Companies(1), kind)
			h, ctx := c.Dial(0).Heap, testContext(t)
			if !x.signed {
				check(t, h.SpreadRegisters(ctx, []message.NodeID{3}, nil))
			}
			empty := ok(h.Snap(ctx, ""))(t).ID
			values{4: "erased earlier"}.write(ctx, t, h)
			ok(h.Restore(ctx, empty))(t)

			want := values{1: "old", 2: "same"}
			want.write(ctx, t, h)
			id := ok(h.Snap(ctx, ""))(t).ID
			values{1: "new", 3: "later"}.write(ctx, t, h)
			restoreWithoutRegisters(t, c, id, x.signed)
			c.Kill(0, 1, 2)

			all := []message.NodeID{0, 1, 2, 3}
			restored, report := salvaged(t, c, all...)
			expectReport(t, report, "registers: "+x.state, "completed the interrupted restore of snapshot "+id[:8])
			want.check(ctx, t, restored)
			expectNoValue(t, restored, 3, 4)

			// Without the snapshots, the registers from before the restore must not appear.
			for _, n := range all {
				check(t, os.RemoveAll(filepath.Join(c.Dir(n), "snapshots")))
			}
			restored, report = salvaged(t, c, all...)
			expectReport(t, report, "registers: missing")
			expectNoValue(t, restored, 1, 3, 4)
		})
	}
}
