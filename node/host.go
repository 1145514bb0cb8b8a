package node

import (
	"context"
	"log/slog"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// host is the node as other packages see it: it implements service.Host, client.Carrier, owner.Sender, owner.Observer and the
// failure detector's carrier. It is the only type that holds a *Node, and exists so that Node need not export these methods.
type host struct{ n *Node }

func (h host) ID() message.NodeID            { return h.n.cfg.ID }
func (h host) Dir() string                   { return h.n.cfg.Dir }
func (h host) Log() *slog.Logger             { return h.n.cfg.Log }
func (h host) Context() context.Context      { return h.n.ctx }
func (h host) Directory() *message.Directory { return h.n.directory.Load() }
func (h host) Heap() *client.Heap            { return h.n.heap }
func (h host) Go(f func()) bool              { return h.n.spawn(f) }

func (h host) Replica(id message.CompanyID) *owner.Replica {
	if h.n.owners == nil {
		return nil
	}
	return h.n.owners.Replica(id)
}

func (h host) Replicas() []*owner.Replica {
	if h.n.owners == nil {
		return nil
	}
	return h.n.owners.Replicas()
}

func (h host) Redirect(m *message.Message, reply service.Reply) { h.n.redirect(m, reply) }

func (h host) Route(m *message.Message, reply service.Reply) *owner.Replica {
	return h.n.servingReplica(m, reply)
}

func (h host) Admit(m *message.Message, reply service.Reply) *owner.Replica {
	return h.n.admit(m, reply)
}

func (h host) Submit(m *message.Message, reply service.Reply) { h.n.route(m, reply) }

func (h host) RejectLate(m *message.Message, since stall.Moment) *message.Message {
	return h.n.rejectLate(m, since)
}

func (h host) Slow(
	m *message.Message,
	reply service.Reply,
	timeout time.Duration,
	f func(context.Context) (*message.Message, error),
) {
	h.n.runSlow(m, reply, timeout, f)
}

// SendRaft drops batches for a replica whose disk was lost. Raft keeps sending it every entry until its replacement has caught up,
// and the replacement needs that bandwidth.
func (h host) SendRaft(to message.NodeID, incarnation uint64, parts ...[]byte) error {
	if n := h.Directory().Node(to); n != nil && incarnation < n.Incarnation {
		return nil
	}
	return h.n.transport.SendRaft(to, incarnation, parts...)
}

func (h host) SendChunk(ctx context.Context, to message.NodeID, incarnation uint64, payload []byte) error {
	return h.n.transport.SendChunk(ctx, to, incarnation, payload)
}
