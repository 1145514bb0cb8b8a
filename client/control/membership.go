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
	// Send NODEREMOVE repeatedly. The first one starts the removal, and each reply reports its progress.
	var last message.Removal // the previous report
	for {
		started := last.Text != "" // every report has a text
		m := message.New(message.NODEREMOVE)
		m.Value = uint64(id)
		if started {
			m.Size = message.RemovePoll // it is then no error if the node has left meanwhile
		}

		var report message.Removal
		err := c.query(ctx, m, &report)
		if ctx.Err() != nil && started && last.Node == id {
			return last, StillLeaving(ctx, last)
		}
		if err != nil && started && c.hasLeft(id) { // the caller runs in that node, which is now stopping
			report, err = ring.Left(id), nil // the report of a finished removal
		}

		// Only a launcher remembers how the removal began, so keep the initial total (Of) and the note from earlier reports.
		report.Of = max(report.Of, last.Of)
		report.Note = cmp.Or(report.Note, last.Note)
		if err != nil || report.Done {
			return report, err
		}

		last = report
		if progress != nil {
			progress(last.Text)
		}
		select {
		case <-time.After(drainPollInterval):
		case <-ctx.Done():
			return last, StillLeaving(ctx, last)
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
	text := fmt.Sprintf("%s; the removal continues in the background; run `node remove %s` to wait for it again", r.Text, r.Node)
	return &message.Error{Code: code, Err: ctx.Err(), Text: text}
}
