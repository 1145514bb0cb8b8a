package drill

import (
	"context"
	"time"
)

// The workloads check that keys and locks expire at their deadlines. They have to allow for clock skew, the difference between
// the nodes' clocks. This file tells them how much skew the injected clock faults can cause.

const (
	// clockTolerance covers hosts whose clocks differ without a fault.
	clockTolerance = 100 * time.Millisecond
	// skewLinger is how long a node on a busy machine may take to learn that a fault has ended.
	skewLinger = 2 * time.Second
)

// standingSkew returns how far clocks may differ throughout a drill, given the commands of the faults that were active before
// it. One node may set a deadline and another node check it, so all offsets add up, whatever their signs.
func standingSkew(active []string) time.Duration {
	sum := clockTolerance
	for _, line := range active {
		if c, err := ParseCommand(line); err == nil && c.Kind() == Clock {
			sum += c.Amount.Abs() // Amount is the clock's offset
		}
	}
	return sum
}

// skewAnnouncer tells the workloads about the clock faults of the script (DRILL94).
type skewAnnouncer struct {
	Faults
	maySkew func(by time.Duration) (end func()) // makes the workloads allow this much more skew until end is called
}

// Do announces a clock fault before it runs the command, because even a command that fails may have taken effect. A fault without
// --for counts until the drill ends.
func (s skewAnnouncer) Do(ctx context.Context, line string) error {
	if c, err := ParseCommand(line); err == nil && c.Kind() == Clock {
		end := s.maySkew(c.Amount.Abs())
		if c.For > 0 {
			defer time.AfterFunc(c.For+skewLinger, end) // the timer starts when the command has returned
		}
	}
	return s.Faults.Do(ctx, line)
}
