package rtt

import (
	"testing"
	"time"

	"dmalloc/message"
)

func TestTimeout(t *testing.T) {
	const ms = time.Millisecond
	many := func(n int, d time.Duration) []time.Duration {
		out := make([]time.Duration, n)
		for i := range out {
			out[i] = d
		}
		return out
	}
	for name, c := range map[string]struct {
		took        []time.Duration
		least, most time.Duration // that patience comes to
	}{
		"nothing is known":              {nil, 120 * ms, 120 * ms},
		"fast links are at the floor":   {many(20, ms), 120 * ms, 120 * ms},
		"the first time counts thrice":  {many(1, 100*ms), 300 * ms, 300 * ms},
		"a steady way is known exactly": {many(40, 300*ms), 300 * ms, 301 * ms},
		"it has become slow":            {append(many(20, ms), 200*ms), 200 * ms, 250 * ms},
		"it has stayed slow":            {append(many(20, ms), many(40, 200*ms)...), 200 * ms, 210 * ms},
		"it has become fast":            {append(many(20, 300*ms), ms), 120 * ms, 120 * ms},
		"it was late once":              {append(many(20, ms), 1900*ms, ms), 120 * ms, 120 * ms},
		"it varies":                     {[]time.Duration{200 * ms, 300 * ms, 200 * ms, 300 * ms, 200 * ms, 300 * ms}, 400 * ms, 600 * ms},
		"there is a ceiling":            {many(3, 1500*ms), 2 * time.Second, 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			var x Estimate
			for _, d := range c.took {
				x = x.Add(d)
			}
			if got := x.Timeout(120*ms, Max); got < c.least || got > c.most {
				t.Errorf("%+v: patience %v, want %v to %v", x, got, c.least, c.most)
			}
		})
	}
	if got := (Estimate{}).Timeout(3*time.Second, Max); got != 3*time.Second {
		t.Errorf("a floor above the ceiling came to %v", got)
	}
}

func TestTableIgnoresInvalidSamples(t *testing.T) {
	var all Table
	all.Add(1, 40*time.Millisecond)
	all.Add(1, 5*time.Second)
	if got := all.Get(1); got.mean != 40*time.Millisecond {
		t.Errorf("%+v after a freeze", got)
	}
	if all.Get(2).known {
		t.Error("a node never asked is known")
	}
	all.Add(message.NoNode, time.Millisecond)
	if all.Get(message.NoNode).known {
		t.Error("what is no node is known")
	}
}

// Packing an estimate into one word loses nothing, even at the extremes.
func TestPackRoundTrips(t *testing.T) {
	for _, x := range []Estimate{{}, {known: true}, {1, 0, true}, {0, 1, true}, {Max, Max, true}, {Max, 0, true}} {
		if got := unpack(x.pack()); got != x {
			t.Errorf("%+v became %+v", x, got)
		}
	}
}
