package node_test

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/transport"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
	"dmalloc/node"
)

// protection is a combination of --token-file, --certs and --insecure.
type protection struct{ tokens, certs, insecure bool }

// accessCluster is one node on loopback, with the means to connect to it as any caller.
type accessCluster struct {
	*testcluster.Cluster
	protection
	httpAddress  string
	certificates map[string]*certs.Config
}

func startProtected(t *testing.T, p protection) *accessCluster {
	c := &accessCluster{protection: p}
	if p.certs {
		c.certificates = makeCertificates(t)
	}
	configure := func(cfg *node.Config) {
		c.httpAddress = cfg.HTTP.Addr().String()
		cfg.Listener = borderListener{cfg.Listener}
		cfg.HTTP = borderListener{cfg.HTTP}
		cfg.Insecure = p.insecure
		cfg.Certs = c.certificates["own"]
		cfg.Drills = true // otherwise the node forbids faults to everybody
		if p.tokens {
			for _, token := range accessTokens {
				key := auth.KeyOf(token)
				cfg.Tokens = append(cfg.Tokens, append(key[:], strings.TrimPrefix(token, "admin")...))
			}
			cfg.Guard = auth.NewGuard(cfg.Tokens)
		}
	}
	c.Cluster = testcluster.Start(t, testcluster.Config{Nodes: 1, TCP: true, HTTP: true, Node: configure})
	return c
}

// makeCertificates returns the node's own certificate, one of every other kind, and one of another authority.
func makeCertificates(t *testing.T) map[string]*certs.Config {
	own, foreign := t.TempDir(), t.TempDir()
	if err := errors.Join(certs.Make(own, nil, 2), certs.Make(foreign, nil, 1)); err != nil {
		t.Fatal(err)
	}
	must := testcluster.Must[*certs.Config](t)
	all := map[string]*certs.Config{
		"own":      must(certs.Load(own, certs.Node(0))),
		"node":     must(certs.Load(own, certs.Node(1))),
		"launcher": must(certs.Load(own, certs.Launcher)),
		"client":   must(certs.Load(own, certs.Client)),
		"foreign":  must(certs.Load(foreign, certs.Client)),
	}
	for _, role := range []message.Access{message.ReadOnly, message.ReadWrite, message.Admin} {
		dir := testcluster.Must[string](t)(certs.MakeClient(own, role))
		all[role.String()] = must(certs.Load(dir, certs.Client))
	}
	return all
}

// tlsOf returns the TLS settings of a caller. It always trusts the node, so that only the node can refuse the handshake.
func (c *accessCluster) tlsOf(who caller) *tls.Config {
	config := c.certificates["client"].Client().Clone()
	config.GetClientCertificate = nil
	if who.cert != "" {
		config.GetClientCertificate = c.certificates[who.cert].Client().GetClientCertificate
	}
	return config
}

// transportOf returns a transport that reaches the node with a caller's credentials.
func (c *accessCluster) transportOf(t *testing.T, who caller) *transport.Transport {
	cfg := transport.Config{
		Self:   message.NoNode,
		Limits: transport.Limits{HandshakeTimeout: time.Minute, Dial: time.Minute},
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			return c.dial(ctx, who.from, address)
		},
	}
	if who.token != "" {
		cfg.Keys = []auth.Key{auth.KeyOf(who.token)}
	}
	if who.cert != "" {
		cfg.TLS = client.Options{Certs: c.certificates[who.cert]}.TLS()
		cfg.TLS.Client = func() *tls.Config { return c.tlsOf(who) }
	}
	if who.claims >= launcher {
		cfg.Cluster = testcluster.Must[uint64](t)(strconv.ParseUint(c.Settings.Cluster, 16, 64))
	}
	if who.claims == member {
		cfg.Self = 1
	}

	wire := testcluster.Must[*transport.Transport](t)(transport.New(cfg))
	t.Cleanup(func() { _ = wire.Close() })
	wire.SetPeers(map[message.NodeID]transport.Peer{0: {Address: c.Address(0)}})
	wire.SetTopology(2, nil)
	return wire
}

// abroad is the loopback address that stands for another machine.
var abroad = net.IPv4(127, 0, 0, 2)

// dial connects to the node from an origin.
func (c *accessCluster) dial(ctx context.Context, from origin, address string) (net.Conn, error) {
	var d net.Dialer
	switch from {
	case otherMachine:
		d.LocalAddr = &net.TCPAddr{IP: abroad}
	case otherUser:
		d.Control = func(_, _ string, socket syscall.RawConn) error {
			const nobody = 65534
			var chownErr error
			err := socket.Control(func(fd uintptr) { chownErr = syscall.Fchown(int(fd), nobody, nobody) })
			return errors.Join(err, chownErr)
		}
	}
	return d.DialContext(ctx, "tcp", address)
}

// borderListener gives the connections from abroad a peer address for which the kernel has no socket, as for another machine.
type borderListener struct{ net.Listener }

func (l borderListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil && c.RemoteAddr().(*net.TCPAddr).IP.Equal(abroad) {
		c = foreignConn{c.(*net.TCPConn)}
	}
	return c, err
}

type foreignConn struct{ *net.TCPConn }

func (foreignConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: abroad, Port: 1} }
