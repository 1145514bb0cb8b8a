package node

import (
	"fmt"

	"dmalloc/internal/transport"
	"dmalloc/message"
)

// sender is who may send an operation to a node. What a node passes on for a client is the client's. Without certificates
// it keeps nobody out who says that it is a node: see transport.Role.
type sender uint8

const (
	nodesOnly      sender = iota // nodes among themselves
	anybody                      // shells, programs, users by whatever way
	launcherOrNode               // who starts the processes, and nodes
	joinerOrNode                 // also who is about to be a node: with certificates one that has a node's
)

func (s sender) String() string {
	return [...]string{"nodes", "anybody", "nodes and the launcher", "nodes, the launcher, and peers with a node's certificate"}[s]
}

// mayBe says whether a role is among the senders.
func (s sender) mayBe(r transport.Role, certificates bool) bool {
	switch s {
	case anybody:
		return true
	case launcherOrNode:
		return r == transport.RoleNode || r == transport.RoleLauncher
	case joinerOrNode:
		return r != transport.RoleClient || !certificates
	}
	return r == transport.RoleNode
}

// sendersOf is who may send a message.
func sendersOf(m *message.Message) sender {
	if m.Op == message.REGCHANGE && m.Value != 0 || byHolder(m) {
		return nodesOnly // as planned, or as the holder of a lease or of a run
	}
	switch {
	case m.Op == message.MAP && m.Value == message.MapExpire:
		return nodesOnly
	case m.Op == message.MAP && m.Value >= message.MapJoin:
		return joinerOrNode // a mapd shows the certificate of its node
	}
	return operations[m.Op].from
}

// byHolder says whether a message is what the holder of a lease or of a run asks of the company's leader, in its own
// name.
func byHolder(m *message.Message) bool {
	switch m.Op {
	case message.RUN, message.CLAIM, message.SETTLE:
		return true
	case message.FREE:
		return m.Value != 0
	}
	return m.Op == message.LEASE && m.Value != 0 || m.Op == message.RELEASE && (m.Token != 0 || m.Value != 0)
}

// forbidden says why a message is not taken from whom it comes, empty if it is.
func (n *Node) forbidden(from transport.Role, m *message.Message) string {
	s := sendersOf(m)
	if s.mayBe(from, n.cfg.Certs != nil) {
		if byHolder(m) && m.Final != m.Source {
			return fmt.Sprintf("node %s sent %s in the name of node %s; only the holder of a lease or run may do that", m.Source, m.Op, m.Final)
		}
		return ""
	}
	return fmt.Sprintf("node %s accepts %s only from %s, and this came from %s; use a command of the shell instead, or connect with the right certificate",
		n.cfg.ID, m.Op, s, from)
}

// take is Handle for what came over the network.
func (n *Node) take(from transport.Role, m *message.Message, reply func(*message.Message)) {
	if operations[m.Op].do != nil || n.services.Handler(m.Op) != nil {
		if why := n.forbidden(from, m); why != "" {
			n.stats.Refused.Add(1)
			reply(m.Answer(message.Forbidden, why))
			return
		}
	}
	n.inflight.handle(m, reply, n.Handle)
}
