package node

import (
	"context"
	"time"

	"dmalloc/internal/transport"
	"dmalloc/message"
)

// The methods in this file make host a rpc.Carrier. The node's own client reaches this node without a socket, and the
// others through the transport.

// Ask sends a request to a node, and passes the reply to s, together with the caller's tag. It returns an ID for Forget, which
// is 0 for a request to this node.
func (h host) Ask(to message.NodeID, m *message.Message, s transport.Sink, tag uint64) (id uint64) {
	if refusal := h.n.upgrade.Premature(m); refusal != nil {
		s.Done(tag, refusal, nil)
		return 0
	}
	if to != h.n.cfg.ID {
		return h.n.transport.Ask(to, m, h.n.recorder.Ask(to, m, s), tag) // the recorder wraps s, for `trace`
	}

	own := *m
	own.Source = to
	own.Target = to
	own.Data = append([]byte(nil), m.Data...) // the caller may reuse its buffer before the entry is proposed
	h.n.Handle(&own, func(a *message.Message) {
		if a.Op == message.ALIVE { // confirms only that the request has arrived; the final reply follows
			s.Alive(tag)
			return
		}
		s.Done(tag, a, nil)
	})
	return 0
}

// Forget cancels a request to another node. A request to this node cannot be canceled, but it completes promptly.
func (h host) Forget(id uint64) { h.n.transport.Forget(id) }

// send is like Ask, but passes the reply to a callback.
func (h host) send(to message.NodeID, m *message.Message, done func(*message.Message, error)) (cancel func()) {
	id := h.Ask(to, m, transport.Funcs(nil, done), 0) // no callback for ALIVE, and no tag
	return func() { h.Forget(id) }
}

// Heard returns the time of a node's last reply. Other traffic does not count, because a node behind a one-way partition keeps
// sending but never answers.
func (h host) Heard(to message.NodeID) time.Time {
	if to == h.n.cfg.ID {
		return time.Now()
	}
	return h.n.transport.LastReply(to)
}

// SetDirectory adopts a directory that the node's client or a service has fetched, unless the cached one is newer.
func (h host) SetDirectory(d *message.Directory) { h.n.adoptDirectory(d) }

// Slack returns how much longer a write may take than in a fast cluster.
func (h host) Slack() time.Duration { return h.n.latency.Slack() }

// askOnce sends a request to a node, which may be this one, and waits for the reply. It never resends.
func (n *Node) askOnce(ctx context.Context, to message.NodeID, m *message.Message) (*message.Message, error) {
	type outcome struct {
		m   *message.Message
		err error
	}
	m.Target = to // the next hop
	m.Final = to  // the final destination
	done := make(chan outcome, 1)
	cancel := host{n}.send(to, m, func(m *message.Message, err error) { done <- outcome{m, err} })
	defer cancel()
	select {
	case o := <-done:
		return o.m, o.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
