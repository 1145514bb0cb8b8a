package raw

import (
	"context"
	"sync/atomic"
	"time"

	"dmalloc/internal/transport"
	"dmalloc/message"
)

// Client sends requests to replicas that run Serve in other processes.
type Client struct {
	transport *transport.Transport
	leaders   []message.NodeID // by group
	next      atomic.Uint64    // counts operations, to distribute them round-robin over the groups
}

// Dial connects to the replicas at addresses, which are ordered by replica index, and waits until every group has a leader. With
// several groups, it waits until group g is led by replica g modulo the number of replicas.
func Dial(ctx context.Context, addresses []string, groups int) (*Client, error) {
	t, err := transport.New(transport.Config{Self: message.NoNode})
	if err != nil {
		return nil, err
	}

	peers := map[message.NodeID]transport.Peer{}
	for i, a := range addresses {
		peers[message.NodeID(i)] = transport.Peer{Address: a}
	}
	t.SetPeers(peers)

	c := &Client{transport: t}
	// Find the leader of one group after another. Each attempt asks the next replica.
	for i := 0; ; i++ {
		g := len(c.leaders) // the first group whose leader is not known yet
		a, err := c.call(ctx, message.NodeID(i%len(addresses)), g, message.WHOISLEADER, nil)
		hasLeader := err == nil && a.Value < uint64(len(addresses)) // a.Value is the leader's index in addresses
		expected := uint64(g % len(addresses))
		if hasLeader && (groups == 1 || a.Value == expected) {
			c.leaders = append(c.leaders, message.NodeID(a.Value))
			if len(c.leaders) == groups {
				return c, nil
			}
			continue
		}

		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			_ = t.Close()
			return nil, message.Errorf(message.Unavailable, "raw Dragonboat group %d has no leader, or not the expected one: %v", g, err)
		}
	}
}

// call sends a request for a group to one replica, and returns a refusal as an error.
func (c *Client) call(
	ctx context.Context,
	to message.NodeID,
	group int,
	op message.Op,
	p []byte,
) (*message.Message, error) {
	m := message.New(op)
	m.Company = message.CompanyID(group)
	m.Data = p
	a, err := c.transport.Call(ctx, to, m, nil)
	if err != nil {
		return nil, err
	}
	return a, a.Err()
}

// do sends a request to the leader of the next group.
func (c *Client) do(ctx context.Context, op message.Op, p []byte) error {
	g := int(c.next.Add(1) % uint64(len(c.leaders)))
	_, err := c.call(ctx, c.leaders[g], g, op, p)
	return err
}

// Write proposes p and waits until it is applied.
func (c *Client) Write(ctx context.Context, p []byte) error { return c.do(ctx, message.WRITE, p) }

// Confirm performs a linearizable read.
func (c *Client) Confirm(ctx context.Context) error { return c.do(ctx, message.READ, nil) }

// Close closes the client's connections.
func (c *Client) Close() error { return c.transport.Close() }
