package drill

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// slowFaults takes a second for each command, and injects nothing.
type slowFaults struct{}

func (slowFaults) Do(context.Context, string) error {
	time.Sleep(time.Second)
	return nil
}

func TestStandingSkewAddsAllOffsets(t *testing.T) {
	if got := standingSkew([]string{"disk slow 0 1s", "clock 0 +1m0s", "clock 1 -2s"}); got != 62*time.Second+clockTolerance {
		t.Errorf("got %v", got)
	}
}

// DRILL94
func TestClockFaultsAreAnnouncedWhileTheyMayLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var skew atomic.Int64
		faults := skewAnnouncer{slowFaults{}, func(by time.Duration) func() {
			skew.Add(int64(by))
			return func() { skew.Add(-int64(by)) }
		}}
		for _, line := range []string{"clock 2 -1s", "slow 0 1 50ms", "clock 1 +2s --for 3s"} {
			if err := faults.Do(t.Context(), line); err != nil {
				t.Fatal(err)
			}
		}
		for _, step := range []struct{ after, want time.Duration }{{3*time.Second + skewLinger - 1, 3 * time.Second}, {2, time.Second}} {
			if time.Sleep(step.after); time.Duration(skew.Load()) != step.want {
				t.Errorf("the skew is %v, want %v", time.Duration(skew.Load()), step.want)
			}
		}
	})
}
