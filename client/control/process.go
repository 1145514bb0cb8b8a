package control

import (
	"context"
	"time"

	"dmalloc/message"
)

// States asks the launcher what became of the processes.
func (c *Client) States(ctx context.Context) ([]Node, error) {
	ctx, cancel := context.WithTimeout(ctx, 400*time.Millisecond)
	defer cancel()
	var nodes []Node
	err := c.query(ctx, message.New(message.STATUS), &nodes)
	return nodes, err
}

// processRequest has the launcher do something to a process. With more it concerns its disk or its machine, too.
func (c *Client) processRequest(ctx context.Context, op message.Op, id message.NodeID, more bool) error {
	m := message.New(op)
	m.Value = uint64(id)
	if more {
		m.Size = 1
	}
	return c.send(ctx, m)
}

// Kill ends a node's process with SIGKILL, and returns when it is gone.
func (c *Client) Kill(ctx context.Context, id message.NodeID) error {
	return c.processRequest(ctx, message.DIE, id, false)
}

// KillMachine is Kill that takes the node's mapd along, and so the pages that programs have there.
func (c *Client) KillMachine(ctx context.Context, id message.NodeID) error {
	return c.processRequest(ctx, message.DIE, id, true)
}

// PauseMachine is Pause that cuts the node's mapd off, too, until Resume.
func (c *Client) PauseMachine(ctx context.Context, id message.NodeID) error {
	return c.processRequest(ctx, message.PAUSE, id, true)
}

// Revive starts a node again, on an empty disk if wipe, and returns when it has caught up.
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
