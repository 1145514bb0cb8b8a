package transport

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"

	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// TLS configures mutual TLS for all connections of a Transport (TRANSPORT8). Package certs creates and loads the certificates.
// Several Transports may share one TLS.
type TLS struct {
	// Server is used for accepted connections. It must require and verify a client certificate. A client leaves it nil.
	Server *tls.Config
	// Client returns the configuration for dialing. It is called for each connection, so certificates can be renewed without a
	// restart.
	Client func() *tls.Config
	// Whose returns the node that a certificate belongs to, or NoNode for a client. The certificate has already been verified.
	Whose func(*x509.Certificate) (message.NodeID, error)
	// Launches reports whether a certificate that belongs to no node is the launcher's. If it is nil, none is.
	Launches func(*x509.Certificate) bool
	// Access returns what a client's certificate permits. If it is nil, everything is permitted.
	Access func(*x509.Certificate) message.Access
}

// check validates the configuration. s may be nil. listens says that the Transport accepts connections, and so needs a Server.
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

// tlsConn is a TLS connection whose Close sends no close_notify alert, which could block on a peer that is not reading. Frames
// carry their length, so truncation is detected without the alert.
type tlsConn struct{ *tls.Conn }

// socket returns what is below TLS. Both handshakes wrap it in a firstBytes, which this removes.
func (s tlsConn) socket() *patientSocket { return s.Conn.NetConn().(*firstBytes).Conn.(*patientSocket) }

// NetConn returns the socket itself, which hasUnread needs.
func (s tlsConn) NetConn() net.Conn { return s.socket().Conn }

func (s tlsConn) Close() error { return s.NetConn().Close() }

// peerCertificate returns the certificate that the peer of a TLS connection has presented.
func peerCertificate(nc net.Conn) *x509.Certificate {
	return nc.(tlsConn).ConnectionState().PeerCertificates[0]
}

// serverTLS performs the server's TLS handshake, if TLS is configured. A rejected peer gets the reason in the protocol that it
// used: a TLS alert or a plaintext refuse frame. The result is false if the handshake has failed.
func (t *Transport) serverTLS(nc net.Conn) (net.Conn, bool) {
	if t.cfg.TLS == nil {
		return nc, true
	}

	first := &firstBytes{Conn: &patientSocket{Conn: nc}}
	s := tlsConn{tls.Server(first, t.cfg.TLS.Server)}
	err := s.Handshake() // returns when the deadline passes or nc is closed
	if err == nil {
		return s, true
	}
	t.handleFailedTLS(nc, first, err)
	return nil, false
}

// handleFailedTLS answers a peer whose TLS handshake has failed with err. nc is the plaintext connection, and first has the first
// bytes that the peer has sent. Health checks in plain HTTP are answered normally (TRANSPORT16).
func (t *Transport) handleFailedTLS(nc net.Conn, first *firstBytes, err error) {
	isHTTP := looksLikeHTTP(first.head[:])
	if isHTTP {
		answered := t.answerHealthCheck(nc, first.head[:first.n])
		if answered {
			return
		}
	}

	t.count(tlsHandshakesFailed)
	if auth.AboutCertificate(err.Error()) {
		t.refused(nc, "", err) // only reports it to Config.Refused
	}

	// crypto/tls sets Conn in this error if the peer's first bytes were not TLS at all.
	var badRecord tls.RecordHeaderError
	plaintext := errors.As(err, &badRecord) && badRecord.Conn != nil
	// A shell whose hello was refused for lack of certificates tries the port again with the HTTP request
	// shellLookup. It must get a refuse frame, because the shell would take an HTTP response for a sign of the wrong port.
	isShellLookup := string(first.head[:len(shellLookup)]) == shellLookup
	switch {
	case !plaintext:
		drain(nc) // so that the peer receives the TLS alert
	case isHTTP && !isShellLookup:
		t.refuseHTTP(nc) // names the node's HTTP port
	default:
		why := message.Errorf(message.Forbidden,
			"node %s accepts only TLS connections; connect with the cluster's certificates", t.cfg.Self)
		refuse(nc, refusalFrame(t.cfg.Self, why))
	}
}

// certificateOwner returns the node whose certificate the peer presented, or NoNode for a client's certificate.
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

