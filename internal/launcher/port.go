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
	launcher  atomic.Pointer[Launcher]
}

// Listen opens the port on loopback. It is called before Start, because nodes receive the address in their configuration. tokens
// is Config.Tokens.
func Listen(o client.Options, tokens [][]byte) (*Port, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, message.Errorf(message.Unavailable, "the launcher cannot listen on loopback: %v", err)
	}
	p := &Port{listener: l}
	p.transport, err = transport.New(transport.Config{Self: client.LauncherID, Listener: l, TLS: o.LauncherTLS(),
		Guard: auth.NewGuard(tokens), Realm: transport.LauncherRealm,
		Handle: func(_ context.Context, _ transport.Peer, m *message.Message, reply func(*message.Message)) {
			if l := p.launcher.Load(); l != nil {
				l.handleRequest(m, message.NoNode, reply)
				return
			}
			reply(fromLauncher(m.Answer(message.Unavailable, "the cluster is still starting; try again")))
		}})
	if err != nil {
		_ = l.Close()
		return nil, err
	}
	return p, nil
}

// Address returns the address that the port listens on.
func (p *Port) Address() string { return p.listener.Addr().String() }

// Serve starts passing requests to l.
func (p *Port) Serve(l *Launcher) { p.launcher.Store(l) }

// Close closes the port. Requests in progress are not canceled until their launcher closes.
func (p *Port) Close() { _ = p.transport.Close() }
