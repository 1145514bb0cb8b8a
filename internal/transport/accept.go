package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"time"

	"dmalloc/internal/core/backoff"
	"dmalloc/internal/sys/deadpeer"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// This file is the listener's side of a connection. acceptLoop starts a goroutine for each new connection, which runs serve:
//
//  1. serverHandshake performs TLS, reads the dialer's hello, authenticates the dialer, and sends the listener's hello. If the
//     dialer is not admitted, it is told why, and the connection is closed.
//  2. serve registers the connection. The dialer is either a client or another node, and the two are registered differently.
//  3. conn.run exchanges frames until the connection closes.
//
// Transport.admit counts the connection during the handshake. Whichever function ends the connection after that releases it:
// serverHandshake if the rest of the handshake fails, and otherwise serve.
//
// A refusal has two audiences. refuse sends it to the peer, and t.refused reports it locally, to Config.Refused. sendRefusal
// combines the two, and refuseHTTP is the form of refuse for a peer that speaks HTTP.

// acceptBackoff separates the attempts to accept a connection while they fail.
var acceptBackoff = backoff.Exponential{First: 5 * time.Millisecond, Max: time.Second}

// acceptLoop accepts connections until the listener is closed. After any other error, such as running out of file descriptors, it
// backs off and continues (TRANSPORT3).
func (t *Transport) acceptLoop() {
	var delay time.Duration
	for {
		nc, err := t.cfg.Listener.Accept()
		if err != nil {
			if t.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			t.count(acceptErrors)
			delay = acceptBackoff.Next(delay)
			select {
			case <-time.After(delay):
			case <-t.ctx.Done():
				return
			}
			continue
		}
		delay = 0

		evicted := t.handshakes.Add(nc) // if too many handshakes are in progress, Add closes the oldest
		if evicted {
			t.count(handshakesEvicted)
		}
		started := t.spawn(func() { t.serve(nc) })
		if !started { // the Transport is closing
			t.handshakes.Remove(nc)
			_ = nc.Close()
		}
	}
}

// serve performs the handshake on an accepted connection, and then serves it until it closes.
func (t *Transport) serve(raw net.Conn) {
	since := t.cfg.Stalls.Now() // no request on this connection can be older than this (TRANSPORT9)
	stopWatching := deadpeer.Watch(raw)
	defer stopWatching()

	c, h, ok := t.serverHandshake(raw)
	if !ok {
		_ = raw.Close()
		return
	}
	defer t.release(c)

	if tokenLifetime := h.credentials.valid; tokenLifetime != nil {
		// That context ends when the peer's token is revoked, which must close the connection (AUTH4).
		stop := context.AfterFunc(tokenLifetime, func() { c.close(errRevoked) })
		defer stop()
	}
	c.since.Store(int64(since))

	// The dialer is either a client (NoNode) or a node.
	c.checkFormat(h.hello)
	if isNode(h.from) {
		// The node is evidently up, so this side's dialers for it stop backing off. Their connections stay open.
		c.link = t.link(h.from)
		c.link.noteHeard()
		for i := range c.link.dialers {
			const addressChanged = false
			c.link.dialers[i].reset(addressChanged)
		}
	}

	if c.class == classMessage {
		untrack := t.trackInbound(c) // so that it is checked for stale requests after a stall
		defer untrack()
		if c.link != nil {
			c.link.accepted.Store(c) // so that Tell can use this connection
			defer c.link.accepted.CompareAndSwap(c, nil)
		}
	}

	_ = c.run(t.ctx) // no local request depends on an accepted connection; the dialer reports the failure
}

// acceptedHello is the hello of an accepted connection, with the credentials of its sender.
type acceptedHello struct {
	hello
	credentials credentials
}

// newAccepted returns the connection whose dialer has sent h.
func (t *Transport) newAccepted(nc net.Conn, h hello, creds credentials) *conn {
	c := &conn{
		t:           t,
		nc:          nc,
		node:        h.from,
		role:        t.peerRole(nc, h, creds.access),
		incarnation: h.incarnation,
		class:       h.class,
		queue:       newQueue(t.cfg.Limits.queueSize(h.class)),
		address:     nc.RemoteAddr().String(),
		credential:  creds.name,
		user:        creds.user,
	}
	c.use.last.Store(t.now())
	if !c.isPeer() {
		c.queue.shared = &t.replies
	}
	return c
}

