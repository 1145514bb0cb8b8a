package admin_test

import (
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// fakeNodes maps each running node to its request handler. A handler that returns nil sends no reply.
type fakeNodes = map[message.NodeID]func(m *message.Message) *message.Message

// fakeCarrier is a rpc.Carrier that delivers requests to fakeNodes. Other nodes refuse the connection.
type fakeCarrier struct {
	mu    sync.Mutex
	nodes fakeNodes
	heard map[message.NodeID]time.Time
}

func (c *fakeCarrier) Ask(to message.NodeID, m *message.Message, sink transport.Sink, tag uint64) uint64 {
	c.mu.Lock()
	handle := c.nodes[to]
	c.mu.Unlock()
	if handle == nil {
		sink.Done(tag, nil, &transport.LinkError{To: to, Code: message.Unavailable, Text: "connection refused"})
		return 0
	}
	request := *m
	if a := handle(&request); a != nil {
		c.mu.Lock()
		c.heard[to] = time.Now()
		c.mu.Unlock()
		sink.Done(tag, a, nil)
	}
	return 0
}

func (c *fakeCarrier) Heard(to message.NodeID) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.heard[to]
}

func (*fakeCarrier) Forget(uint64)                   {}
func (*fakeCarrier) SetDirectory(*message.Directory) {}

// threeNodes returns a directory in which three nodes own companies 0 and 1.
func threeNodes() *message.Directory {
	d := &message.Directory{Epoch: 1, Nodes: []message.Node{{ID: 0}, {ID: 1}, {ID: 2}}}
	for id := range message.CompanyID(2) {
		d.Companies = append(d.Companies, message.Company{ID: id, Base: id.Base(), Limit: id.Limit(), Capacity: 1 << 20,
			Owners: []message.Owner{{Node: 0, Replica: 1}, {Node: 1, Replica: 2}, {Node: 2, Replica: 3}}})
	}
	return d
}

func open(t *testing.T, nodes fakeNodes) (*client.Heap, *fakeCarrier) {
	return openWith(t, nodes, client.Config{})
}

func openWith(t *testing.T, nodes fakeNodes, cfg client.Config) (*client.Heap, *fakeCarrier) {
	c := &fakeCarrier{nodes: nodes, heard: map[message.NodeID]time.Time{}}
	cfg.Carrier, cfg.Directory, cfg.Attempt = c, threeNodes(), 20*time.Millisecond
	h := client.New(cfg)
	return h, c
}

func silent(*message.Message) *message.Message { return nil }
