package packing

import "testing"

func TestLimited(t *testing.T) {
	for _, c := range []struct {
		name string
		load Load
		want bool
	}{
		{"the log is busy, and cores are idle", Load{Applying: 0.8, Own: 1.5, Allowed: 4, Idle: 3}, true},
		{"the log is busy, and so are all cores", Load{Applying: 0.8, Requests: 9e4, Own: 0.9, Allowed: 2, Idle: 0.2}, false}, // PACKING3
		{"many requests that the log keeps up with", Load{Applying: 0.2, Requests: 9e4, Own: 1.5, Allowed: 4, Idle: 9}, false},
		{"the process uses all its threads on a large machine", Load{Requests: 4e5, Own: 3.9, Allowed: 4, Idle: 9}, true},
		{"it uses all of its own machine", Load{Requests: 2e5, Own: 1.9, Allowed: 2, Apart: true}, true},
		{"it uses all of the machine that the owners share", Load{Requests: 2e5, Own: 1.9, Allowed: 2}, false}, // PACKING3
		{"other processes use its machine", Load{Applying: 0.8, Own: 0.9, Allowed: 2, Apart: true}, false},
		{"it is busy with a snapshot", Load{Requests: 50, Own: 2, Allowed: 2, Apart: true}, false},
		{"the cores are unknown", Load{Applying: 1, Requests: 2e5, Apart: true}, false},
	} {
		if got := c.load.Limited(); got != c.want {
			t.Errorf("%s: Limited() = %v", c.name, got)
		}
	}
}

func TestHasSpare(t *testing.T) {
	d := plan(3, 3, true)
	for d.Widened = range 4 {
		if got := HasSpare(d, 1); got != (d.Widened < 2) {
			t.Errorf("widened %d times: %v", d.Widened, got)
		}
	}
	if HasSpare(plan(3, 3, false), 1) || HasSpare(plan(4, 4, true), 1) || HasSpare(plan(3, 3, true), 0) {
		t.Error("only packed companies with the same owners have spares")
	}
}
