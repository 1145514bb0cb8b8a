package control

import (
	"context"

	"dmalloc/internal/client/rpc"
	"dmalloc/message"
)

// States returns the state of each node's process, as the launcher sees it.
func (c *Client) States(ctx context.Context) ([]Node, error) {
	limit := rpc.StatusWait
	if r := c.relay.Load(); r != nil {
		limit += r.nodes.Slack()
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var nodes []Node
	err := c.query(ctx, message.New(message.STATUS), &nodes)
	return nodes, err
}

// processRequest has the launcher apply op to a node's process. variant is 0, or one of the Sizes that op defines.
func (c *Client) processRequest(ctx context.Context, op message.Op, id message.NodeID, variant uint64) error {
	m := message.New(op)
	m.Value = uint64(id)
	m.Size = variant
	return c.send(ctx, m)
}

// Kill sends SIGKILL to a node's process, and returns when the process has exited.
func (c *Client) Kill(ctx context.Context, id message.NodeID) error {
	return c.processRequest(ctx, message.DIE, id, 0)
}

// KillMachine is like Kill, but also kills the node's mapd, and with it the pages that programs have mapped there.
func (c *Client) KillMachine(ctx context.Context, id message.NodeID) error {
	return c.processRequest(ctx, message.DIE, id, message.DieMachine)
}

// PauseMachine is like Pause, but also cuts off the node's mapd until Resume.
func (c *Client) PauseMachine(ctx context.Context, id message.NodeID) error {
	return c.processRequest(ctx, message.PAUSE, id, message.PauseMachine)
}

// Revive restarts a node, with an empty data directory if wipe is set, and returns when it has caught up. The last argument
// is ignored.
func (c *Client) Revive(ctx context.Context, id message.NodeID, wipe bool, _ func(string)) error {
	if wipe {
		return c.processRequest(ctx, message.REVIVE, id, message.ReviveWipe)
	}
	return c.processRequest(ctx, message.REVIVE, id, 0)
}

// Pause stops a node's process with SIGSTOP.
func (c *Client) Pause(ctx context.Context, id message.NodeID) error {
	return c.processRequest(ctx, message.PAUSE, id, 0)
}

// Resume continues a paused process with SIGCONT.
func (c *Client) Resume(ctx context.Context, id message.NodeID) error {
	return c.processRequest(ctx, message.RESUME, id, 0)
}
