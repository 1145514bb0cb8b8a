//go:build long

package tanlog

import (
	"path/filepath"
	"testing"
	"time"
)

// Across repeated kills, no acknowledged entry is lost and Check never reports damage.
func TestKilledNodesPass(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "node")
	rnd := newRand(5)
	torn, last := 0, uint64(0)
	for i := range 10 {
		first, now := runAndKill(t, dir, 5+rnd.IntN(20), time.Duration(rnd.IntN(20000))*time.Microsecond)
		if first < last {
			t.Fatalf("start %d: %d entries were acknowledged, %d are left", i, last, first)
		}
		last = now
		torn += len(mustCheck(t, dir).Torn)
	}
	t.Logf("%d entries, %d torn ends in 10 kills", last, torn)
}
