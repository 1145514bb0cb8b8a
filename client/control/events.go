package control

import (
	"context"
	"time"

	"dmalloc/message"
)

// skewTolerance is how far the launcher's clock may be off before times are corrected: an answer may be that late.
const skewTolerance = 500 * time.Millisecond

// Chronicle says what has happened after the happening with the number after, the oldest first; 0 asks for all that the launcher
// remembers, which are the last 256 things. If there is nothing new, it waits for that, up to wait. Times are by the clock of this
// machine.
func (c *Client) Chronicle(ctx context.Context, after uint64, wait time.Duration) ([]message.Happening, error) {
	m := message.New(message.CHRONICLE)
	m.Data = message.JSON(message.ChronicleRequest{After: after, WaitMS: ceilMillis(wait)})
	var all message.Chronicle
	if err := c.query(ctx, m, &all); err != nil {
		return nil, err
	}
	return correctSkew(all, time.Now().UnixMilli()), nil
}

// correctSkew gives happenings the times of this machine, if the launcher's clock is another one.
func correctSkew(all message.Chronicle, nowMS int64) []message.Happening {
	if ahead := all.NowMS - nowMS; max(ahead, -ahead) > skewTolerance.Milliseconds() {
		for i := range all.Happenings {
			all.Happenings[i].AtMS -= ahead
		}
	}
	return all.Happenings
}

// Announce puts a line into what Chronicle tells, of at most 200 bytes: a drill says there what it does.
func (c *Client) Announce(ctx context.Context, text string) error {
	m := message.New(message.ANNOUNCE)
	m.Data = []byte(text)
	return c.send(ctx, m)
}
