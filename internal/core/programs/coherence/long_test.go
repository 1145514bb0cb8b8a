//go:build long

package coherence

import "testing"

func TestManyHistories(t *testing.T) {
	runHistories(t, 1500, false)
	runHistories(t, 1500, true)
}
