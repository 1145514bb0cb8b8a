package transport

import (
	"context"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/certs"
	"dmalloc/internal/testing/memnet"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// forwarded is three nodes in virtual time, and a client whose seed leads to one of them.
type forwarded struct {
	*network
	hosts     []*memnet.Host
	client    *Transport
	backend   atomic.Uint32 // where the seed leads
	routed    atomic.Bool   // the nodes' own addresses work
	seedDials atomic.Int32
	hangUps   atomic.Int32 // so many connections to the seed are closed without a reply
}

func newForwarded(t *testing.T, change func(*Config)) *forwarded {
	f, wires := &forwarded{}, memnet.New()
	f.network = newNetwork(t, 3, nil, func(c *Config) {
		_ = c.Listener.Close()
		host := wires.NewHost()
		c.Listener, _ = host.Listen(0)
		if c.Dial, f.hosts = host.Dial, append(f.hosts, host); change != nil {
			change(c)
		}
	})
	host := wires.NewHost()
	f.client = start(t, Config{Self: message.NoNode, Dial: func(ctx context.Context, address string) (net.Conn, error) {
		if address == "seed" {
			f.seedDials.Add(1)
			if f.hangUps.Add(-1) >= 0 {
				near, far := net.Pipe()
				go func() { _, _ = readHello(far); _ = far.Close() }()
				return near, nil
			}
			address = f.peers[message.NodeID(f.backend.Load())].Address
		} else if !f.routed.Load() {
			return nil, syscall.EHOSTUNREACH
		}
		return host.Dial(ctx, address)
	}})
	if _, err := f.client.Enter(t.Context(), "seed"); err != nil {
		t.Fatal(err)
	}
	f.client.SetSeeds([]string{"seed"})
	f.client.SetPeers(f.peers)
	return f
}

// reaches reports whether a node answers one of a few requests.
func (f *forwarded) reaches(to message.NodeID) bool {
	for range 8 {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		_, err := f.client.Call(ctx, to, request(1, ""), nil)
		<-ctx.Done()
		if cancel(); err == nil {
			return true
		}
	}
	return false
}

// TRANSPORT15
func TestSeedsRelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newForwarded(t, nil)
		mustCall(t, f.client, 2, request(1, ""))
		expectRefusal := func(to message.NodeID) {
			t.Helper()
			if _, err := f.client.Call(t.Context(), to, request(1, ""), nil); linkError(t, err).Sent {
				t.Fatal(err)
			}
		}
		expectRefusal(7) // not a member
		if f.nodes[0].SetFault(2, LinkFault{Cut: true}); f.reaches(2) {
			t.Fatal("a request crossed a partition")
		}
		if f.backend.Store(1); !f.reaches(2) {
			t.Fatal("the client stays with a relay that is cut off")
		}

		f.routed.Store(true)
		time.Sleep(recheckBackoff.Max)
		before := stat(f.nodes[1], relayed)
		if mustCall(t, f.client, 2, request(1, "")); stat(f.nodes[1], relayed) != before {
			t.Fatal("the client relays although the node's address works")
		}
		if open := stat(f.client, connectionsOpened) - stat(f.client, connectionsClosed); open != 2 {
			t.Fatalf("%d connections are open for 2 nodes", open)
		}

		f.routed.Store(false)
		f.hosts[2].DropConnections()
		f.hosts[2].Boot()
		time.Sleep(time.Second)
		dials := f.seedDials.Load()
		if expectRefusal(2); f.seedDials.Load() != dials {
			t.Fatal("a failover waits for a seed")
		}
		if !f.reaches(2) {
			t.Fatal("the client does not go back to the seed")
		}
	})
}

// With ssh -L, the forwarded port may equal one node's own address.
func TestReturningNodeIsFoundThroughSeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newForwarded(t, nil)
		f.client.inside.Store(true)
		f.nodes[0].SetFault(2, LinkFault{Cut: true})
		for range 5 {
			f.reaches(2)
		}
		if f.nodes[0].SetFault(2, LinkFault{}); !f.reaches(2) {
			t.Fatal("the node still seems to be down")
		}
	})
}

func TestRelayedRequestMayTakeMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newForwarded(t, func(c *Config) {
			c.Handle = func(_ context.Context, _ Peer, m *message.Message, reply func(*message.Message)) {
				time.AfterFunc(time.Duration(m.Value)*time.Minute, func() { reply(m.Answer(message.Done, "")) })
			}
		})
		if _, err := f.client.Call(t.Context(), 2, request(3, ""), nil); err != nil {
			t.Fatal(err)
		}
	})
}

func TestSeedKeepsRoleAndCluster(t *testing.T) {
	w, other := roleNetwork(t), newNetwork(t, 2, nil, func(c *Config) { c.Cluster++ })
	c := start(t, Config{Self: message.NoNode, Keys: []auth.Key{auth.KeyOf("reader")}})
	if _, err := c.Enter(testContext(t), w.peers[1].Address); err != nil {
		t.Fatal(err)
	}
	c.SetSeeds([]string{other.peers[0].Address, w.peers[1].Address})
	c.SetPeers(other.peers)
	if a := mustCall(t, c, 0, request(1, "")); a.Text != RoleReader.String() { // node 0 trusts the relay's Unix user
		t.Errorf("the request came from %q", a.Text)
	}
}

// TRANSPORT16
func TestHealthCheckNeedsNoCredentials(t *testing.T) {
	for _, secure := range []*TLS{nil, loadTLS(t, makeCerts(t, 1), certs.Node(0))} {
		w := newNetwork(t, 2, nil, func(c *Config) { c.TLS, c.Ready = secure, func() bool { return c.Self == 0 } })
		for _, c := range []struct {
			node            message.NodeID
			request, status string
		}{
			{0, "GET /readyz", "200"}, {0, "HEAD /readyz", "200"}, {1, "GET /readyz", "503"}, {1, "OPTIONS /healthz", "200"},
			{1, "OPTIONS /healthz?x=1", "200"}, {1, "GET /readyz?verbose", "503"},
			{0, "GET /readyzz", "421"}, {0, "GET /metrics", "421"}, {0, "GET /", "421"},
		} {
			s := dialRaw(t, w.peers[c.node].Address)
			s.send([]byte(c.request + " HTTP/1.0\r\n\r\n"))
			got, _ := io.ReadAll(s)
			head, body, _ := strings.Cut(string(got), "\r\n\r\n")
			if !strings.HasPrefix(head, "HTTP/1.1 "+c.status) || c.status != "421" && body != "" {
				t.Errorf("%+v, TLS %t: %q", c, secure != nil, got)
			}
		}
	}
}

func TestBalancerChoosesDeadNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newForwarded(t, nil)
		for dead, works := range map[int32]bool{2: true, 100: false} {
			f.hangUps.Store(dead)
			if _, err := f.client.Identify(t.Context(), "seed"); (err == nil) != works {
				t.Errorf("after %d dead nodes: %v", dead, err)
			}
		}
		f.hangUps.Store(seedAttempts)
		mustCall(t, f.client, 2, request(1, ""))
	})
}

func TestEnterPassesHungBackends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newForwarded(t, nil)
		var dials atomic.Int32
		client := start(t, Config{Self: message.NoNode, Dial: func(ctx context.Context, address string) (net.Conn, error) {
			if dials.Add(1) < seedAttempts {
				hung, _ := net.Pipe()
				return hung, nil
			}
			return f.client.cfg.Dial(ctx, address)
		}})
		begin := time.Now()
		if _, err := client.Enter(t.Context(), "seed"); err != nil || time.Since(begin) > time.Second {
			t.Fatalf("%v after %v", err, time.Since(begin))
		}
		mustCall(t, client, 0, request(1, ""))
	})
}
