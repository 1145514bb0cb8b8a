//go:build long

package company

import (
	"testing"
)

// RUN1, RUN4, RUN5, RUN7: no block is handed out twice, no block that was handed out is reclaimed, and all others are.
func TestEveryInterleavingOfRuns(t *testing.T) {
	const limit = 3_000 // states, breadth first; TestLongInterleavingsOfRuns samples deeper ones
	replay := func(path []int) *runWorld {
		w := newRunWorld()
		for _, n := range path {
			w.act(n)
		}
		return w
	}
	seen := map[string]bool{}
	for queue := [][]int{nil}; len(queue) > 0 && len(seen) < limit; queue = queue[1:] {
		for n := range 2 * len(runEvents) {
			w := replay(queue[0])
			if !w.act(n) {
				continue
			}
			path := append(queue[0][:len(queue[0]):len(queue[0])], n)
			w.check(t, path)
			if key := w.key(); !seen[key] {
				seen[key] = true
				queue = append(queue, path)
				w.finish(t, path)
			}
		}
	}
	if len(seen) < limit {
		t.Errorf("only %d states were tried", len(seen))
	}
}
