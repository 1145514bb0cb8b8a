package node

import (
	"math"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/faults"
	"dmalloc/internal/server/faults/faultfs"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// injectedFaults holds the faults that the node applies itself. Those of the links are in the transport.
type injectedFaults struct {
	disk      faultfs.Switch                    // under the log and the registers
	clockSkew atomic.Int64                      // in nanoseconds
	held      atomic.Pointer[message.CompanyID] // the company under the fault `raft hold`, or nil
	replyLoss atomic.Uint64                     // the probability of `drop replies`, as the bits of a float64
}

// SetFaults replaces the injected faults of this node's links, disk, clock and replicas. Faults that v does not contain are cleared. Link
// faults apply only between nodes; the only fault that affects a client's connection is the loss of replies.
func (n *Node) SetFaults(v faults.View) {
	// Visit every node ID that may exist, so that the faults of links that v no longer lists are cleared.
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

	if _, slow := n.faults.disk.State(); slow > v.DiskSlow {
		n.latency.ResetSyncs() // the disk gets faster, so the measurements of its slow syncs no longer apply
	}
	n.faults.disk.Set(v.DiskFull, v.DiskSlow)

	n.faults.replyLoss.Store(math.Float64bits(v.DropReplies))
	n.faults.clockSkew.Store(int64(v.Clock))
	n.faults.held.Store(v.Hold)
	if n.open.Load() { // until then, openLog passes n.faults.held to the replicas
		n.owners.Hold(v.Hold)
	}
	if n.registers.IsOpen() {
		n.registers.Replica().Lie(v.Lie) // the fault under which a replica of the registers gives false answers
	}
}

// now returns the node's clock, including any injected skew. It is used for times that other nodes can observe: how far a leader
// advances its companies' clocks, the time of an election, and the age of an unfinished transaction. Timeouts do not use it. Like
// Raft's ticks, they measure elapsed time, which setting a clock does not affect.
func (n *Node) now() time.Time { return time.Now().Add(time.Duration(n.faults.clockSkew.Load())) }

// dropsReply decides at random whether the injected fault `drop replies` discards the reply to a write.
func (n *Node) dropsReply() bool {
	bits := n.faults.replyLoss.Load()
	return bits != 0 && rand.Float64() < math.Float64frombits(bits)
}

// withReplyLoss returns reply, or a function that drops the final reply if the fault hits this request. The request is executed
// either way.
func (n *Node) withReplyLoss(m *message.Message, reply func(*message.Message)) func(*message.Message) {
	if !n.dropsReply() {
		return reply
	}
	fromClient := m.Source == message.NoNode
	writes := m.Op.Logged() || m.Op == message.REGPUT || m.Op == message.REGSTORE // the writes of registers bypass Raft
	if !fromClient || !writes {
		return reply
	}

	return func(a *message.Message) {
		if a.Op == message.ALIVE { // confirms only that the request has arrived
			reply(a)
		} else {
			n.recorder.Dropped(n.cfg.ID, message.NoNode, a) // so that `trace` shows the loss
			reply(nil)                                      // frees what the request holds in the transport
		}
	}
}

// syncDelay returns the delay of the injected fault `disk slow`.
func (n *Node) syncDelay() time.Duration {
	_, slow := n.faults.disk.State()
	return slow
}
