package client

import (
	"sync"

	"dmalloc/internal/client/kv"
	"dmalloc/message"
)

// renewalLink is a second set of connections to the cluster, for the renewals of locks. A connection keeps its order, so on a slow link a
// renewal could wait for a large request or reply until its lock has expired. A connection of its own gets a share of the link at once.
//
// A client that never meets a slow link never opens it.
type renewalLink struct {
	mu     sync.Mutex // guards what follows
	conn   *Conn      // nil until it is needed
	closed bool
}

// renewalStore returns the store that sends through the renewal link, or nil if no request of c has to wait for a slow link.
func (c *Conn) renewalStore() *kv.Store {
	dialed := c.seeker != nil
	if !dialed || !c.RPC.OnSlowLink() {
		return nil
	}

	d := c.RPC.Directory()
	link := c.renewals.open(d, c.RPC.Config.Home, c.options)
	if link == nil {
		return nil
	}
	link.RPC.SetDirectory(d)
	return link.Store
}

// open returns the link's client, or nil if there cannot be one. It sends nothing.
func (t *renewalLink) open(d *message.Directory, home message.NodeID, o Options) *Conn {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.conn == nil && !t.closed {
		t.conn, _ = Connect(d, home, nil, nil, o) // without it, a renewal still has the ordinary connections
	}
	return t.conn
}

func (t *renewalLink) close() {
	t.mu.Lock()
	c := t.conn
	t.conn = nil
	t.closed = true
	t.mu.Unlock()

	if c != nil {
		_ = c.Close()
	}
}
