package transport

import (
	"fmt"
	"net"

	"dmalloc/message"
)

// Role is as whom a request was sent. Numbers are part of the wire format: append only.
//
// With certificates they say it. Without, nothing is proved: a node is who claims an id and knows the cluster's
// number, the launcher a client that knows the number, and whoever reaches a port can ask for that. It keeps those
// apart that do not lie; against those that do there are certificates.
type Role uint8

const (
	RoleClient    Role = iota // whoever may connect, with full access
	RoleCandidate             // a client with a node's certificate: it may be about to become that node
	RoleLauncher              // who starts the processes of nodes
	RoleNode
	RoleReader // a client whose token or certificate has the role read-only
	RoleWriter // the same for read-write

	numRoles
)

func (r Role) String() string {
	if r < numRoles {
		return [...]string{"a client", "a client with a node's certificate", "the launcher", "a node", "a read-only client", "a read-write client"}[r]
	}
	return fmt.Sprintf("role_%d", uint8(r))
}

// peerRole says as whom the other side of a connection acts, whose hello was found in order.
func (t *Transport) peerRole(nc net.Conn, h hello, access message.Access) Role {
	switch {
	case access == message.ReadWrite:
		return RoleWriter
	case access != message.Admin:
		return RoleReader
	case isNode(h.from):
		return RoleNode
	case t.cfg.TLS == nil && h.cluster != 0:
		return RoleLauncher
	case t.cfg.TLS == nil:
		return RoleClient
	}
	shown := nc.(tlsConn).ConnectionState().PeerCertificates[0]
	if n, err := t.cfg.TLS.Whose(shown); err == nil && n != message.NoNode {
		return RoleCandidate
	}
	if t.cfg.TLS.Launches != nil && t.cfg.TLS.Launches(shown) {
		return RoleLauncher
	}
	return RoleClient
}

// parseProxied takes apart the request of a client that a node passes on: as whom the client acts, and the request.
func parseProxied(f *frame) (Role, []byte, error) {
	if len(f.payload) == 0 || Role(f.payload[0]) == RoleNode || Role(f.payload[0]) >= numRoles {
		return RoleClient, nil, malformed("a relayed client request has no valid role")
	}
	return Role(f.payload[0]), f.payload[1:], nil
}
