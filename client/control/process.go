package control

import (
	"context"
	"time"

	"dmalloc/message"
)

// States returns the state of each node's process, as the launcher sees it.
func (c *Client) States(ctx context.Context) ([]Node, error) {
	ctx, cancel := context.WithTimeout(ctx, 400*time.Millisecond)
	defer cancel()
	var nodes []Node
	err := c.query(ctx, message.New(message.STATUS), &nodes)
	return nodes, err
}

// processRequest has the launcher apply op to a node's process. more extends it to the node's disk (REVIVE) or machine (DIE
// and PAUSE).
func (c *Client) processRequest(ctx context.Context, op message.Op, id message.NodeID, more bool) error {
	m := message.New(op)
	m.Value = uint64(id)
	if more {
		m.Size = 1
	}
	return c.send(ctx, m)
}

// Kill sends SIGKILL to a node's process, and returns when the process has exited.
func (c *Client) Kill(ctx context.Context, id message.NodeID) error {
	return c.processRequest(ctx, message.DIE, id, false)
}

// KillMachine is like Kill, but also kills the node's mapd, and with it the pages that programs have mapped there.
func (c *Client) KillMachine(ctx context.Context, id message.NodeID) error {
	return c.processRequest(ctx, message.DIE, id, true)
}

// PauseMachine is like Pause, but also cuts off the node's mapd until Resume.
func (c *Client) PauseMachine(ctx context.Context, id message.NodeID) error {
	return c.processRequest(ctx, message.PAUSE, id, true)
}

// Revive restarts a node, with an empty data directory if wipe is set, and returns when it has caught up. The last argument
// is ignored.
func (c *Client) Revive(ctx context.Context, id message.NodeID, wipe bool, _ func(string)) error {
	return c.processRequest(ctx, message.REVIVE, id, wipe)
}

// Pause stops a node's process with SIGSTOP.
func (c *Client) Pause(ctx context.Context, id message.NodeID) error {
	return c.processRequest(ctx, message.PAUSE, id, false)
}

// Resume continues a paused process with SIGCONT.
func (c *Client) Resume(ctx context.Context, id message.NodeID) error {
	return c.processRequest(ctx, message.RESUME, id, false)
}
