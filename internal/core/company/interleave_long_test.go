//go:build long || planted

package company

import (
	"fmt"
	"testing"
)

func TestEveryInterleaving(t *testing.T) {
	replay := func(path []int) *world {
		w := newWorld()
		for _, n := range path {
			w.act(t, n)
		}
		return w
	}
	seen := map[string]bool{}
	outcomes := 0
	var explore func(path []int)
	explore = func(path []int) {
		for n := range events {
			w := replay(path)
			if !w.act(t, n) {
				continue
			}
			next := append(path[:len(path):len(path)], n)
			w.check(t, next)
			key := fmt.Sprint(w.step, w.giveUp, w.copies, w.inFlight, w.leased, w.states())
			if seen[key] {
				continue
			}
			seen[key] = true
			outcomes++
			w.end(t, next)
			explore(next)
		}
	}
	explore(nil)
	t.Logf("%d states", outcomes)
	if outcomes < 200 {
		t.Errorf("only %d states were tried", outcomes)
	}
}
