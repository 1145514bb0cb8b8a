package transport

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"

	"dmalloc/message"
)

// TLS makes every connection of a Transport TLS with certificates on both sides (TRANSPORT8). Package certs makes and
// loads what it needs; several Transports may share one.
type TLS struct {
	// Server is for connections that are accepted. It must ask for a certificate and verify it. A client has none.
	Server *tls.Config
	// Client is for connections that this side makes, asked for each, so that what it gives can be renewed.
	Client func() *tls.Config
	// Whose says which node a certificate belongs to, NoNode for a client. Its signature was verified before.
	Whose func(*x509.Certificate) (message.NodeID, error)
	// Launches says whether a certificate that is no node's is the launcher's. nil: none is.
	Launches func(*x509.Certificate) bool
	// Access returns what a client's certificate permits. nil: everything.
	Access func(*x509.Certificate) message.Access
}

func (s *TLS) check(listens bool) error {
	switch {
	case s == nil:
		return nil
	case s.Client == nil || s.Whose == nil:
		return message.Errorf(message.InvalidArgument, "TLS needs Client and Whose")
	case listens && (s.Server == nil || s.Server.ClientAuth != tls.RequireAndVerifyClientCert):
		return message.Errorf(message.InvalidArgument, "TLS needs a Server that requires certificates and verifies them")
	}
	return nil
}

// tlsConn is a TLS connection as this package uses one. Close says no goodbye, for that could wait on a peer that
// does not read; frames have their length, so that nothing that was cut off is taken for whole.
type tlsConn struct{ *tls.Conn }

func (s tlsConn) Close() error { return s.NetConn().Close() }

// serverTLS is the server's handshake. Who is not let in is told why in its own language, TLS or plain.
func (t *Transport) serverTLS(nc net.Conn) (net.Conn, bool) {
	if t.cfg.TLS == nil {
		return nc, true
	}
	s := tlsConn{tls.Server(nc, t.cfg.TLS.Server)}
	err := s.Handshake() // ends with the deadline, or with nc
	if err == nil {
		return s, true
	}
	t.count(tlsHandshakesFailed)
	var plain tls.RecordHeaderError
	if errors.As(err, &plain) && plain.Conn != nil {
		refuse(nc, refusalFrame(t.cfg.Self, message.Errorf(message.Forbidden,
			"node %s accepts only TLS connections; connect with the cluster's certificates", t.cfg.Self)))
		return nil, false
	}
	drain(nc) // TLS has sent its alert, which must not be lost
	return nil, false
}

// certificateOwner says whose certificate the other side of a connection has shown.
func (t *Transport) certificateOwner(nc net.Conn) (message.NodeID, *message.Error) {
	state := nc.(tlsConn).ConnectionState()
	if len(state.VerifiedChains) == 0 {
		return message.NoNode, message.Errorf(message.Forbidden, "the peer presented no verified certificate")
	}
	n, err := t.cfg.TLS.Whose(state.PeerCertificates[0])
	if err != nil {
		return message.NoNode, message.Errorf(message.Forbidden, "%v", err)
	}
	return n, nil
}

// checkDialerCertificate says why the certificate does not allow the hello that came after it, nil if it does: a node's is
// for this node, and for clients.
func (t *Transport) checkDialerCertificate(nc net.Conn, h hello) *message.Error {
	if t.cfg.TLS == nil {
		return nil
	}
	n, why := t.certificateOwner(nc)
	if why == nil && h.from != message.NoNode && h.from != n && !plantedName {
		why = message.Errorf(message.Forbidden, "the peer presented %s certificate, but claims to be %s; use that node's certificate",
			possessive(n), peerName(h.from))
	}
	return why
}

func peerName(n message.NodeID) string {
	if n == message.NoNode {
		return "a client"
	}
	return "node " + n.String()
}

func possessive(n message.NodeID) string { return peerName(n) + "'s" }

// clientTLS is the client's handshake on a connection that was dialled.
func (t *Transport) clientTLS(nc net.Conn, address string) (net.Conn, error) {
	if t.cfg.TLS == nil {
		return nc, nil
	}
	c := t.cfg.TLS.Client()
	if c == nil {
		return nil, message.Errorf(message.Internal, "no TLS client configuration is available")
	}
	c = c.Clone()
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = address
	}
	c.ServerName = host
	first := &firstBytes{Conn: nc}
	s := tlsConn{tls.Client(first, c)}
	if err := s.Handshake(); err != nil {
		return nil, explainTLSError(err, first)
	}
	return s, nil
}

// checkListenerCertificate says why whoever answered is not who its certificate says.
func (t *Transport) checkListenerCertificate(nc net.Conn, h hello) error {
	if t.cfg.TLS == nil {
		return nil
	}
	n, why := t.certificateOwner(nc)
	if why == nil && n != h.from && !plantedName {
		why = message.Errorf(message.Forbidden, "%s presented %s certificate", peerName(h.from), possessive(n))
	}
	if why != nil {
		return why
	}
	return nil
}

// firstBytes remembers how the other side's first record begins, which tells TLS from what is not.
type firstBytes struct {
	net.Conn
	head [3]byte
	n    int
}

func (f *firstBytes) Read(b []byte) (int, error) {
	n, err := f.Conn.Read(b)
	if f.n < len(f.head) {
		f.n += copy(f.head[f.n:], b[:n])
	}
	return n, err
}

// isPlaintext says whether the other side spoke, and not TLS.
func (f *firstBytes) isPlaintext() bool { return f.n == len(f.head) && !looksLikeTLS(f.head[:]) }

// looksLikeTLS says whether a record of TLS may begin so: its type, and 3 as the major version. A hello or refusal
// begins with its length, which never looks like this.
func looksLikeTLS(head []byte) bool { return head[0] >= 20 && head[0] <= 23 && head[1] == 3 }

// explainTLSError says what a failed handshake means for who dialled.
func explainTLSError(err error, first *firstBytes) error {
	var unverified *tls.CertificateVerificationError
	switch {
	case first.isPlaintext():
		return message.Errorf(message.Forbidden, "the peer does not use TLS; configure the cluster's certificates on both sides or on neither")
	case errors.As(err, &unverified):
		return &message.Error{Code: message.Forbidden, Text: "the peer's certificate was rejected" + certificateAdvice(unverified.Err), Err: unverified.Err}
	}
	return fmt.Errorf("TLS handshake: %w", explainAlert(err))
}

// explainAlert explains an alert of the other side. TLS 1.3 has the client finish first: what the other side thinks
// of its certificate comes where the hello is awaited.
func explainAlert(err error) error {
	var remote *net.OpError
	if !errors.As(err, &remote) || remote.Op != "remote error" {
		return err
	}
	return &message.Error{Code: message.Forbidden, Text: "the peer rejected the local certificate (renew it, or copy it again from the directory where it was created)", Err: remote.Err}
}

// certificateAdvice on a certificate that could not be verified.
func certificateAdvice(err error) string {
	var invalid x509.CertificateInvalidError
	var name x509.HostnameError
	var unknown x509.UnknownAuthorityError
	switch {
	case errors.As(err, &unknown):
		return " because it was signed by a different authority (copy the certificates for both sides from the same directory)"
	case errors.As(err, &name):
		return " because it does not list this host (renew it with all hosts in --hosts)"
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return " because it has expired or is not valid yet (renew it, or check the clock)"
	}
	return ""
}
