package cluster

import (
	"context"
	"net"
	"sync/atomic"

	"dmalloc/client"
	"dmalloc/internal/transport"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// Port is where the launcher takes orders from programs on its own machine: shells that connect later, and Go clients.
// Nodes, and by them programs on other machines, use the pipes of the nodes instead (pipe.go). Section 13 of package
// message, and its order.go, say what can be asked.
type Port struct {
	transport *transport.Transport
	listener  net.Listener
	launcher  atomic.Pointer[Launcher]
}

// Listen opens the port on loopback, before there is a launcher: nodes are told of it when they start. tokens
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

// Address is where it listens.
func (p *Port) Address() string { return p.listener.Addr().String() }

// Serve begins to take orders for a launcher.
func (p *Port) Serve(l *Launcher) { p.launcher.Store(l) }

// Close ends the port. Orders that came through it end with their launcher.
func (p *Port) Close() { _ = p.transport.Close() }
