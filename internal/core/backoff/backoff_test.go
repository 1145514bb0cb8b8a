package backoff

import (
	"math"
	"testing"
	"time"
)

func TestDelaysDoubleUpToMax(t *testing.T) {
	for _, row := range []struct {
		e    Exponential
		want []time.Duration
	}{
		{Exponential{First: 5, Max: 50}, []time.Duration{5, 10, 20, 40, 50, 50}},
		{Exponential{First: 1, Max: 4}, []time.Duration{1, 2, 4, 4}},
		{Exponential{First: 3, Max: 7}, []time.Duration{3, 6, 7}},
		{Exponential{First: 3, Max: 3}, []time.Duration{3, 3}},
	} {
		var previous time.Duration
		for n, want := range row.want {
			if got := row.e.Next(previous); got != want {
				t.Errorf("%+v.Next(%v) = %v, want %v", row.e, previous, got, want)
			}
			if got := row.e.Delay(n); got != want {
				t.Errorf("%+v.Delay(%d) = %v, want %v", row.e, n, got, want)
			}
			previous = want
		}
	}
}

func TestDelayDoesNotOverflow(t *testing.T) {
	e := Exponential{First: time.Second, Max: time.Minute}
	for _, n := range []int{34, 63, 64, math.MaxInt} {
		if got := e.Delay(n); got != e.Max {
			t.Errorf("Delay(%d) = %v, want %v", n, got, e.Max)
		}
	}
}
