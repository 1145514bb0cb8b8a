package node

import (
	"context"
	"log/slog"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/cluster/member"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// host is the node as other packages see it: it implements service.Host, rpc.Carrier, owner.Sender, owner.Observer and the
// failure detector's carrier. It is the only type that holds a *Node, and exists so that Node need not export these methods.
type host struct{ n *Node }

func (h host) ID() message.NodeID            { return h.n.cfg.ID }
func (h host) Dir() string                   { return h.n.cfg.Dir }
func (h host) Log() *slog.Logger             { return h.n.cfg.Log }
func (h host) Context() context.Context      { return h.n.ctx }
func (h host) Directory() *message.Directory { return h.n.directory.Load() }
func (h host) Heap() *client.Heap            { return h.n.heap }
func (h host) Go(f func()) bool              { return h.n.spawn(f) }

// Replica and Replicas return nothing while n.owners is nil, because the services are built before the Raft log is opened.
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

// The next methods have other names in service.Host than in the node. Route only finds the replica that may serve m, Admit also
// checks that m may be logged, and Submit serves m.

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

// SendRaft sends a batch of Raft messages. It drops a batch for an earlier incarnation of the node, whose disk was lost. Raft
// keeps sending every entry to such a replica until its replacement has caught up, and the replacement needs that bandwidth.
func (h host) SendRaft(to message.NodeID, incarnation uint64, parts ...[]byte) error {
	if n := h.Directory().Node(to); n != nil && incarnation < n.Incarnation {
		return nil
	}
	return h.n.transport.SendRaft(to, incarnation, parts...)
}

func (h host) SendChunk(ctx context.Context, to message.NodeID, incarnation uint64, payload []byte) error {
	return h.n.transport.SendChunk(ctx, to, incarnation, payload)
}

// The packages leadership, placement, upgrade, recovery and keeper each declare a Host with some of the following methods, and
// document them there.

func (h host) PeerState(id message.NodeID) member.State { return h.n.members.State(id) }
func (h host) NotAlive(id message.NodeID) bool          { return h.n.notAlive(id) }
func (h host) Suspect(id message.NodeID) bool           { return h.PeerState(id) == member.Suspect }
func (h host) Dead(id message.NodeID) bool              { return h.n.dead(id) }
func (h host) DeadOrUnknown(id message.NodeID) bool     { return h.n.deadOrUnknown(id) }
func (h host) LostNodes() map[message.NodeID]bool       { return h.n.lostNodes() }
func (h host) Exited(id message.NodeID) bool            { return h.n.transport.Down(id) } // as reported by the launcher
func (h host) SlowDisk(id message.NodeID) bool          { return h.n.latency.SlowDisk(id) }

func (h host) Stopping() bool                         { return h.n.stopping.Load() }
func (h host) StartRecorded() bool                    { return h.n.startRecorded() }
func (h host) RecordsStart(d *message.Directory) bool { return h.n.recordsStart(d) }
func (h host) ChangeInProgress() bool                 { return h.n.changeInProgress() }

func (h host) RefreshDirectory(ctx context.Context) { h.n.refreshDirectoryContext(ctx) }

func (h host) FreshDirectory(ctx context.Context) (*message.Directory, error) {
	return h.n.freshDirectory(ctx)
}

func (h host) AskOnce(ctx context.Context, to message.NodeID, m *message.Message) (*message.Message, error) {
	return h.n.askOnce(ctx, to, m)
}
