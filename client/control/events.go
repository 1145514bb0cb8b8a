package control

import (
	"context"
	"time"

	"dmalloc/message"
)

// skewTolerance is the largest clock difference that correctSkew ignores, because the latency of the reply could explain it.
const skewTolerance = 500 * time.Millisecond

// Chronicle returns the launcher's events whose numbers are greater than after, oldest first. With after 0 it returns all
// that the launcher retains, which are the last 256. If there are none, it waits up to wait for one (long polling). Times
// are converted to this machine's clock.
func (c *Client) Chronicle(ctx context.Context, after uint64, wait time.Duration) ([]message.LauncherEvent, error) {
	m := message.New(message.CHRONICLE)
	m.Data = message.JSON(message.ChronicleRequest{After: after, WaitMS: ceilMillis(wait)})
	var all message.Chronicle
	if err := c.query(ctx, m, &all); err != nil {
		return nil, err
	}
	return correctSkew(all, time.Now().UnixMilli()), nil
}

// correctSkew converts the times of events from the launcher's clock to the local one, which reads nowMS.
func correctSkew(all message.Chronicle, nowMS int64) []message.LauncherEvent {
	if ahead := all.NowMS - nowMS; max(ahead, -ahead) > skewTolerance.Milliseconds() {
		for i := range all.Happenings {
			all.Happenings[i].AtMS -= ahead
		}
	}
	return all.Happenings
}

// Announce adds a line of at most 200 bytes to the events that Chronicle returns. Drills use it to report their steps.
func (c *Client) Announce(ctx context.Context, text string) error {
	m := message.New(message.ANNOUNCE)
	m.Data = []byte(text)
	return c.send(ctx, m)
}
