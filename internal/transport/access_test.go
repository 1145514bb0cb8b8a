package transport

import (
	"context"
	"strings"
	"testing"

	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// roleNetwork has node 0 on this machine and node 1 on another. Both answer with the sender's role.
func roleNetwork(t *testing.T) *network {
	entry := func(token, rest string) []byte { key := auth.KeyOf(token); return append(key[:], rest...) }
	guard := auth.NewGuard([][]byte{entry("reader", "role:read-only"), entry("writer", "role:read-write"), entry("page", "documents:todo"), entry("admin", "")})
	return newNetwork(t, 2, nil, func(c *Config) {
		c.Guard, c.Limits.HandshakeTimeout, c.Limits.Dial = guard, testTimeout, testTimeout
		c.Handle = func(_ context.Context, from Peer, m *message.Message, reply func(*message.Message)) {
			reply(m.Answer(message.Done, from.Role.String()))
		}
		if c.Self == 1 {
			c.Listener = farListener{c.Listener}
		}
	})
}

// TRANSPORT12
func TestRolesLimitRequests(t *testing.T) {
	w := roleNetwork(t)
	for token, role := range map[string]Role{"reader": RoleReader, "writer": RoleWriter} {
		for entry := range message.NodeID(2) { // the other node gets the requests through a relay
			c := start(t, Config{Self: message.NoNode, Cluster: testCluster, Keys: []auth.Key{auth.KeyOf(token)}}) // as the launcher would
			if who, err := c.Identify(testContext(t), w.peers[entry].Address); err != nil || who.Guard != nil {
				t.Fatalf("%s at node %s: Identify = %+v, %v", token, entry, who, err)
			}
			c.SetPeers(map[message.NodeID]Peer{entry: w.peers[entry]})
			for op := message.NONE; op.Valid(); op++ {
				for to := range message.NodeID(2) {
					m := message.New(op)
					a := mustCall(t, c, to, m)
					refused := a.Status == message.Forbidden && strings.Contains(a.Text, "has the role "+role.Access().String())
					if permitted := role.Access() >= m.Needs(); permitted && a.Text != role.String() || !permitted && !refused {
						t.Errorf("%s sends %s through node %s to node %s: %s, %q", token, op, entry, to, a.Status, a.Text)
					}
				}
			}
		}
	}
}

func TestLimitedTokenIsNoNodeKey(t *testing.T) {
	w := roleNetwork(t)
	c := start(t, Config{Self: 2, Cluster: testCluster, Incarnation: 1, Keys: []auth.Key{auth.KeyOf("writer")}})
	c.SetPeers(w.peers)
	c.SetTopology(3, nil)
	if _, err := c.Call(testContext(t), 1, request(1, ""), nil); err == nil || !strings.Contains(err.Error(), "a node requires admin") {
		t.Errorf("Call = %v", err)
	}
	if keys := w.nodes[0].Keys(); len(keys) != 1 || keys[0] != auth.KeyOf("admin") {
		t.Errorf("a node presents %d keys", len(keys))
	}
}

// Only a token with a role limits the cluster's own user.
func TestOwnUserKeepsFullAccessWithOtherTokens(t *testing.T) {
	w := roleNetwork(t)
	for _, token := range []string{"admin", "page", "wrong"} {
		c := start(t, Config{Self: message.NoNode, Keys: []auth.Key{auth.KeyOf(token)}})
		if who, err := c.Identify(testContext(t), w.peers[0].Address); err != nil || who.Guard == nil {
			t.Fatalf("%s: Identify = %+v, %v", token, who, err)
		}
		c.SetPeers(w.peers)
		for to := range message.NodeID(2) {
			if a := mustCall(t, c, to, message.New(message.DIE)); a.Text != RoleClient.String() {
				t.Errorf("%s at node %s: %q", token, to, a.Text)
			}
		}
	}
}
