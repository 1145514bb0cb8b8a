package transport

import (
	"fmt"
	"net"

	"dmalloc/message"
)

// Role is the capacity in which a request was sent. The values are part of the wire format: append only.
//
// With TLS, the certificate determines the role. Without TLS, a peer proves nothing about being a node or the launcher. A peer
// that knows the cluster's ID counts as a node if it also claims a node ID, and otherwise as the launcher. Anyone who can
// connect may ask for the cluster's ID, so this only tells honest peers apart. Keeping out dishonest ones takes certificates.
type Role uint8

const (
	RoleClient    Role = iota // any admitted client, with full access
	RoleCandidate             // a client with a node's certificate, which may be about to become that node
	RoleLauncher              // the process that starts the nodes
	RoleNode                  // a node of the cluster
	RoleReader                // a client whose token or certificate has the role read-only
	RoleWriter                // a client whose token or certificate has the role read-write

	numRoles
)

var roleNames = [numRoles]string{
	RoleClient:    "a client",
	RoleCandidate: "a client with a node's certificate",
	RoleLauncher:  "the launcher",
	RoleNode:      "a node",
	RoleReader:    "a read-only client",
	RoleWriter:    "a read-write client",
}

func (r Role) String() string {
	if r < numRoles {
		return roleNames[r]
	}
	return fmt.Sprintf("role_%d", uint8(r))
}

// peerRole returns the role of a peer whose hello has been accepted. access is what its token or certificate permits.
func (t *Transport) peerRole(nc net.Conn, h hello, access message.Access) Role {
	switch {
	case access == message.ReadWrite:
		return RoleWriter
	case access != message.Admin:
		return RoleReader
	case isNode(h.from):
		return RoleNode
	case t.cfg.TLS == nil && h.cluster != 0: // a client that knows the cluster's ID
		return RoleLauncher
	case t.cfg.TLS == nil:
		return RoleClient
	}

	// The peer is a client with full access, and its certificate tells which kind. Whose returns NoNode unless it is a node's.
	certificate := peerCertificate(nc)
	owner, err := t.cfg.TLS.Whose(certificate)
	if err == nil && owner != message.NoNode {
		return RoleCandidate
	}
	if t.cfg.TLS.Launches != nil && t.cfg.TLS.Launches(certificate) {
		return RoleLauncher
	}
	return RoleClient
}

// parseProxied splits the payload of a kindProxied frame into the client's role and its request.
func parseProxied(f *frame) (Role, []byte, error) {
	if len(f.payload) > 0 {
		role := Role(f.payload[0])
		if role != RoleNode && role < numRoles { // a client's request must never gain a node's privileges (TRANSPORT6)
			return role, f.payload[1:], nil
		}
	}
	return RoleClient, nil, malformed("a relayed client request has no valid role")
}
