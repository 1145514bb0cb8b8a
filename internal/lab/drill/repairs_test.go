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
				return RepairReport{Repairs: []message.Repair{{Number: 1, Company: 1, FoundBy: message.FoundByComparison, Stage: message.Reloaded}}}, nil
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

// DRILL25 and DRILL26. The script flips one bit in node 2, which reports cases from then on.
func TestDrillChecksTheRepairOfAFlip(t *testing.T) {
	for name, c := range map[string]struct {
		stages []message.RepairStage
		check  string // the one that fails
	}{
		"overwritten":  {nil, ""},
		"repaired":     {[]message.RepairStage{message.Reloaded}, ""},
		"not repaired": {[]message.RepairStage{message.Unrepaired}, history.Stuck},
		"found twice":  {[]message.RepairStage{message.Reloaded, message.Reloaded}, history.Diverged},
	} {
		cfg := testConfig()
		cfg.Script, _ = ParseScript("sleep 2\ncorrupt 2 --seed 7\nsleep 2")
		cluster := newFakeCluster(5, correct).cluster()
		synctest.Test(t, func(t *testing.T) {
			begin := time.Now()
			cluster.Repairs = func(_ context.Context, n message.NodeID) (report RepairReport, _ error) {
				if n == 2 && time.Since(begin) > 3*time.Second {
					for i, stage := range c.stages {
						report.Repairs = append(report.Repairs, message.Repair{Number: uint64(i + 1), Company: 1, Stage: stage})
					}
				}
				return report, nil
			}

			res, err := Run(t.Context(), cluster, cfg, nil)
			if err != nil {
				t.Fatal(err)
			}
			if res.OK() != (c.check == "") || (!res.OK() && res.Findings[0].Check != c.check) {
				t.Errorf("%s: the findings are %v", name, res.Findings)
			}
			if script := res.Script(); res.faultList() != "1 memory" || !strings.Contains(script, "\ncorrupt 2 --seed 7\n") || strings.Contains(script, "revive") {
				t.Errorf("%s: the faults are %s:\n%s", name, res.faultList(), script)
			}
		})
	}
}

// The same line corrupts the memory of a running node, and the files of a dead one.
func TestKindOfCorrupt(t *testing.T) {
	for before, want := range map[string]Kind{
		"":                           Memory,
		"kill 1":                     Memory,
		"kill 2\nrevive 2":           Memory,
		"kill 2 --for 1s\nsleep 2":   Memory,
		"corrupt 2":                  Memory,
		"kill 2\nheal":               Corrupt,
		"kill 2 --for 5s\nsleep 2":   Corrupt,
		"kill 2\ncorrupt 2":          Corrupt,
		"disk full 2\nsleep 2\nheal": Corrupt,
	} {
		steps, err := ParseScript(before + "\ncorrupt 2")
		if err != nil {
			t.Fatal(err)
		}
		if got := steps[len(steps)-1].Command.Kind(); got != want {
			t.Errorf("after %q, the kind is %s, want %s", before, got, want)
		}
	}
}
