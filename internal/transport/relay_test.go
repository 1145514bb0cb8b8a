package transport

import (
	"context"
	"reflect"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/message"
)

func lineTopology() []message.Edge { return edges(0, 1, 1, 2, 2, 3) }

func traced() *message.Message {
	m := request(5, "over")
	m.Flags |= message.Traced | message.NeedCallback
	return m
}

func TestRelayOverALine(t *testing.T) {
	paths := make(chan []message.NodeID, 10)
	w := newNetwork(t, 4, lineTopology(), func(c *Config) {
		c.Handle = func(ctx context.Context, p Peer, m *message.Message, reply func(*message.Message)) {
			paths <- m.Path
			echo(ctx, p, m, reply)
		}
	})
	for _, c := range []struct {
		name     string
		from     *Transport
		to       message.NodeID
		path     []message.NodeID
		answerer message.NodeID
	}{
		{"to the other end", w.nodes[0], 3, []message.NodeID{1, 2}, 3},
		{"and back", w.nodes[3], 0, []message.NodeID{2, 1}, 0},
		{"next door", w.nodes[1], 2, nil, 2},
		{"a client of the first", w.client(t, 0), 3, []message.NodeID{0, 1, 2}, 3},
		{"a client of the last", w.client(t, 3), 2, []message.NodeID{3}, 2},
		{"a client at its node", w.client(t, 1), 1, nil, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			var alive atomic.Int32
			a, err := c.from.Call(testContext(t), c.to, traced(), func() { alive.Add(1) })
			if err != nil {
				t.Fatal(err)
			}
			if got := receive(t, paths, "the request"); !reflect.DeepEqual(got, c.path) {
				t.Errorf("request came by %v, want %v", got, c.path)
			}
			if !reflect.DeepEqual(a.Path, c.path) || a.Source != c.answerer || a.Value != 5 || string(a.Data) != "over" {
				t.Errorf("answer %v by %v, want %v", a, a.Path, c.path)
			}
			if alive.Load() != 1 {
				t.Errorf("%d ALIVE", alive.Load())
			}
			if c.from.Heard(c.to).IsZero() {
				t.Error("the answerer was not heard")
			}
		})
	}
	m := traced()
	m.Flags = 0
	if a := mustCall(t, w.nodes[0], 3, m); a.Path != nil || receive(t, paths, "the request") != nil {
		t.Error("a path that nobody asked for")
	}
	if stat(w.nodes[1], relayed) == 0 || stat(w.nodes[3], malformedFrames) != 0 {
		t.Error("node 1 relayed nothing, or node 3 saw garbage")
	}
}

func TestClientReachesAllNodesThroughOne(t *testing.T) {
	w := newNetwork(t, 5, nil, nil)
	c := w.client(t, 2)
	for to := range message.NodeID(5) {
		if a := mustCall(t, c, to, request(uint64(to), "x")); a.Value != uint64(to) || a.Source != to {
			t.Errorf("node %d: %v", to, a)
		}
	}
	if got := c.Path(4); !reflect.DeepEqual(got, []message.NodeID{2, 4}) {
		t.Errorf("path %v", got)
	}
}

func TestRelayReportsUnreachableNode(t *testing.T) {
	w := newNetwork(t, 4, lineTopology(), nil)
	mustCall(t, w.nodes[0], 2, request(1, "x"))
	_ = w.nodes[3].Close()
	for _, from := range []*Transport{w.nodes[0], w.client(t, 0)} {
		eventually(t, "a relay says that node 3 is gone", func() bool {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			_, err := from.Call(ctx, 3, request(1, "x"), nil)
			return linkError(t, err).Code == message.Unavailable
		})
	}
	// The failure of a chunk is reported too.
	if e := linkError(t, w.nodes[0].SendChunk(testContext(t), 3, 1, []byte("x"))); e.Code != message.Unavailable {
		t.Fatal(e)
	}
}

func TestDownNodesRelayNothing(t *testing.T) {
	w := newNetwork(t, 4, edges(0, 1, 1, 3, 0, 2, 2, 3), nil)
	if a := mustCall(t, w.nodes[0], 3, traced()); !reflect.DeepEqual(a.Path, []message.NodeID{1}) {
		t.Fatal(a)
	}
	w.nodes[0].SetDown(map[message.NodeID]bool{1: true, 2: false})
	if a := mustCall(t, w.nodes[0], 3, traced()); !reflect.DeepEqual(a.Path, []message.NodeID{2}) {
		t.Fatal(a)
	}
	mustCall(t, w.nodes[0], 1, traced()) // it can still be addressed
	w.nodes[0].SetDown(map[message.NodeID]bool{1: true, 2: true})
	_, err := w.nodes[0].Call(testContext(t), 3, traced(), nil)
	if e := linkError(t, err); e.Code != message.Unavailable || e.MaybeSent() || w.nodes[0].Path(3) != nil {
		t.Fatal(err)
	}
	w.nodes[0].SetDown(nil)
	mustCall(t, w.nodes[0], 3, traced())
}

