package transport

import "dmalloc/message"

// This file decides on whose behalf a request is made (TRANSPORT17). The result is a message.Caller, which is AdminCaller for
// the cluster's administrator, a particular Unix user, or AnyCaller if the sender is not identified. A node states the caller in
// the requests that it sends. A client's claim is not believed: its caller follows from its role or from its socket's owner.

// hasCredentials reports whether peers must present a certificate or a token.
func (t *Transport) hasCredentials() bool { return t.cfg.TLS != nil || t.cfg.Guard.HasTokens() }

// callerOf returns the caller of a request that has arrived on c. role is that of the original sender.
func (c *conn) callerOf(role Role, m *message.Message) message.Caller {
	identified := c.user != message.AnyCaller // the kernel has told which Unix user owns the peer's socket
	fromNode := c.node != message.NoNode

	switch {
	case role.Access() != message.Admin: // a client with a limited role
		return message.AnyCaller
	case role != RoleNode && c.t.hasCredentials(): // a client that has proved full access
		return message.AdminCaller
	case fromNode && identified && m.Caller == message.AdminCaller:
		// The sending node means its own Unix user, who may differ from this node's.
		return c.user
	case fromNode:
		return m.Caller
	case !identified && m.FromMapd():
		// Only a mapd sends such a request. One on another host has no way to prove what it is, so the request is trusted (see
		// Role).
		return message.AdminCaller
	}
	return c.user
}

// withCaller returns the payload with which to relay a client's request. Without credentials, the role does not tell the
// destination who the client is, so the relay states it.
func (c *conn) withCaller(payload []byte) []byte {
	if c.t.hasCredentials() {
		return payload
	}
	m, err := message.Decode(payload)
	if err != nil {
		return payload // the destination refuses it
	}

	m.Caller = c.callerOf(c.role, m)
	stated, err := m.Append(nil)
	if err != nil {
		panic(err) // a message that was decoded can always be encoded again (MESSAGE1)
	}
	return stated
}
