//go:build long

package coherence

import "testing"

func TestManyHistories(t *testing.T) {
	runHistories(t, 1500, ordinaryMapping)
	runHistories(t, 1500, scratchMapping)
	runHistories(t, 1500, sparseMapping)
}
