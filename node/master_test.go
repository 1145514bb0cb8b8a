package node

import (
	"testing"
	"time"
)

// Who loses a leadership at once does not ask for it each time.
func TestMasterAsksLessOften(t *testing.T) {
	now := time.Unix(1000, 0)
	var x take
	asked := 0
	for range 60 * 2 {
		next, yes := x.next(now)
		if x = next; yes {
			asked++
		}
		now = now.Add(time.Second / 2)
	}
	if asked < 4 || asked > 8 {
		t.Errorf("asked %d times in a minute", asked)
	}
	if _, yes := x.next(now.Add(time.Hour)); !yes {
		t.Error("it never asks again")
	}
}
