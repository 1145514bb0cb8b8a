package control

import (
	"context"
	"slices"
	"time"

	"dmalloc/message"
)

// FailPower kills a node with a simulated power failure: writes that it has not synced are dropped or torn. If machine is
// set, its mapd is killed too. FailPower returns when the process has exited.
func (c *Client) FailPower(ctx context.Context, id message.NodeID, machine bool) error {
	m := message.New(message.DIE)
	m.Value = uint64(id)
	m.Size = message.DiePower
	if machine {
		m.Size |= message.DieMachine
	}
	return c.send(ctx, m)
}

// FailPowerAll is FailPower for all running nodes at once. They restart after off, or after a second if off is 0. It returns
// when they have caught up.
func (c *Client) FailPowerAll(ctx context.Context, off time.Duration) error {
	m := message.New(message.DIE)
	m.Value = message.AllNodes
	m.Size = message.DiePower
	m.Data = message.JSON(message.ReturnRequest{AfterMS: ceilMillis(off)})
	m.Client = c.id // number the request here, so that all the calls below send the same one
	m.Seq = c.seq.Add(1)

	// The relaying node dies too, so retry until one is back. The launcher deduplicates by request number.
	deadline := time.Now().Add(off + restartTimeout)
	for {
		reply, err := c.Call(ctx, m)
		if err == nil {
			return reply.Err()
		}
		if message.CodeOf(err) != message.Unavailable {
			return err
		}
		if time.Now().After(deadline) && !c.anyNodeOpening(ctx) { // a node that is checking its files gets more time
			return err
		}
		select {
		case <-time.After(relayBackoff):
		case <-ctx.Done():
			return err
		}
	}
}

// anyNodeOpening reports whether a node is still checking its files. It refuses every request meanwhile, for a time that grows with
// its data.
func (c *Client) anyNodeOpening(ctx context.Context) bool {
	r := c.relay.Load()
	if r == nil {
		return false
	}
	return slices.ContainsFunc(r.nodes.Directory().Present(), func(n message.Node) bool {
		reply, err := r.nodes.Call(ctx, n.ID, message.New(message.TEST), probeInterval)
		return err == nil && reply.Status == message.Unavailable
	})
}

// restartTimeout is how long FailPowerAll waits for the first node to accept connections again.
const restartTimeout = time.Minute