// checkDialerCertificate returns an error if the dialer's hello claims more than its certificate allows. Any valid certificate
// may act as a client, but only a node's own certificate may act as that node.
func (t *Transport) checkDialerCertificate(nc net.Conn, h hello) *message.Error {
	if t.cfg.TLS == nil {
		return nil
	}
	owner, why := t.certificateOwner(nc)
	if why != nil {
		return why
	}

	claimsOtherNode := h.from != message.NoNode && h.from != owner
	if claimsOtherNode && !plantedName { // plantedName is true only in a test of a planted bug
		return message.Errorf(message.Forbidden, "the peer presented %s certificate, but claims to be %s; use that node's certificate",
			possessive(owner), peerName(h.from))
	}
	return nil
}

func peerName(n message.NodeID) string {
	if n == message.NoNode {
		return "a client"
	}
	return "node " + n.String()
}

func possessive(n message.NodeID) string { return peerName(n) + "'s" }

// clientTLS performs the client's TLS handshake on a dialed connection, if TLS is configured.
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
	c.NextProtos = []string{Protocol, "http/1.1"} // an HTTP server may refuse a list that lacks http/1.1

	first := &firstBytes{Conn: &patientSocket{Conn: nc}} // lets the error say whether the peer uses TLS at all
	s := tlsConn{tls.Client(first, c)}
	if err := s.Handshake(); err != nil {
		return nil, explainTLSError(err, first)
	}
	return s, nil
}

// checkListenerCertificate returns an error if the listener's hello and its certificate name different nodes.
func (t *Transport) checkListenerCertificate(nc net.Conn, h hello) error {
	if t.cfg.TLS == nil {
		return nil
	}
	owner, why := t.certificateOwner(nc)
	if why != nil {
		return why
	}
	if owner != h.from && !plantedName {
		return message.Errorf(message.Forbidden, "%s presented %s certificate", peerName(h.from), possessive(owner))
	}
	return nil
}

// firstBytes records the first bytes that the peer sends, which show whether it uses TLS.
type firstBytes struct {
	net.Conn
	head [requestHead]byte
	n    int
}

func (f *firstBytes) Read(b []byte) (int, error) {
	n, err := f.Conn.Read(b)
	if f.n < len(f.head) {
		f.n += copy(f.head[f.n:], b[:n])
	}
	return n, err
}

// isPlaintext reports whether the peer has sent something other than TLS.
func (f *firstBytes) isPlaintext() bool { return f.n >= 3 && !looksLikeTLS(f.head[:]) } // fewer bytes prove nothing

// looksLikeTLS reports whether head could begin a TLS record: a content type, then the major version 3. A frame begins with its
// length instead, which matches that pattern only for the lengths 788 to 791. A hello is always shorter, so it is never
// mistaken.
func looksLikeTLS(head []byte) bool {
	isContentType := head[0] >= 20 && head[0] <= 23
	return isContentType && head[1] == 3
}

// explainTLSError turns the dialer's TLS handshake error into one that tells the user what is wrong.
func explainTLSError(err error, first *firstBytes) error {
	var unverified *tls.CertificateVerificationError
	switch {
	case first.isPlaintext():
		return message.Errorf(message.Forbidden,
			"the peer does not use TLS; configure the cluster's certificates on both sides or on neither")
	case errors.As(err, &unverified):
		return &message.Error{
			Code: message.Forbidden,
			Text: "the peer's certificate was rejected" + certificateAdvice(unverified.Err),
			Err:  unverified.Err,
		}
	}
	return fmt.Errorf("TLS handshake: %w", explainAlert(err))
}

// explainAlert adds advice to err if it is a TLS alert from the peer. In TLS 1.3 the client finishes its handshake first, so it
// learns that its certificate was rejected only when it reads the hello.
func explainAlert(err error) error {
	var remote *net.OpError
	if !errors.As(err, &remote) || remote.Op != "remote error" {
		return err
	}
	return &message.Error{
		Code: message.Forbidden,
		Text: "the peer rejected the local certificate (renew it, or copy it again from the directory where it was created)",
		Err:  remote.Err,
	}
}

// certificateAdvice returns a suffix for an error message that explains why verification failed and what to do, or "".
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