// Two nodes with contradictory topologies must not bounce a frame between them forever.
func TestRoutingLoopIsDetected(t *testing.T) {
	w := newNetwork(t, 3, nil, nil)
	w.nodes[0].SetTopology(3, edges(0, 1, 1, 2))
	w.nodes[1].SetTopology(3, edges(1, 0, 0, 2))
	w.nodes[0].Start(2, request(1, "x"), nil, func(*message.Message, error) {})
	eventually(t, "the loop is noticed", func() bool { return stat(w.nodes[0], unroutable)+stat(w.nodes[1], unroutable) == 1 })
	if n := stat(w.nodes[0], relayed) + stat(w.nodes[1], relayed); n != 1 {
		t.Errorf("the frame was passed on %d times; it came back to who sent it after one", n)
	}
}

func TestProxiedRequestLimit(t *testing.T) {
	g := &heldRequests{}
	w := newNetwork(t, 2, nil, func(c *Config) {
		c.Limits.Proxied = 3
		c.Handle = g.handle
	})
	c := w.client(t, 0)
	results := make(chan error, 10)
	for range 4 {
		c.Start(1, request(1, "x"), nil, func(_ *message.Message, err error) { results <- err })
	}
	if e := linkError(t, receive(t, results, "a refusal")); e.Code != message.Busy || e.MaybeSent() {
		t.Fatal(e)
	}
	eventually(t, "three arrive", func() bool { return g.count() == 3 })
	for _, answer := range g.held {
		answer()
	}
	for range 3 {
		if err := receive(t, results, "an answer"); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "there is room again", func() bool {
		c.Start(1, request(1, "x"), nil, func(_ *message.Message, err error) {})
		return g.count() > 3
	})
}

// A node that dies with a request may have executed it, and the relay must pass that doubt on (TRANSPORT5).
func TestRelayReportsDeliveredRequestAsSent(t *testing.T) {
	g := &heldRequests{}
	w := newNetwork(t, 2, nil, func(c *Config) { c.Handle = g.handle })
	results := make(chan error, 1)
	w.client(t, 0).Start(1, request(1, "x"), nil, func(_ *message.Message, err error) { results <- err })
	eventually(t, "the request arrives", func() bool { return g.count() == 1 })

	w.nodes[1].Close()

	e := linkError(t, receive(t, results, "the failure"))
	if !e.MaybeSent() {
		t.Errorf("the request failed with %q, want an error that says that it may have arrived", e)
	}
}

// A request that could not be proxied does not count against Limits.Proxied.
func TestFailedRelaysAreNotCounted(t *testing.T) {
	w := newNetwork(t, 1, nil, func(c *Config) { c.Limits.Proxied = 3 })
	c := w.client(t, 0)
	for range 10 {
		_, err := c.Call(testContext(t), 1, request(1, "x"), nil)
		if e := linkError(t, err); e.Code != message.Unavailable || e.MaybeSent() {
			t.Fatal(err)
		}
	}
}

func TestProxiedRequestsExpire(t *testing.T) {
	p := newPendingTable(10)
	failed := 0
	w := func(local bool, began int64) *pendingRequest {
		return &pendingRequest{queue: newQueue(1), waiter: failCounter{&failed}, to: 1, local: local, started: began}
	}
	for i := range 10 {
		if _, ok := p.add(w(i%2 == 0, 1)); !ok {
			t.Fatal("no room")
		}
	}
	if _, ok := p.add(w(true, 2)); ok {
		t.Fatal("room for an eleventh")
	}
	if _, ok := p.add(w(true, 2+proxiedTimeout)); !ok || failed != 5 || len(p.requests) != 6 {
		t.Fatalf("%v: %d expired, %d wait", ok, failed, len(p.requests))
	}
	if n := p.numProxied.Load(); n != 0 {
		t.Fatalf("%d requests of others are counted, and there are none", n)
	}
}

type failCounter struct{ n *int }

func (failCounter) alive(frame)       {}
func (failCounter) reply(frame)       {}
func (f failCounter) fail(*LinkError) { *f.n++ }

// A proxied request records its start time, because it can expire. So does any request made while one is in flight, because that
// timestamp drives the scan for expired requests. Other requests do not read the clock.
func TestStartTimeIsRecordedOnlyWhileProxying(t *testing.T) {
	w := newNetwork(t, 2, edges(0, 1), func(c *Config) {
		c.Handle = func(context.Context, Peer, *message.Message, func(*message.Message)) {} // nothing is ever answered
	})
	n := w.nodes[0]
	began := func() (local, proxied []int64) {
		n.pending.mu.Lock()
		defer n.pending.mu.Unlock()
		for _, w := range n.pending.requests {
			if w.local {
				local = append(local, w.started)
			} else {
				proxied = append(proxied, w.started)
			}
		}
		return local, proxied
	}
	first := n.Start(1, request(1, "alone"), nil, func(*message.Message, error) {})
	if local, _ := began(); len(local) != 1 || local[0] != 0 {
		t.Errorf("alone, requests began at %d", local)
	}
	first()
	w.client(t, 0).Start(1, request(2, "a client's"), nil, func(*message.Message, error) {})
	eventually(t, "the client's request is passed on", func() bool { _, proxied := began(); return len(proxied) == 1 })
	defer n.Start(1, request(3, "beside it"), nil, func(*message.Message, error) {})()
	if local, proxied := began(); len(local) != 1 || local[0] == 0 || proxied[0] == 0 {
		t.Errorf("beside a client's, requests began at %d, the client's at %d", local, proxied)
	}
}
