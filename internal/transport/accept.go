package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"time"

	"dmalloc/message"
)

// acceptLoop takes connections until the listener is closed. A full table of descriptors, or whatever else the
// kernel has to say, ends nothing: it waits a little and goes on (TRANSPORT3).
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

// serve carries an accepted connection from its hello to its end.
func (t *Transport) serve(raw net.Conn) {
	since := t.cfg.Gap.Now() // before the hello, after which requests come
	nc, h, ok := t.serverHandshake(raw)
	if !ok {
		_ = raw.Close()
		return
	}
	defer t.numAccepted.Add(-1)
	c := &conn{t: t, nc: nc, node: h.from, role: h.role, incarnation: h.incarnation, class: h.class,
		queue: newQueue(t.cfg.Limits.queueSize(h.class)), address: nc.RemoteAddr().String()}
	c.since.Store(int64(since))
	if isNode(h.from) {
		c.link = t.link(h.from)
		c.link.noteHeard()
		for i := range c.link.dialers {
			c.link.dialers[i].reset(false) // it lives: what failed before may work now
		}
	}
	if c.class == classMessage {
		defer t.trackInbound(c)()
		if c.link != nil {
			c.link.accepted.Store(c)
			defer c.link.accepted.CompareAndSwap(c, nil)
		}
	}
	_ = c.run(t.ctx) // nobody waits for this connection in particular: why it ended is the other side's to know
	t.oldClients.disconnected(c.release)
}

// acceptedHello is the hello of an accepted connection, and the role in which its sender acts.
type acceptedHello struct {
	hello
	role Role
}

// serverHandshake reads the hello and answers it, within Limits.Hello, with TLS after the handshake. Of a stranger nothing
// is kept but a few bytes, and what the handshake needs.
func (t *Transport) serverHandshake(raw net.Conn) (net.Conn, acceptedHello, bool) {
	defer t.handshakes.Remove(raw)
	closed := make(chan struct{})
	stop := context.AfterFunc(t.ctx, func() { defer close(closed); _ = raw.Close() })
	defer func() {
		if !stop() {
			<-closed
		}
	}()
	enableKeepAlive(raw)
	if err := raw.SetDeadline(time.Now().Add(t.cfg.Limits.Hello)); err != nil {
		return nil, acceptedHello{}, false
	}
	nc, ok := t.serverTLS(raw)
	if !ok {
		return nil, acceptedHello{}, false
	}
	h, err := readHello(nc)
	var why *message.Error
	var bad *FrameError
	var who credentials
	switch {
	case errors.As(err, &bad):
		why = message.Errorf(message.InvalidArgument, "%s; this port accepts only dmalloc nodes and clients", bad.Why)
	case err != nil: // gone, silent, or a refusal: there is nobody to talk to
		t.count(hellosRefused)
		return nil, acceptedHello{}, false
	default:
		if who, err = t.authenticate(nc, h); err != nil { // the peer has been told why
			t.count(hellosRefused)
			return nil, acceptedHello{}, false
		}
		if why = t.checkHello(h); why == nil {
			why = t.checkDialerCertificate(nc, h)
		}
		if why == nil && who.access != message.Admin && h.from != message.NoNode {
			why = message.Errorf(message.Forbidden, "the token has the role %s, but a node requires admin; use a token without a role", who.access)
		}
	}
	if why == nil && int(t.numAccepted.Add(1)) > t.cfg.Limits.Connections {
		t.numAccepted.Add(-1)
		why = message.Errorf(message.Busy, "node %s has reached its limit of %d connections; close some and try again", t.cfg.Self, t.cfg.Limits.Connections)
	}
	if why != nil {
		t.count(hellosRefused)
		refuse(nc, refusalFrame(t.cfg.Self, why))
		return nil, acceptedHello{}, false
	}
	own := hello{from: t.cfg.Self, to: h.from, version: Version, class: h.class, cluster: t.cfg.Cluster, incarnation: t.cfg.Incarnation}
	var tokens []byte
	if who.sameUser && h.from == message.NoNode && h.to == message.NoNode { // Identify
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
	return nc, acceptedHello{h, t.peerRole(nc, h, who.access)}, true
}

// refuse says why.
func refuse(nc net.Conn, f *frame) {
	if _, err := nc.Write(f.append(nil)); err == nil {
		drain(nc)
	}
}

// drain reads away what a stranger had sent, at most a little: a connection closed over unread bytes is reset,
// and what was said last would be lost.
func drain(nc net.Conn) {
	if half, ok := nc.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, nc, segmentSize)
	}
}
