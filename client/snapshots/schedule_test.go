package snapshots

import (
	"slices"
	"testing"
	"time"

	"dmalloc/message"
)

func TestFormatInterval(t *testing.T) {
	for d, want := range map[time.Duration]string{time.Hour: "1h", 90 * time.Minute: "1h30m", 90 * time.Second: "1m30s", 10 * time.Minute: "10m", 20 * time.Second: "20s",
		time.Hour + time.Second: "1h0m1s", 1500 * time.Millisecond: "1.5s", 24 * time.Hour: "24h"} {
		if got := FormatInterval(message.Schedule{EveryMS: d.Milliseconds()}); got != want {
			t.Errorf("%s, wanted %s", got, want)
		}
	}
}

func TestBeyondRetention(t *testing.T) {
	all := []message.Snapshot{{ID: "a", Scheduled: true}, {ID: "by hand"}, {ID: "b", Scheduled: true}, {ID: "c", Scheduled: true}}
	for keep, want := range [][]string{{"a", "b", "c"}, {"a", "b"}, {"a"}, {}, {}} {
		if got := beyondRetention(all, keep); !slices.Equal(got, want) {
			t.Errorf("of 3, %d are to stay: %v go", keep, got)
		}
	}
}
