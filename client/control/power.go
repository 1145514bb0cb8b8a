package control

import (
	"context"
	"time"

	"dmalloc/message"
)

// FailPower ends a node as a power failure would: whatever it had not synced is dropped or torn. With machine its mapd ends,
// too. It returns when the process is gone.
func (c *Client) FailPower(ctx context.Context, id message.NodeID, machine bool) error {
	m := message.New(message.DIE)
	m.Value, m.Size = uint64(id), message.DiePower
	if machine {
		m.Size |= message.DieMachine
	}
	return c.send(ctx, m)
}

// FailPowerAll is FailPower for all running nodes at once. They start again after off, or after a second if that is 0. It
// returns when they have caught up.
func (c *Client) FailPowerAll(ctx context.Context, off time.Duration) error {
	m := message.New(message.DIE)
	m.Value, m.Size, m.Data = message.AllNodes, message.DiePower, message.JSON(message.ReturnRequest{AfterMS: ceilMillis(off)})
	m.Client, m.Seq = c.id, c.seq.Add(1)
	// A node that passes the order on dies with it. So ask again until one is back: the launcher does each number once.
	for giveUp := time.Now().Add(off + restartTimeout); ; {
		a, err := c.Call(ctx, m)
		if err == nil {
			return a.Err()
		}
		if message.CodeOf(err) != message.Unavailable || time.Now().After(giveUp) {
			return err
		}
		select {
		case <-time.After(relayBackoff):
		case <-ctx.Done():
			return err
		}
	}
}

// restartTimeout is how long FailPowerAll waits for the first node to listen again.
const restartTimeout = time.Minute
