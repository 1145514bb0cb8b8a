package launcher

import (
	"context"
	"net"
	"sync/atomic"

	"dmalloc/client"
	"dmalloc/internal/transport"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// Port is the launcher's control port. It accepts requests from shells and Go clients on the same machine. Programs on other
// machines go through a node's pipes instead (pipe.go). Section 13 of package message and message/launcher.go describe the requests.
type Port struct {
	transport *transport.Transport
	listener  net.Listener
	launcher  atomic.Pointer[Launcher] // nil until Serve is called
}

// Listen opens the port on loopback. It is called before Start, because nodes receive the address in their configuration. guard
// decides who may connect if o has no certificates.
func Listen(o client.Options, guard *auth.Guard) (*Port, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, message.Errorf(message.Unavailable, "the launcher cannot listen on loopback: %v", err)
	}

	p := &Port{listener: listener}
	p.transport, err = transport.New(transport.Config{
		Self:     client.LauncherID,
		Listener: listener,
		TLS:      o.LauncherTLS(),
		Guard:    guard,
		Realm:    transport.LauncherRealm,
		Handle:   p.handle,
	})
	if err != nil {
		_ = listener.Close()
		return nil, err
	}
	return p, nil
}

// handle passes a request to the launcher, or refuses it if Serve has not been called yet.
func (p *Port) handle(_ context.Context, _ transport.Peer, m *message.Message, reply func(*message.Message)) {
	l := p.launcher.Load()
	if l == nil {
		reply(fromLauncher(m.Answer(message.Unavailable, "the cluster is still starting; try again")))
		return
	}
	l.handleRequest(m, message.NoNode, reply) // NoNode: no node has forwarded it
}

// Address returns the address that the port listens on.
func (p *Port) Address() string { return p.listener.Addr().String() }

// Serve starts passing requests to l.
func (p *Port) Serve(l *Launcher) { p.launcher.Store(l) }

// Close closes the port. Requests in progress are not canceled until their launcher closes.
func (p *Port) Close() { _ = p.transport.Close() }
