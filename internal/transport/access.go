package transport

import (
	"net"

	"dmalloc/message"
)

// Access returns what a peer in the role may request.
func (r Role) Access() message.Access {
	switch r {
	case RoleReader:
		return message.ReadOnly
	case RoleWriter:
		return message.ReadWrite
	}
	return message.Admin
}

// certifiedAccess returns what the peer's certificate permits, and Admin without TLS.
func (t *Transport) certifiedAccess(nc net.Conn) message.Access {
	if t.cfg.TLS == nil || t.cfg.TLS.Access == nil {
		return message.Admin
	}
	return t.cfg.TLS.Access(peerCertificate(nc))
}

// authorize refuses a request that its sender's role does not permit (TRANSPORT12).
func (t *Transport) authorize(from Role, m *message.Message) error {
	access := from.Access()
	if access == message.Admin {
		return nil
	}

	credential := "token"
	if t.cfg.TLS != nil {
		credential = "certificate"
	}
	return access.Permit(m.Needs(), credential, "this operation") // Needs is the role that m requires
}