// serverHandshake performs the listener's side of the handshake, within Limits.HandshakeTimeout: TLS if it is configured, authentication,
// and the exchange of hellos. Until it succeeds, the peer costs only a few bytes and the TLS state.
func (t *Transport) serverHandshake(raw net.Conn) (*conn, acceptedHello, bool) {
	defer t.handshakes.Remove(raw)

	// Abort the handshake if the Transport is closed. If that has begun when this function returns, wait for it to finish.
	closed := make(chan struct{})
	stop := context.AfterFunc(t.ctx, func() {
		defer close(closed)
		_ = raw.Close()
	})
	defer func() {
		if !stop() {
			<-closed
		}
	}()

	if err := raw.SetDeadline(time.Now().Add(t.cfg.Limits.HandshakeTimeout)); err != nil {
		return nil, acceptedHello{}, false
	}
	nc, ok := t.serverTLS(raw)
	if !ok {
		return nil, acceptedHello{}, false
	}
	h, creds, ok := t.checkHandshake(nc)
	if !ok {
		return nil, acceptedHello{}, false
	}

	c := t.newAccepted(nc, h, creds)
	if why := t.admit(c); why != nil {
		t.sendRefusal(nc, creds.name, why)
		return nil, acceptedHello{}, false
	}

	err := t.answerHello(nc, h, creds)
	if err == nil {
		err = nc.SetDeadline(time.Time{})
	}
	if err != nil {
		t.release(c)
		return nil, acceptedHello{}, false
	}
	return c, acceptedHello{hello: h, credentials: creds}, true
}

// checkHandshake reads the dialer's hello, authenticates the dialer, and decides whether it may connect. If not, it
// tells the dialer why, where that is possible.
func (t *Transport) checkHandshake(nc net.Conn) (hello, credentials, bool) {
	h, err := readHello(nc)
	if err != nil {
		t.handleBadHello(nc, err)
		return hello{}, credentials{}, false
	}

	creds, err := t.authenticate(nc, h)
	if err != nil { // the peer has been told why
		// On loopback, a peer without a known user has closed its socket, as happens to those that dial a stalled node.
		if message.CodeOf(err) == message.Forbidden && !errors.Is(err, auth.ErrUnknownUser) {
			t.refused(nc, "", err) // only reports it to Config.Refused; "" means that no credential was accepted
		}
		t.count(hellosRefused)
		return hello{}, credentials{}, false
	}

	if why := t.checkDialer(nc, h, creds); why != nil {
		t.sendRefusal(nc, creds.name, why)
		return hello{}, credentials{}, false
	}
	return h, creds, true
}

// handleBadHello answers a peer for which readHello has failed with err.
func (t *Transport) handleBadHello(nc net.Conn, err error) {
	var bad *FrameError
	switch {
	case errors.Is(err, errHTTP):
		t.answerHTTP(nc)
	case errors.As(err, &bad):
		why := message.Errorf(message.InvalidArgument, "%s; this port accepts only dmalloc nodes and clients", bad.Why)
		t.sendRefusal(nc, "", why)
	default: // the peer disconnected, timed out or sent a refusal, so there is no point in replying
		t.count(hellosRefused)
	}
}

// checkDialer returns the reason to refuse an authenticated dialer, or nil if its hello is acceptable and matches its credentials.
func (t *Transport) checkDialer(nc net.Conn, h hello, creds credentials) *message.Error {
	if why := t.checkHello(h); why != nil {
		return why
	}
	if why := t.checkDialerCertificate(nc, h); why != nil {
		return why
	}
	if creds.access != message.Admin && h.from != message.NoNode {
		return message.Errorf(message.Forbidden,
			"the token has the role %s, but a node requires admin; use a token without a role", creds.access)
	}
	return nil
}

// sendRefusal counts and reports a refused hello, and sends the reason to the dialer. credential names the dialer's token or
// certificate for the report, and may be "".
func (t *Transport) sendRefusal(nc net.Conn, credential string, why *message.Error) {
	t.count(hellosRefused)
	if why.Code == message.Forbidden {
		t.refused(nc, credential, why)
	}
	refuse(nc, refusalFrame(t.cfg.Self, why))
}

// answerHello sends the listener's hello in reply to h. If the dialer runs as this Unix user and is calling Identify, the node's
// tokens follow the hello, so that the dialer can also reach the nodes on other hosts.
func (t *Transport) answerHello(nc net.Conn, h hello, creds credentials) error {
	own := hello{
		from:        t.cfg.Self,
		to:          h.from,
		version:     Version,
		class:       h.class,
		cluster:     t.cfg.Cluster,
		incarnation: t.cfg.Incarnation,
	}

	if t.cfg.Guard.OwnerOnly() {
		own.class |= ownerOnly
	}
	if h.from == message.NoNode {
		own.class |= offersPacing
	}

	var tokens []byte
	identifying := h.from == message.NoNode && h.to == message.NoNode // a client that accepts any node, as Identify does
	if creds.sameUser && identifying {
		own.class |= tokensFollow // a flag in the same byte as the class
		tokens = appendTokens(nil, t.cfg.Guard.Tokens())
	}

	b := own.frame().append(nil)
	_, err := nc.Write(append(b, tokens...))
	return err
}

// refuse sends the refusal f, and drains the connection so that the peer receives it.
func refuse(nc net.Conn, f *frame) {
	if _, err := nc.Write(f.append(nil)); err == nil {
		drain(nc)
	}
}

// drain half-closes nc and discards a bounded amount of input. Closing a socket with unread data resets the connection, and the
// peer could then lose the last bytes that were sent to it.
func drain(nc net.Conn) {
	half, ok := nc.(interface{ CloseWrite() error })
	if !ok {
		return
	}
	if err := half.CloseWrite(); err != nil {
		return
	}
	_, _ = io.CopyN(io.Discard, nc, segmentSize)
}
