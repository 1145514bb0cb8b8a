package snapshots

import (
	"fmt"
	"testing"
	"time"

	"dmalloc/message"
)

// Whatever the wall clock does, a leader takes one snapshot per interval.
func TestScheduleWithWrongClock(t *testing.T) {
	hourly := message.Schedule{EveryMS: time.Hour.Milliseconds(), Keep: 4}
	epoch := time.Unix(1_800_000_000, 0)
	for _, c := range []struct {
		name       string
		age        time.Duration // of the newest snapshot at the start
		from, skew time.Duration // from this uptime on, the clock is wrong by skew
		want       string        // uptimes of the snapshots
	}{
		{"right", 40 * time.Minute, 0, 0, "[20m0s 1h20m0s 2h20m0s]"},
		{"down for long", 100 * time.Hour, 0, 0, "[1m0s 1h1m0s 2h1m0s]"},
		{"set forward", 0, 5 * time.Minute, 2 * time.Hour, "[1h0m0s 2h0m0s]"},
		{"set back", 0, 5 * time.Minute, -2 * time.Hour, "[1h0m0s 2h0m0s]"},
		{"set back a little", 0, 5 * time.Minute, -50 * time.Minute, "[1h0m0s 2h0m0s]"},
		{"a year ahead from the start", 0, 0, 8760 * time.Hour, "[1m0s 1h1m0s 2h1m0s]"},
		{"a year behind from the start", 0, 0, -8760 * time.Hour, "[1h1m0s 2h1m0s]"},
	} {
		var timer scheduleTimer
		var taken []time.Duration
		list := []message.Snapshot{{ID: "first", Scheduled: true, TakenMS: epoch.Add(-c.age).UnixMilli()}}
		for uptime := time.Minute; uptime < 3*time.Hour; uptime += time.Minute {
			wall := epoch.Add(uptime)
			if uptime >= c.from {
				wall = wall.Add(c.skew)
			}
			if timer.observe(list, uptime, wall); timer.start(hourly, uptime) {
				taken = append(taken, uptime)
				list = append(list, message.Snapshot{ID: uptime.String(), Scheduled: true, TakenMS: epoch.Add(uptime).UnixMilli()})
			}
		}
		if got := fmt.Sprint(taken); got != c.want {
			t.Errorf("%s: snapshots at %s, want %s", c.name, got, c.want)
		}
	}
}

// A new leader continues the interval of the old one, even if the old one's clock stamped its snapshot wrongly.
func TestScheduleAfterChangeOfLeader(t *testing.T) {
	hourly := message.Schedule{EveryMS: time.Hour.Milliseconds(), Keep: 4}
	now := time.Unix(1_800_000_000, 0)
	for _, skew := range []time.Duration{-8760 * time.Hour, 0, 8760 * time.Hour} {
		var timer scheduleTimer
		timer.observe(nil, time.Minute, now)
		timer.observe([]message.Snapshot{{ID: "a", Scheduled: true, TakenMS: now.Add(skew).UnixMilli()}}, 10*time.Minute, now)
		if timer.start(hourly, 69*time.Minute) || !timer.start(hourly, 70*time.Minute) {
			t.Errorf("stamp wrong by %v: the next snapshot is not due one hour later", skew)
		}
	}
}
