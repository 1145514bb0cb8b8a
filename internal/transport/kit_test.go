package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"runtime"
	"sync"
	"testing"
	"time"

	"dmalloc/message"
)

const testCluster = 0xc1

// testTimeout is how long a test waits for an expected event. A passing test never waits that long.
const testTimeout = 20 * time.Second

func testContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

// eventually polls until ok returns true, and fails the test after testTimeout.
func eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(testTimeout); !ok(); runtime.Gosched() {
		if time.Now().After(end) {
			t.Fatalf("not within %v: %s", testTimeout, what)
		}
	}
}

// receive waits for a value that another goroutine sends.
func receive[T any](t testing.TB, ch <-chan T, what string) T {
	t.Helper()
	select {
	case v := <-ch:
		return v
	case <-time.After(testTimeout):
		t.Fatalf("not within %v: %s", testTimeout, what)
		panic("unreachable")
	}
}

func listen(t testing.TB) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func start(t testing.TB, cfg Config) *Transport {
	t.Helper()
	tr, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = tr.Close() })
	return tr
}

// echo replies with the request's data and value, after an ALIVE if the request asks for one.
func echo(_ context.Context, _ Peer, m *message.Message, reply func(*message.Message)) {
	if m.Flags&message.NeedCallback != 0 {
		alive := m.Answer(message.Done, "")
		alive.Op = message.ALIVE
		reply(alive)
	}
	a := m.Answer(message.Done, "")
	a.Data, a.Value, a.Final = m.Data, m.Value, m.Source
	reply(a)
}

// network is a set of nodes that know each other's addresses.
type network struct {
	nodes []*Transport
	peers map[message.NodeID]Peer
}

func newNetwork(t testing.TB, n int, edges []message.Edge, change func(*Config)) *network {
	t.Helper()
	w := &network{peers: map[message.NodeID]Peer{}}
	for i := range n {
		cfg := Config{Self: message.NodeID(i), Cluster: testCluster, Incarnation: 1, Listener: listen(t), Handle: echo}
		if change != nil {
			change(&cfg)
		}
		w.peers[cfg.Self] = Peer{Address: cfg.Listener.Addr().String(), Incarnation: cfg.Incarnation}
		w.nodes = append(w.nodes, start(t, cfg))
	}
	for _, tr := range w.nodes {
		tr.SetPeers(w.peers)
		tr.SetTopology(n, edges)
	}
	return w
}

// client returns a client that knows the addresses of only the given nodes.
func (w *network) client(t testing.TB, nodes ...message.NodeID) *Transport {
	t.Helper()
	c := start(t, Config{Self: message.NoNode, Cluster: testCluster})
	peers := map[message.NodeID]Peer{}
	for _, n := range nodes {
		peers[n] = w.peers[n]
	}
	c.SetPeers(peers)
	return c
}

func request(value uint64, data string) *message.Message {
	m := message.New(message.TEST)
	m.Value, m.Data = value, []byte(data)
	return m
}

// mustCall sends a request and fails the test if there is no reply.
func mustCall(t testing.TB, tr *Transport, to message.NodeID, m *message.Message) *message.Message {
	t.Helper()
	a, err := tr.Call(testContext(t), to, m, nil)
	if err != nil {
		t.Fatalf("call node %s: %v", to, err)
	}
	return a
}

// stat returns the value of a counter.
func stat(tr *Transport, c counter) uint64 { return tr.counters[c].Load() }

// accepted returns the number of accepted connections that are past their handshake.
func accepted(tr *Transport) int {
	tr.admissions.mu.Lock()
	defer tr.admissions.mu.Unlock()
	return tr.admissions.peers + len(tr.admissions.clients)
}

// linkError returns err as a *LinkError, and fails the test if it is not one.
func linkError(t testing.TB, err error) *LinkError {
	t.Helper()
	var e *LinkError
	if !errors.As(err, &e) {
		t.Fatalf("%v is no LinkError", err)
	}
	return e
}

// rawConn is a connection on which the test writes the protocol's bytes itself.
type rawConn struct {
	t testing.TB
	net.Conn
}

func dialRaw(t testing.TB, address string) rawConn {
	t.Helper()
	nc, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	_ = nc.SetDeadline(time.Now().Add(testTimeout))
	return rawConn{t, nc}
}

func (s rawConn) send(b []byte) {
	s.t.Helper()
	if _, err := s.Write(b); err != nil {
		s.t.Fatal(err)
	}
}

func (s rawConn) handshake(h hello) {
	s.t.Helper()
	s.send(h.frame().append(nil))
	if _, err := readHello(s); err != nil {
		s.t.Fatal(err)
	}
}

// expectClosed discards input until the peer closes the connection, and fails the test if it does not.
func (s rawConn) expectClosed() {
	s.t.Helper()
	_, err := io.Copy(io.Discard, s)
	var late net.Error
	if errors.As(err, &late) && late.Timeout() {
		s.t.Fatal("the connection was not closed")
	}
}

func clientHello() hello {
	return stateFormat(hello{from: message.NoNode, to: message.NoNode, version: Version, cluster: testCluster})
}

func nodeHello(n message.NodeID, c class, incarnation uint64) hello {
	return hello{from: n, to: message.NoNode, version: Version, class: c, cluster: testCluster, incarnation: incarnation}
}

// heldRequests provides a Config.Handle that holds requests until the test replies to them.
type heldRequests struct {
	mu   sync.Mutex
	held []func()
}

func (g *heldRequests) handle(_ context.Context, _ Peer, m *message.Message, reply func(*message.Message)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.held = append(g.held, func() { reply(m.Answer(message.Done, "")) })
}

func (g *heldRequests) count() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.held)
}
