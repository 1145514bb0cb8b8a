package control

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dmalloc/message"
)

// AddNode makes the launcher start another node, and returns when the node takes part. An empty host means one that has
// room. Unsupported means that the cluster has no launcher. The last argument is not used.
func (c *Client) AddNode(ctx context.Context, host string, _ func(string)) (n Node, err error) {
	m := message.New(message.NODEADD)
	m.Data = message.JSON(message.AddRequest{Host: host})
	err = withJoinHint(c.query(ctx, m, &n))
	return n, err
}

// withJoinHint says how nodes come where there is no launcher.
func withJoinHint(err error) error {
	if message.CodeOf(err) == message.Unsupported {
		return message.Errorf(message.Unsupported, "%v; `dmalloc node --join HOST:PORT` adds a node without one", err)
	}
	return err
}

const drainPollInterval = 100 * time.Millisecond

// RemoveNode moves what a node owns to other nodes, and returns when the node has left the cluster. progress may be nil; it is
// called with a line for people. If ctx ends first, the node goes on leaving, and the error says so.
func (c *Client) RemoveNode(ctx context.Context, id message.NodeID, progress func(string)) (message.Removal, error) {
	var r message.Removal
	for {
		m := message.New(message.NODEREMOVE)
		m.Value = uint64(id)
		if r.Text != "" {
			m.Size = 1 // go on waiting: it may have left by now, which is no mistake
		}
		var now message.Removal
		err := c.query(ctx, m, &now)
		if ctx.Err() != nil && r.Node == id && r.Text != "" {
			return r, StillLeaving(ctx, r)
		}
		if err != nil || now.Done {
			return now, err
		}
		if r = now; progress != nil {
			progress(r.Text)
		}
		select {
		case <-time.After(drainPollInterval):
		case <-ctx.Done():
			return r, StillLeaving(ctx, r)
		}
	}
}

// StillLeaving is the error for a node that goes on leaving after ctx has ended.
func StillLeaving(ctx context.Context, r message.Removal) error {
	code := message.Timeout
	if errors.Is(ctx.Err(), context.Canceled) {
		code = message.Canceled
	}
	return &message.Error{Code: code, Err: ctx.Err(), Text: fmt.Sprintf("%s; it goes on leaving, and `node remove %s` waits for it again", r.Text, r.Node)}
}
