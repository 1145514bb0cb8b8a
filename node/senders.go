package node

import (
	"fmt"

	"dmalloc/internal/transport"
	"dmalloc/message"
)

// allows reports whether a peer in role r belongs to s, the class of senders that an operation permits. certificates says that
// the cluster uses them. Without certificates, a node cannot verify the role that a peer claims: see transport.Role.
func allows(s message.Sender, r transport.Role, certificates bool) bool {
	switch s {
	case message.FromAnyone:
		return true
	case message.FromNodes:
		return r == transport.RoleNode
	case message.FromLauncherOrNodes:
		return r == transport.RoleNode || r == transport.RoleLauncher
	case message.FromJoinersOrNodes: // any peer with administrative access, except one whose certificate is only a client's
		return r.Access() == message.Admin && (r != transport.RoleClient || !certificates)
	}
	return false
}

// sendersOf returns who may send m. Some operations are stricter than their Spec for certain values of their fields.
func sendersOf(m *message.Message) message.Sender {
	switch {
	// In a REGCHANGE, Value marks a change of the registers' members that a node has planned.
	case m.Op == message.REGCHANGE && m.Value != 0, byHolder(m):
		return message.FromNodes
	case m.Op == message.MAP && m.Value == message.MapExpire: // MAP manages the shared mappings of programs
		return message.FromNodes
	case m.Op == message.MAP && m.Value >= message.MapJoin: // Value is the step, and those from MapJoin on are for members of a mapping
		return message.FromJoinersOrNodes // a mapd presents its node's certificate
	}
	return m.Op.Spec().From
}

// byHolder reports whether m is a request that the holder of a lease or run sends to the company's leader on its own behalf.
func byHolder(m *message.Message) bool {
	switch m.Op {
	case message.RUN, message.CLAIM, message.SETTLE:
		return true
	case message.FREE:
		return m.FreeRequest().Session != 0 // a node frees a block of one of its runs
	case message.LEASE:
		return m.Value != 0 // the holder's session
	case message.RELEASE:
		return m.Token != 0 || m.Value != 0 // one of the holder's leases, or its session
	}
	return false
}

// forbidden returns the reason why a peer in the given role may not send m, or "" if it may.
func (n *Node) forbidden(from transport.Role, m *message.Message) string {
	s := sendersOf(m)
	if allows(s, from, n.cfg.Certs != nil) {
		if byHolder(m) && m.Final != m.Source { // Final names the holder
			return fmt.Sprintf("node %s sent %s on behalf of node %s; only the holder of a lease or run may send it", m.Source, m.Op, m.Final)
		}
		return ""
	}
	return fmt.Sprintf("node %s accepts %s only from %s, but this request came from %s; use a shell command instead, or connect with the appropriate certificate",
		n.cfg.ID, m.Op, s, from)
}

// handleRemote serves a request from the network. It authorizes the sender and deduplicates the request before it calls Handle.
func (n *Node) handleRemote(from transport.Role, m *message.Message, reply func(*message.Message)) {
	// Handle refuses an invalid operation, or one that nobody may send, as unsupported.
	if m.Op.Valid() && m.Op.Spec().From != message.FromNobody {
		if why := n.forbidden(from, m); why != "" {
			n.stats.Refused.Add(1)
			reply(m.Answer(message.Forbidden, why))
			return
		}
	}
	if from == transport.RoleReader {
		n.inflight.handle(m, reply, n.handleReadOnly)
		return
	}
	n.inflight.handle(m, reply, n.Handle)
}
