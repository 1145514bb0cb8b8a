package node

import (
	"fmt"
	"time"

	"dmalloc/internal/server/cluster/member"
	"dmalloc/message"
)

// This file connects the node to the failure detector (package member, n.members), in which each node is Alive, Suspect, Dead,
// or Unknown if it has not been heard from since this node started.

// Send sends a packet of the failure detector.
func (h host) Send(to message.NodeID, packet []byte) error { return h.tell(message.GOSSIP, to, packet) }

// sendReport sends a report of latencies to another node. It is sent as the data of a TEST (a ping).
func (h host) sendReport(to message.NodeID, packet []byte) error {
	return h.tell(message.TEST, to, packet)
}

// tell sends a one-way message with a packet as its data.
func (h host) tell(op message.Op, to message.NodeID, packet []byte) error {
	m := message.New(op)
	m.Target = to
	m.Final = to
	m.Data = packet
	return h.n.transport.Tell(to, m)
}

const (
	startupGraceMinNodes = 32
	startupGracePerNode  = 150 * time.Millisecond
)

// startupGrace returns how long after its start a node tolerates slow replies from others. All nodes of a large cluster may be
// starting at once on a few processors.
func (n *Node) startupGrace() time.Duration {
	if nodes := n.cfg.Settings.Nodes; nodes >= startupGraceMinNodes {
		return time.Duration(nodes) * startupGracePerNode
	}
	return 0
}

// openMembers starts the failure detector.
func (n *Node) openMembers(d *message.Directory) (err error) {
	nodes := make([]message.NodeID, len(d.Nodes))
	for i := range nodes {
		nodes[i] = d.Nodes[i].ID
	}

	n.members, err = member.New(member.Config{
		Self:         n.cfg.ID,
		Cluster:      n.cfg.Settings.Cluster,
		Carrier:      host{n},
		Nodes:        nodes,
		Log:          n.cfg.Log,
		Changed:      func(member.Status) { n.statusWatch.Notify() },
		Started:      n.announced,
		StartupGrace: n.startupGrace(),
		Far:          n.latency.Far,
		Load:         func() uint16 { return uint16(n.jobs.Running()) }, // gossiped to the others; see loads
	})
	if err != nil {
		return fmt.Errorf("start the failure detector: %w", err)
	}
	return nil
}

// answerGossip handles GOSSIP, which carries a packet of the failure detector.
func answerGossip(n *Node, m *message.Message, reply func(*message.Message)) {
	reply(m.Answer(message.Done, ""))
	n.members.Receive(m.Source, m.Data)
}

// suspectOrDead reports whether a node seems dead or paused. It may be used only to choose which node to ask first.
func (n *Node) suspectOrDead(id message.NodeID) bool {
	s := n.members.State(id)
	return s == member.Suspect || s == member.Dead
}

// detectorView returns the failure detector's state for each other node, for STATUS.
func (n *Node) detectorView() []message.PeerState {
	now := time.Now()
	var all []message.PeerState
	for _, s := range n.members.View() {
		if s.Node != n.cfg.ID {
			all = append(all, message.PeerState{
				Node:        s.Node,
				State:       s.State.String(),
				ForMS:       now.Sub(s.Since).Milliseconds(),
				Unheard:     n.members.Unheard(s.Node), // it has missed several direct probes in a row
				RoundTripUS: n.latency.RoundTrip(s.Node).Microseconds(),
			})
		}
	}
	return all
}

// loads returns the number of running jobs that each node has last gossiped.
func (n *Node) loads() map[message.NodeID]int {
	loads := map[message.NodeID]int{}
	for _, b := range n.members.View() {
		loads[b.Node] = int(b.Load)
	}
	return loads
}

// lostNodes returns the nodes that have been dead long enough to be replaced. For that whole time, the failure detector must have
// considered them dead or unknown, and the transport must have received nothing from them.
func (n *Node) lostNodes() map[message.NodeID]bool {
	// The delay comes from this process's settings, not from the directory, because it may change between starts.
	ms, enabled := n.cfg.Settings.ReplacementDelay()
	if !enabled || n.faults.held.Load() != nil { // under `raft hold`, the user leaves nodes down on purpose
		return nil
	}

	replaceAfter := time.Duration(ms) * time.Millisecond
	lost := map[message.NodeID]bool{}
	for _, s := range n.members.View() {
		down := s.Node != n.cfg.ID && (s.State == member.Dead || s.State == member.Unknown)
		if down && time.Since(s.Since) >= replaceAfter && time.Since(n.transport.Heard(s.Node)) >= replaceAfter {
			lost[s.Node] = true
		}
	}
	return lost
}

// notAlive reports whether the failure detector has another node in any state other than alive.
func (n *Node) notAlive(id message.NodeID) bool {
	return id != n.cfg.ID && n.members.State(id) != member.Alive
}

// deadOrUnknown reports whether a node is believed dead, or has not been heard from since this node started.
func (n *Node) deadOrUnknown(id message.NodeID) bool {
	s := n.members.State(id)
	return id != n.cfg.ID && (s == member.Dead || s == member.Unknown)
}

// dead reports whether the failure detector considers a node dead.
func (n *Node) dead(id message.NodeID) bool { return n.members.State(id) == member.Dead }

// notDead reports whether a node is this one or is not considered dead. It needs no grace period, because the failure detector has
// already waited before it declares a node dead.
func (n *Node) notDead(id message.NodeID) bool { return id == n.cfg.ID || !n.dead(id) }
