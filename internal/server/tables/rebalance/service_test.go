package rebalance

import (
	"testing"
	"time"

	"dmalloc/internal/core/tables/balance"
)

// REBALANCE1
func TestSchedule(t *testing.T) {
	var x schedule
	now, l, load, index := time.Unix(1, 0), layout{companies: 4}, balance.Load{Stored: 900, Capacity: 1000}, uint64(7)
	reviewsInAnHour := func(again bool) (n int) {
		for end := now.Add(time.Hour); now.Before(end); now = now.Add(time.Second / 2) {
			if x.due(now, l, load, index) {
				x.done(now, again)
				n++
			}
		}
		return n
	}
	for _, c := range []struct {
		what   string
		change func()
		want   int
	}{
		{"a new leader", func() {}, 1},
		{"an idle company", func() {}, 0},
		{"a request to a full company", func() { index++ }, 1},
		{"a new company", func() { l.companies++ }, 1},
		{"a move", func() { l.moves++ }, 1},
		{"much less data", func() { load.Stored, index = 500, index+1 }, 1},
		{"a little more data", func() { load.Stored, index = 510, index+1 }, 0},
	} {
		if c.change(); reviewsInAnHour(false) != c.want {
			t.Errorf("%s must cause %d reviews", c.what, c.want)
		}
	}
	l.moving++
	if n := reviewsInAnHour(true); n < 60 || n > 70 {
		t.Errorf("%d attempts at a stuck move in an hour, want about one a minute", n)
	}
}
