package node

import (
	"math"
	"math/rand/v2"
	"time"

	"dmalloc/internal/core/fault"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// SetFaults makes this node behave as the faults are now: those of its links, its disk and its clock that the view
// does not have are over. Links are those to neighbours; of a client, only replies can be lost.
func (n *Node) SetFaults(v fault.View) {
	ids := n.cfg.Settings.Nodes
	if d := n.directory.Load(); d != nil {
		ids = max(ids, len(d.Nodes))
	}
	for id := range v.Links { // of a node that comes, the directory may not tell yet
		ids = max(ids, int(id)+1)
	}
	for i := range ids {
		if id := message.NodeID(i); id != n.cfg.ID {
			l := v.Links[id]
			n.transport.SetFault(id, transport.LinkFault{Cut: l.Cut, Delay: l.Delay, Drop: l.Drop})
		}
	}
	n.disk.Set(v.DiskFull, v.DiskSlow)
	n.replyLoss.Store(math.Float64bits(v.DropReplies))
	n.clockSkew.Store(int64(v.Clock))
	if n.keeper != nil {
		n.keeper.Lie(v.Lie)
	}
}

// now is the node's clock, which a fault can put wrong. What other nodes may come to see goes by it: how far a leader
// moves its companies' clocks, when an election was, how old an unfinished transaction is. Waiting does not: like
// Raft's ticks it counts the time that passes, and that has no hands to move.
func (n *Node) now() time.Time { return time.Now().Add(time.Duration(n.clockSkew.Load())) }

// dropsReply draws whether the fault `drop replies` takes the reply to a change.
func (n *Node) dropsReply() bool {
	probability := n.replyLoss.Load()
	return probability != 0 && rand.Float64() < math.Float64frombits(probability)
}

// withReplyLoss returns reply, or a function that drops the final reply if the fault hits this request. The request is done all the same.
func (n *Node) withReplyLoss(m *message.Message, reply func(*message.Message)) func(*message.Message) {
	if !n.dropsReply() || m.Source != message.NoNode || !m.Op.Logged() && m.Op != message.REGPUT && m.Op != message.REGSTORE {
		return reply
	}
	return func(a *message.Message) {
		if a.Op == message.ALIVE {
			reply(a)
		}
	}
}
