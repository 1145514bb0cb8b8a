package node

import (
	"context"

	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/server/leases/holder"
	"dmalloc/internal/server/leases/lessor"
	"dmalloc/message"
)

// openLeasing builds the services for leases and preallocated blocks.
func (n *Node) openLeasing() {
	s := &n.cfg.Settings
	n.lessor = lessor.New(host{n}, lessor.Config{Started: n.started, Stall: n.stalls, Send: host{n}.send})
	n.holder = holder.New(host{n}, holder.Config{
		Session:   n.session(),
		Budget:    s.Cache,
		WriteBack: s.WriteBack,
		Stall:     n.stalls,
		Uptime:    n.cfg.Uptime,
		Validate:  n.precheck,
	})
	n.holder.LoadLosses() // takes over the record of the writes that the node's last process left unflushed
	n.runs = holder.NewAllocator(host{n}, holder.AllocatorConfig{
		Session:  n.session(),
		Blocks:   s.Runs,
		Started:  n.started,
		Admitted: n.startRecorded,
	})
}

// session identifies this process of the node. It grows with every start.
func (n *Node) session() uint64 { return sessionOf(n.cfg.Incarnation, n.identity.Boot) }

// sessionOf returns the session of one start of a node: its incarnation in the high half, and its boot number in the low half.
func sessionOf(incarnation, boot uint64) uint64 { return incarnation<<32 | boot&(1<<32-1) }

// answerMapd handles MAPD by relaying the report of this node's mapd, the paging daemon for programs. If m.Value is MapdStart,
// it starts a mapd that is not running. m.Address is a page that the report should describe too, or 0.
func answerMapd(n *Node, m *message.Message, reply func(*message.Message)) {
	n.query(m, reply, queryTimeout, func(ctx context.Context) (any, error) {
		socket := ctlsock.Path(n.cfg.Settings.Cluster, n.cfg.ID)
		return ctlsock.Report(ctx, socket, m.Value == message.MapdStart, m.Address)
	})
}
