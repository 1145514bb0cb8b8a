package node

import (
	"time"

	"dmalloc/internal/transport"
	"dmalloc/message"
)

// carrier is how the node's own client sends: to itself without a socket, to others by the transport.
type carrier struct{ n *Node }

func (c carrier) Ask(to message.NodeID, m *message.Message, s transport.Sink, tag uint64) (id uint64) {
	if to != c.n.cfg.ID {
		return c.n.transport.Ask(to, m, s, tag)
	}
	own := *m
	own.Source, own.Target = to, to
	own.Data = append([]byte(nil), m.Data...) // the caller may take its bytes back before they are proposed
	c.n.Handle(&own, func(a *message.Message) {
		if a.Op == message.ALIVE {
			s.Alive(tag)
			return
		}
		s.Done(tag, a, nil)
	})
	return 0
}

// Forget drops a request to another node. A request to this node cannot be dropped: it is done at once, or soon.
func (c carrier) Forget(id uint64) { c.n.transport.Forget(id) }

// start is Ask with a function for the answer.
func (c carrier) start(to message.NodeID, m *message.Message, done func(*message.Message, error)) (cancel func()) {
	id := c.Ask(to, m, transport.Funcs(nil, done), 0)
	return func() { c.Forget(id) }
}

// Heard counts only replies. A node behind a one-way cut keeps sending, but will never answer.
func (c carrier) Heard(to message.NodeID) time.Time {
	if to == c.n.cfg.ID {
		return time.Now()
	}
	return c.n.transport.Replied(to)
}

// SetDirectory has the node take in a directory that its client has fetched, unless it is older than its own.
func (c carrier) SetDirectory(d *message.Directory) { c.n.learn(d) }
