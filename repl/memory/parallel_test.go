package memory

import (
	"errors"
	"fmt"
	"sync"
	"testing"
)

// Every byte is moved once, parts beside each other, and an error is the first by place of those that happened.
func TestInParallel(t *testing.T) {
	for _, size := range []uint64{0, 1, partSize - 1, partSize, partSize + 1, 5*partSize + 7} {
		var mu sync.Mutex
		moved, sum := map[uint64]bool{}, uint64(0)
		err := inParallel(size, func(at uint64, p []byte) error {
			mu.Lock()
			defer mu.Unlock()
			if moved[at] || at%partSize != 0 {
				t.Errorf("of %d bytes %d at %d are moved, again or in the middle", size, len(p), at)
			}
			moved[at] = true
			sum += uint64(len(p))
			return nil
		})
		if err != nil || sum != size {
			t.Errorf("of %d bytes %d were moved: %v", size, sum, err)
		}
	}

	// Both parts are under way before one ends.
	var both sync.WaitGroup
	both.Add(parallelParts)
	if err := inParallel(parallelParts*partSize, func(uint64, []byte) error { both.Done(); both.Wait(); return nil }); err != nil {
		t.Error(err)
	}

	for bad := range uint64(5) {
		var mu sync.Mutex
		done := map[uint64]bool{}
		err := inParallel(5*partSize, func(at uint64, _ []byte) error {
			if at >= bad*partSize {
				return fmt.Errorf("%w at %d", errBroken, at/partSize)
			}
			mu.Lock()
			defer mu.Unlock()
			done[at] = true
			return nil
		})
		if !errors.Is(err, errBroken) || err.Error() != fmt.Sprintf("broken at %d", bad) {
			t.Errorf("part %d and those behind it fail: %v", bad, err)
		}
		if len(done) != int(bad) {
			t.Errorf("%d parts were moved before part %d failed", len(done), bad)
		}
	}
}

var errBroken = errors.New("broken")
