package transport

import (
	"context"
	"errors"
	"net"
	"testing"

	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// farConn hides its addresses, so that its peer counts as another machine.
type farConn struct{ net.Conn }

func (farConn) RemoteAddr() net.Addr { return &net.IPAddr{} }

type farListener struct{ net.Listener }

func (l farListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return farConn{c}, err
}

func dialFar(ctx context.Context, address string) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	return farConn{c}, err
}

func testGuard() *auth.Guard {
	full, scoped := auth.KeyOf("admin"), auth.KeyOf("page")
	return auth.NewGuard([][]byte{append(scoped[:], "documents:todo"...), full[:]})
}

// guardedNetwork has node 0 on this machine and node 1 on another.
func guardedNetwork(t *testing.T) *network {
	return newNetwork(t, 2, nil, func(c *Config) {
		c.Guard, c.Limits.Handshakes, c.Limits.Connections, c.Limits.HandshakeTimeout, c.Limits.Dial = testGuard(), 8, 8, testTimeout, testTimeout
		if c.Self == 1 {
			c.Listener, c.Dial = farListener{c.Listener}, dialFar
		}
	})
}

// TRANSPORT11
func TestGuardAdmitsFullTokens(t *testing.T) {
	w := guardedNetwork(t)
	for token, want := range map[string]error{"": auth.ErrNoToken, "wrong": auth.ErrUnknownToken, "page": auth.ErrScopedToken, "admin": nil} {
		cfg := Config{Self: message.NoNode}
		if token != "" {
			cfg.Keys = []auth.Key{auth.KeyOf(token)}
		}
		c := start(t, cfg)
		who, err := c.Identify(testContext(t), w.peers[1].Address)
		if !errors.Is(err, want) || who.Guarded != (want == nil) || who.Guard != nil || err != nil && message.CodeOf(err) != message.Forbidden {
			t.Errorf("token %q: Identify = %+v, %v", token, who, err)
		}
		c.SetPeers(w.peers)
		if _, err := c.Call(testContext(t), 1, request(1, ""), nil); !errors.Is(err, want) {
			t.Errorf("token %q: Call = %v", token, err)
		}
	}
	mustCall(t, w.nodes[0], 1, request(1, "nodes prove their keys"))
}

func TestOwnUserReachesOtherHosts(t *testing.T) {
	w := guardedNetwork(t)
	c := start(t, Config{Self: message.NoNode})
	if who, err := c.Identify(testContext(t), w.peers[0].Address); err != nil || !who.Guarded || len(who.Guard.Tokens()) != 2 {
		t.Fatalf("Identify = %+v, %v", who, err)
	}
	c.SetPeers(w.peers)
	mustCall(t, c, 0, request(1, ""))
	mustCall(t, c, 1, request(1, ""))
}

// A node must not send its log to whoever has taken over the port of a dead peer.
func TestNodeRefusesUnguardedListener(t *testing.T) {
	w := newNetwork(t, 2, nil, func(c *Config) {
		if c.Self == 0 {
			c.Guard, c.Dial = testGuard(), dialFar
		}
	})
	if _, err := w.nodes[0].Call(testContext(t), 1, request(1, ""), nil); !errors.Is(err, auth.ErrImpostor) {
		t.Errorf("Call = %v", err)
	}
}

func TestProofForANodeDoesNotOpenTheLauncher(t *testing.T) {
	w := newNetwork(t, 1, nil, func(c *Config) { c.Guard, c.Realm, c.Listener = testGuard(), LauncherRealm, farListener{c.Listener} })
	c := start(t, Config{Self: message.NoNode, Keys: testGuard().Keys()})
	if _, err := c.Identify(testContext(t), w.peers[0].Address); !errors.Is(err, auth.ErrUnknownToken) {
		t.Errorf("Identify = %v", err)
	}
}

// TRANSPORT3, TRANSPORT11
func TestUnauthenticatedConnectionsLockNobodyOut(t *testing.T) {
	w := guardedNetwork(t)
	for range 30 {
		s := dialRaw(t, w.peers[1].Address)
		s.send(clientHello().frame().append(nil))
		if _, err := readHello(s); !errors.As(err, new(challenge)) {
			t.Fatalf("a hello without a token got %v", err)
		}
	}
	c := start(t, Config{Self: message.NoNode, Keys: testGuard().Keys()})
	c.SetPeers(w.peers)
	mustCall(t, c, 1, request(1, ""))
}

// AUTH4: replacing the tokens closes the connections of those that are gone, and no others. Refusals name the caller.
func TestReplacedTokens(t *testing.T) {
	entry := func(token, role string) []byte { return append(new(auth.KeyOf(token))[:], role...) }
	guard := auth.NewGuard([][]byte{entry("stays", ""), entry("leaves", ""), entry("demoted", "")})
	seen, refused := make(chan context.Context, 8), make(chan string, 64)
	w := newNetwork(t, 1, nil, func(c *Config) {
		c.Guard, c.Listener = guard, farListener{c.Listener}
		c.Handle = func(ctx context.Context, _ Peer, m *message.Message, reply func(*message.Message)) {
			seen <- ctx
			reply(m.Answer(message.Done, ""))
		}
		c.Refused = func(from Peer, request string, _ error) { refused <- from.Credential + "/" + request }
	})
	write := func(token string) error {
		c := start(t, Config{Self: message.NoNode, Keys: []auth.Key{auth.KeyOf(token)}})
		c.SetPeers(w.peers)
		a, err := c.Call(testContext(t), 0, message.New(message.WRITE), nil)
		if err != nil {
			return err
		}
		return a.Err()
	}
	connections := map[string]context.Context{}
	for _, token := range []string{"stays", "leaves", "demoted"} {
		if err := write(token); err != nil {
			t.Fatal(err)
		}
		connections[token] = <-seen
	}
	guard.Replace([][]byte{entry("new", ""), entry("demoted", "role:read-only"), entry("stays", "")})
	<-connections["leaves"].Done()
	<-connections["demoted"].Done()
	if err := errors.Join(connections["stays"].Err(), write("stays"), write("new")); err != nil {
		t.Errorf("a token in the new list does not work: %v", err)
	}
	if err := write("demoted"); message.CodeOf(err) != message.Forbidden || <-refused != "token 2/WRITE" {
		t.Errorf("a token that is now read-only: %v", err)
	}
	if err := write("leaves"); !errors.Is(err, auth.ErrUnknownToken) || <-refused != "/connect" {
		t.Errorf("a revoked token: %v", err)
	}
	if keys := w.nodes[0].Keys(); len(keys) != 2 || keys[0] != auth.KeyOf("new") {
		t.Errorf("the node presents %d keys, or not the new one", len(keys))
	}
}
