package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"time"

	"dmalloc/internal/sys/deadpeer"
	"dmalloc/message"
)

// acceptLoop accepts connections until the listener is closed. After any other error, such as running out of file descriptors, it
// backs off and continues (TRANSPORT3).
func (t *Transport) acceptLoop() {
	backoff := time.Duration(0)
	for {
		nc, err := t.cfg.Listener.Accept()
		if err != nil {
			if t.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			t.count(acceptErrors)
			backoff = min(max(2*backoff, 5*time.Millisecond), time.Second)
			select {
			case <-time.After(backoff):
			case <-t.ctx.Done():
				return
			}
			continue
		}
		backoff = 0
		if t.handshakes.Add(nc) {
			t.count(handshakesEvicted)
		}
		if !t.spawn(func() { t.serve(nc) }) {
			t.handshakes.Remove(nc)
			_ = nc.Close()
		}
	}
}

// serve performs the handshake on an accepted connection, and then serves it until it closes.
func (t *Transport) serve(raw net.Conn) {
	since := t.cfg.Stalls.Now() // taken before the handshake, so it precedes every request
	defer deadpeer.Watch(raw)()
	nc, h, ok := t.serverHandshake(raw)
	if !ok {
		_ = raw.Close()
		return
	}
	defer t.numAccepted.Add(-1)
	c := &conn{t: t, nc: nc, node: h.from, role: h.role, incarnation: h.incarnation, class: h.class,
		queue: newQueue(t.cfg.Limits.queueSize(h.class)), address: nc.RemoteAddr().String(), credential: h.credentials.name}
	if c.class == classMessage {
		c.user = t.localCaller(nc)
	}
	if valid := h.credentials.valid; valid != nil { // AUTH4
		defer context.AfterFunc(valid, func() { c.close(errRevoked) })()
	}
	c.since.Store(int64(since))
	if h.from == message.NoNode {
		c.layouts = newLayoutProbe(c)
	}
	if isNode(h.from) {
		c.link = t.link(h.from)
		c.link.noteHeard()
		for i := range c.link.dialers {
			c.link.dialers[i].reset(false) // the node is up, so stop backing off
		}
	}
	if c.class == classMessage {
		defer t.trackInbound(c)()
		if c.link != nil {
			c.link.accepted.Store(c)
			defer c.link.accepted.CompareAndSwap(c, nil)
		}
	}
	_ = c.run(t.ctx) // no local request depends on an accepted connection; the dialer reports the failure
	t.oldClients.disconnected(c.release)
}

// acceptedHello is the hello of an accepted connection, with the role and the credentials of its sender.
type acceptedHello struct {
	hello
	role        Role
	credentials credentials
}

// serverHandshake performs the listener's side of the handshake, within Limits.HandshakeTimeout: TLS if it is configured, authentication,
// and the exchange of hellos. Until it succeeds, the peer costs only a few bytes and the TLS state.
func (t *Transport) serverHandshake(raw net.Conn) (net.Conn, acceptedHello, bool) {
	defer t.handshakes.Remove(raw)
	closed := make(chan struct{})
	stop := context.AfterFunc(t.ctx, func() { defer close(closed); _ = raw.Close() })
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
	h, err := readHello(nc)
	var why *message.Error
	var bad *FrameError
	var creds credentials
	switch {
	case errors.Is(err, errHTTP):
		if !t.answerHealthCheck(nc, nil) {
			t.count(hellosRefused)
			t.refuseHTTP(nc)
		}
		return nil, acceptedHello{}, false
	case errors.As(err, &bad):
		why = message.Errorf(message.InvalidArgument, "%s; this port accepts only dmalloc nodes and clients", bad.Why)
	case err != nil: // the peer disconnected, timed out or sent a refusal, so there is no point in replying
		t.count(hellosRefused)
		return nil, acceptedHello{}, false
	default:
		if creds, err = t.authenticate(nc, h); err != nil { // the peer has been told why
			if message.CodeOf(err) == message.Forbidden {
				t.refused(nc, "", err)
			}
			t.count(hellosRefused)
			return nil, acceptedHello{}, false
		}
		if why = t.checkHello(h); why == nil {
			why = t.checkDialerCertificate(nc, h)
		}
		if why == nil && creds.access != message.Admin && h.from != message.NoNode {
			why = message.Errorf(message.Forbidden, "the token has the role %s, but a node requires admin; use a token without a role", creds.access)
		}
	}
	if why == nil && int(t.numAccepted.Add(1)) > t.cfg.Limits.Connections {
		t.numAccepted.Add(-1)
		why = message.Errorf(message.Busy, "node %s has reached its limit of %d connections; close some and try again", t.cfg.Self, t.cfg.Limits.Connections)
	}
	if why != nil {
		if t.count(hellosRefused); why.Code == message.Forbidden {
			t.refused(nc, creds.name, why)
		}
		refuse(nc, refusalFrame(t.cfg.Self, why))
		return nil, acceptedHello{}, false
	}
	own := hello{from: t.cfg.Self, to: h.from, version: Version, class: h.class, cluster: t.cfg.Cluster, incarnation: t.cfg.Incarnation}
	var tokens []byte
	if creds.sameUser && h.from == message.NoNode && h.to == message.NoNode { // Identify
		own.class |= tokensFollow
		tokens = appendTokens(nil, t.cfg.Guard.Tokens())
	}
	_, err = nc.Write(append(own.frame().append(nil), tokens...))
	if err == nil {
		err = nc.SetDeadline(time.Time{})
	}
	if err != nil {
		t.numAccepted.Add(-1)
		return nil, acceptedHello{}, false
	}
	return nc, acceptedHello{h, t.peerRole(nc, h, creds.access), creds}, true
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
	if half, ok := nc.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, nc, segmentSize)
	}
}
