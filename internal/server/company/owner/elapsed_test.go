package owner

import (
	"testing"
	"time"
)

// A leader advances its company's clock by the time that has elapsed on its own clock, but by at most a minute per entry. It does
// not advance it if a concurrent proposal has already used a later time.
func TestElapsedAdvancesCompanyClock(t *testing.T) {
	begin := time.Unix(1_700_000_000, 0)
	var r Replica
	for i, step := range []struct {
		at   time.Duration
		want uint64
	}{
		{0, 0}, {5 * time.Millisecond, 5}, {5*time.Millisecond + 900*time.Microsecond, 0}, {6 * time.Millisecond, 1},
		{2 * time.Second, 1994}, {time.Hour, 60_000}, {time.Hour + time.Second, 1000},
		{time.Hour, 0}, {time.Hour + time.Second + 7*time.Millisecond, 7},
	} {
		if got := r.elapsed(begin.Add(step.at)); got != step.want {
			t.Errorf("step %d, at %v: %d ms, want %d", i, step.at, got, step.want)
		}
	}
}
