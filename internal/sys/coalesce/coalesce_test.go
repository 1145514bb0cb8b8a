package coalesce

import (
	"testing"
	"time"
)

func TestNextWaitsForTheNextMultiple(t *testing.T) {
	for _, period := range []time.Duration{30 * time.Millisecond, Beat, time.Second} {
		for _, now := range []time.Duration{-1, 0, 1, period - 1, period, 7*period + 3, Now()} {
			if wait := Next(now, period); wait <= 0 || wait > period || (now+wait)%period != 0 {
				t.Errorf("from %v it is %v to the next multiple of %v", now, wait, period)
			}
		}
	}
}
