package transport

import (
	"context"
	"testing"

	"dmalloc/certs"
	"dmalloc/message"
)

// sender is what Handle learned about the sender of a request.
type sender struct {
	role   Role
	source message.NodeID
}

// recordSenders installs a Handle that sends each request's sender to ch and then replies.
func recordSenders(ch chan sender) func(*Config) {
	return func(c *Config) {
		c.Handle = func(ctx context.Context, p Peer, m *message.Message, reply func(*message.Message)) {
			ch <- sender{p.Role, m.Source}
			echo(ctx, p, m, reply)
		}
	}
}

// TRANSPORT6: a proxied request keeps the client's role over any number of hops, and its reply reaches the client.
func TestProxiedRequestsKeepClientRole(t *testing.T) {
	ch := make(chan sender, 10)
	w := newNetwork(t, 4, lineTopology(), recordSenders(ch))
	plainClient := func(n message.NodeID) *Transport {
		c := start(t, Config{Self: message.NoNode})
		c.SetPeers(map[message.NodeID]Peer{n: w.peers[n]})
		return c
	}
	for _, c := range []struct {
		name string
		by   *Transport
		to   message.NodeID
		want sender
	}{
		{"a client next to it", plainClient(2), 2, sender{RoleClient, message.NoNode}},
		{"a client through one node", plainClient(1), 2, sender{RoleClient, message.NoNode}},
		{"a client through three", plainClient(0), 3, sender{RoleClient, message.NoNode}},
		{"the launcher next to it", w.client(t, 2), 2, sender{RoleLauncher, message.NoNode}},
		{"the launcher through three", w.client(t, 0), 3, sender{RoleLauncher, message.NoNode}},
		{"a node", w.nodes[1], 2, sender{RoleNode, 1}},
		{"a node through two", w.nodes[0], 3, sender{RoleNode, 0}},
	} {
		a := mustCall(t, c.by, c.to, traced())
		if got := receive(t, ch, "the request"); got != c.want {
			t.Errorf("%s: %v as node %v, want %v", c.name, got.role, got.source, c.want)
		}
		if a.Value != 5 || a.Source != c.to || a.Target != c.want.source {
			t.Errorf("%s: answered %v", c.name, a)
		}
	}
}

// With TLS, the certificate identifies the launcher. Knowing the cluster's ID does not.
func TestRolesByCertificate(t *testing.T) {
	ch := make(chan sender, 10)
	dir := makeCerts(t, 2)
	w := newNetwork(t, 2, edges(0, 1), func(c *Config) { withTLS(t, dir)(c); recordSenders(ch)(c) })
	for role, want := range map[certs.Role]Role{certs.Client: RoleClient, certs.Launcher: RoleLauncher, certs.Node(1): RoleCandidate} {
		for to := range message.NodeID(2) {
			c := start(t, Config{Self: message.NoNode, Cluster: testCluster, TLS: loadTLS(t, dir, role)})
			c.SetPeers(map[message.NodeID]Peer{0: w.peers[0]})
			mustCall(t, c, to, request(1, "x"))
			if got := receive(t, ch, "the request"); got != (sender{want, message.NoNode}) {
				t.Errorf("%s at node %s: %v as node %v, want %v", role, to, got.role, got.source, want)
			}
		}
	}
	mustCall(t, w.nodes[1], 0, request(1, "x"))
	if got := receive(t, ch, "the request"); got != (sender{RoleNode, 1}) {
		t.Errorf("node 1: %v", got)
	}
}

// A client may not send a proxied frame, and a node's proxied frame must carry a client's role.
func TestInvalidProxiedFrames(t *testing.T) {
	w := newNetwork(t, 1, nil, nil)
	for _, c := range []struct {
		name  string
		hello hello
		frame frame
	}{
		{"a client that passes on", clientHello(), frame{kind: kindProxied, src: message.NoNode, dst: 0, payload: []byte{byte(RoleLauncher), 1}}},
		{"no role", nodeHello(1, classMessage, 1), frame{kind: kindProxied, src: 1, dst: 0}},
		{"a node's role", nodeHello(1, classMessage, 1), frame{kind: kindProxied, src: 1, dst: 0, payload: []byte{byte(RoleNode), 1}}},
	} {
		was := stat(w.nodes[0], malformedFrames)
		s := dialRaw(t, w.peers[0].Address)
		s.handshake(c.hello)
		s.send(c.frame.append(nil))
		s.expectClosed()
		eventually(t, c.name+" is counted", func() bool { return stat(w.nodes[0], malformedFrames) > was })
	}
}
