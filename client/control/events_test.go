package control

import (
	"testing"

	"dmalloc/message"
)

// Times are corrected if the launcher's clock is an hour off, but not if the reply was merely slow.
func TestChronicleCorrectsClockSkew(t *testing.T) {
	for _, x := range []struct{ launcher, want int64 }{{5000, 4000}, {5400, 4000}, {5000 + 3_600_000, 4000}, {5000 - 3_600_000, 4000}} {
		at := int64(4000)
		if off := x.launcher - 5000; off > 1000 || off < -1000 {
			at += off
		}
		if got := correctSkew(message.Chronicle{NowMS: x.launcher, Happenings: []message.LauncherEvent{{AtMS: at}}}, 5000)[0].AtMS; got != x.want {
			t.Errorf("the launcher's clock says %d, and it was at %d, not %d", x.launcher, got, x.want)
		}
	}
}
