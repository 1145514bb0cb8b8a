package chunkstore

import (
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/message"
)

// SNAPSHOTS9: the rate of the scrub is bounded, and tiny chunks do not escape the bound.
func TestScrubPace(t *testing.T) {
	const seconds = 10
	for _, size := range []uint64{1, message.PageSize, 64 << 10} {
		synctest.Test(t, func(t *testing.T) {
			pace := scrubPace(t.Context())
			begin := time.Now()
			for range seconds * scrubRate / max(size, message.PageSize) {
				if err := pace(size); err != nil {
					t.Fatal(err)
				}
			}
			if took := time.Since(begin); took < (seconds-2)*time.Second || took > seconds*time.Second {
				t.Errorf("chunks of %d bytes took %v of virtual time, want about %d s", size, took, seconds)
			}
		})
	}
}
