package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// AddNode has the launcher start another node, and returns when the node has joined. If host is empty, the launcher chooses
// a host with free capacity. The error is Unsupported if the cluster has no launcher. The last argument is ignored.
// As in a hostfile, a zone may follow the host: "alpha zone=east".
func (c *Client) AddNode(ctx context.Context, host string, _ func(string)) (n Node, err error) {
	m := message.New(message.NODEADD)
	m.Data = message.JSON(message.AddRequest{Host: host})
	err = c.query(ctx, m, &n)
	return n, err
}

const drainPollInterval = 100 * time.Millisecond

// RemoveNode drains a node, which moves its replicas to other nodes, and returns when the node has left the cluster.
// progress, if not nil, receives lines for the user. If ctx ends first, the drain continues, and the error says so. It
// works without a launcher, and for a node that is down.
func (c *Client) RemoveNode(ctx context.Context, id message.NodeID, progress func(string)) (message.Removal, error) {
	var r message.Removal
	for {
		m := message.New(message.NODEREMOVE)
		m.Value = uint64(id)
		if r.Text != "" {
			m.Size = message.RemovePoll
		}
		var now message.Removal
		err := c.query(ctx, m, &now)
		if ctx.Err() != nil && r.Node == id && r.Text != "" {
			return r, StillLeaving(ctx, r)
		}
		if err != nil && r.Text != "" && c.hasLeft(id) { // the caller runs in that node, which is now stopping
			now, err = ring.Left(id), nil
		}
		now.Of, now.Note = max(now.Of, r.Of), cmp.Or(now.Note, r.Note) // only a launcher remembers how the removal began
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

// hasLeft reports whether the cached directory says that a node has been removed.
func (c *Client) hasLeft(id message.NodeID) bool {
	r := c.relay.Load()
	if r == nil {
		return false
	}
	n := r.nodes.Directory().Node(id)
	return n != nil && n.Gone
}

// StillLeaving returns the error for a node that is still being drained when ctx ends.
func StillLeaving(ctx context.Context, r message.Removal) error {
	code := message.Timeout
	if errors.Is(ctx.Err(), context.Canceled) {
		code = message.Canceled
	}
	return &message.Error{Code: code, Err: ctx.Err(), Text: fmt.Sprintf("%s; the removal continues in the background; run `node remove %s` to wait for it again", r.Text, r.Node)}
}
