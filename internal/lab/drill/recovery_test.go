package drill

import (
	"testing"
	"time"

	"dmalloc/internal/lab/history"
)

func TestSlowestGroup(t *testing.T) {
	h := &history.History{Back: map[string]time.Duration{"a": 4 * time.Second, "d": time.Second, "b": 3 * time.Second, "c": 2 * time.Second}, Never: []string{"a", "d"}}
	if f := slowRecoveries(h, 2*time.Second); len(f) != 2 || f[0].Check != history.Stuck {
		t.Error(f)
	}
	if n, d := slowestGroup(h); n != "b" || d != 3*time.Second {
		t.Error(n, d)
	}
}

// The result reports recovery times, and the drill fails if one exceeds Config.RecoveryTimeout.
func TestSlowRecoveryFails(t *testing.T) {
	cfg := testConfig()
	res := runOnFake(t, newFakeCluster(5, correct), cfg)
	if !res.OK() || len(res.BackMS) < 3 {
		t.Errorf("%v\n%s", res.BackMS, res.Story())
	}
	cfg.RecoveryTimeout = time.Millisecond
	if res := runOnFake(t, newFakeCluster(5, correct), cfg); res.OK() || res.Findings[0].Check != history.Stuck {
		t.Error(res.Story())
	}
}
