package drill

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// DRILL25. Node 2 lists a case of damage only for a while, as if it were killed then.
func TestDrillFailsOnRepairsThatItHasNotCaused(t *testing.T) {
	const corrupt = "sleep 2\nkill NODE\nsleep 1\ncorrupt NODE\nrevive NODE\nsleep 5"
	for name, c := range map[string]struct {
		script string
		from   time.Duration
		fails  bool
	}{
		"no fault":              {"sleep 8", 4 * time.Second, true},
		"from before the drill": {"sleep 8", 0, false},
		"injected":              {strings.ReplaceAll(corrupt, "NODE", "2"), 4 * time.Second, false},
		"injected later":        {strings.ReplaceAll(corrupt, "NODE", "2"), time.Second, true},
		"injected elsewhere":    {strings.ReplaceAll(corrupt, "NODE", "1"), 4 * time.Second, true},
	} {
		cfg := testConfig()
		cfg.Script, _ = ParseScript(c.script)
		cluster := newFakeCluster(5, correct).cluster()
		synctest.Test(t, func(t *testing.T) {
			begin := time.Now()
			cluster.Repairs = func(_ context.Context, n message.NodeID) (RepairReport, error) {
				if now := time.Since(begin); n != 2 || now < c.from || now > c.from+time.Second {
					return RepairReport{}, nil
				}
				return RepairReport{Repairs: []message.Repair{{Number: 1, Company: 1, FoundBy: message.FoundByComparison}}}, nil
			}

			res, err := Run(t.Context(), cluster, cfg, nil)
			if err != nil {
				t.Fatal(err)
			}
			if res.OK() == c.fails || (c.fails && res.Findings[0].Check != history.Diverged) {
				t.Errorf("%s: the findings are %v", name, res.Findings)
			}
		})
	}
}
