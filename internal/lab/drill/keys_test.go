package drill

import (
	"slices"
	"testing"
	"time"

	"dmalloc/internal/lab/keydrill"
)

func TestClockSkews(t *testing.T) {
	var done []Done
	for i, line := range []string{"clock 1 +2s --for 3s", "slow 0 1 50ms", "clock 2 -1s", "heal"} {
		c, err := ParseCommand(line)
		if err != nil {
			t.Fatal(err)
		}
		done = append(done, Done{At: time.Duration(i+1) * time.Second, Command: c})
	}
	want := []keydrill.Skew{
		{To: keydrill.Never, By: time.Minute},
		{From: time.Second, To: 5*time.Second + skewLinger, By: 2 * time.Second},
		{From: 3 * time.Second, To: keydrill.Never, By: -time.Second},
	}
	if got := clockSkews([]string{"disk slow 0 1s", "clock 0 +1m0s"}, done); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
