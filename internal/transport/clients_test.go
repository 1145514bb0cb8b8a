package transport

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/testing/memnet"
	"dmalloc/message"
)

// crowdedNode is a node to which a test connects many others.
type crowdedNode struct {
	*Transport
	network *memnet.Network
	address string
}

// unanswered is the Value of a request that a crowdedNode holds for ever. It answers any other with Size bytes.
const unanswered = 2

func newCrowdedNode(t *testing.T, connections int) *crowdedNode {
	network := memnet.New()
	l, err := network.NewHost().Listen(0)
	if err != nil {
		t.Fatal(err)
	}
	data := make([]byte, message.MaxData)
	handle := func(_ context.Context, _ Peer, m *message.Message, reply func(*message.Message)) {
		if m.Value != unanswered {
			a := m.Answer(message.Done, "")
			a.Data = data[:m.Size]
			reply(a)
		}
	}
	node := start(t, Config{Self: 0, Cluster: testCluster, Listener: l, Handle: handle, Limits: Limits{Connections: connections}})
	return &crowdedNode{node, network, l.Addr().String()}
}

func (n *crowdedNode) dialer(t *testing.T, self message.NodeID, host *memnet.Host) *Transport {
	tr := start(t, Config{Self: self, Cluster: testCluster, Dial: host.Dial})
	tr.SetPeers(map[message.NodeID]Peer{0: {Address: n.address}})
	return tr
}

func (n *crowdedNode) client(t *testing.T) *Transport {
	return n.dialer(t, message.NoNode, n.network.NewHost())
}

// TRANSPORT23.
func TestBusyClientsKeepOutClientsButNoNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newCrowdedNode(t, 3)
		for range 3 {
			node.client(t).Start(0, request(unanswered, ""), nil, func(*message.Message, error) {})
		}
		time.Sleep(10 * time.Second)

		if _, err := node.client(t).Call(t.Context(), 0, request(1, ""), nil); err == nil || stat(node.Transport, idleClosed) != 0 {
			t.Errorf("a fourth client got %v, and %d were evicted; want a refusal, and none", err, stat(node.Transport, idleClosed))
		}
		mustCall(t, node.dialer(t, 1, node.network.NewHost()), 0, request(1, ""))
	})
}

// TRANSPORT23.
func TestLongestIdleClientMakesSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newCrowdedNode(t, 3)
		waiting, oldest, recent := node.client(t), node.client(t), node.client(t)
		waiting.Start(0, request(unanswered, ""), nil, func(*message.Message, error) {})
		for _, c := range []*Transport{recent, oldest, recent, node.client(t)} {
			time.Sleep(5 * time.Second)
			mustCall(t, c, 0, request(1, ""))
		}

		time.Sleep(5 * time.Second)
		if !waiting.Connected(0) || oldest.Connected(0) || !recent.Connected(0) {
			t.Errorf("connected: the waiting client %t, the longest idle %t, the other %t; want all but the longest idle",
				waiting.Connected(0), oldest.Connected(0), recent.Connected(0))
		}
		mustCall(t, oldest, 0, request(1, "")) // it notices nothing
		if got := node.ClientConnections(); got.Open != got.Limit {
			t.Errorf("%d connections are open, want %d", got.Open, got.Limit)
		}
	})
}

// TRANSPORT2. Each connection's own limit would allow 640 MiB.
func TestSlowReadersShareOneBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newCrowdedNode(t, 100)
		for range 20 {
			reader := node.dialer(t, message.NoNode, node.network.NewHostBehind(memnet.Link{Bandwidth: megabit, Burst: 1500}))
			for range 40 {
				reader.Start(0, transfer(0, message.MaxData), nil, func(*message.Message, error) {})
			}
			time.Sleep(100 * time.Millisecond)
		}

		if held := node.replies.used.Load(); held > maxQueuedReplies || held < maxQueuedReplies/2 {
			t.Errorf("the node holds %d bytes of replies, want most of %d", held, maxQueuedReplies)
		}
		if a := mustCall(t, node.client(t), 0, transfer(0, 100_000)); a.Status != message.Done {
			t.Errorf("another client's read got %v, want its data", a.Err())
		}
	})
}
