package node

import (
	"math"
	"math/rand/v2"
	"time"

	"dmalloc/internal/core/faults"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// SetFaults replaces the injected faults of this node's links, disk, clock and replicas. Faults that v does not contain are cleared. Link
// faults apply only between nodes; the only fault that affects a client's connection is the loss of replies.
func (n *Node) SetFaults(v faults.View) {
	ids := n.cfg.Settings.Nodes
	if d := n.directory.Load(); d != nil {
		ids = max(ids, len(d.Nodes))
	}
	for id := range v.Links { // a joining node may not be in the directory yet
		ids = max(ids, int(id)+1)
	}
	for i := range ids {
		if id := message.NodeID(i); id != n.cfg.ID {
			l := v.Links[id]
			n.transport.SetFault(id, transport.LinkFault{Cut: l.Cut, Delay: l.Delay, Drop: l.Drop})
		}
	}

	if _, slow := n.disk.State(); slow > v.DiskSlow {
		n.latency.ResetSyncs()
	}
	n.disk.Set(v.DiskFull, v.DiskSlow)

	n.replyLoss.Store(math.Float64bits(v.DropReplies))
	n.clockSkew.Store(int64(v.Clock))
	n.held.Store(v.Hold)
	if n.open.Load() {
		n.owners.Hold(v.Hold)
	}
	if n.keeper != nil {
		n.keeper.Lie(v.Lie)
	}
}

// now returns the node's clock, including any injected skew. It is used for times that other nodes can observe: how far a leader
// advances its companies' clocks, the time of an election, and the age of an unfinished transaction. Timeouts do not use it. Like
// Raft's ticks, they measure elapsed time, which setting a clock does not affect.
func (n *Node) now() time.Time { return time.Now().Add(time.Duration(n.clockSkew.Load())) }

// dropsReply decides at random whether the injected fault `drop replies` discards the reply to a write.
func (n *Node) dropsReply() bool {
	probability := n.replyLoss.Load()
	return probability != 0 && rand.Float64() < math.Float64frombits(probability)
}

// withReplyLoss returns reply, or a function that drops the final reply if the fault hits this request. The request is executed
// either way.
func (n *Node) withReplyLoss(m *message.Message, reply func(*message.Message)) func(*message.Message) {
	if !n.dropsReply() {
		return reply
	}
	fromClient := m.Source == message.NoNode
	writes := m.Op.Logged() || m.Op == message.REGPUT || m.Op == message.REGSTORE
	if !fromClient || !writes {
		return reply
	}

	return func(a *message.Message) {
		if a.Op == message.ALIVE {
			reply(a)
		} else {
			n.recorder.Dropped(n.cfg.ID, message.NoNode, a)
		}
	}
}
