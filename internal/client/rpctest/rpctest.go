package rpctest

import (
	"context"
	"sync"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// Nodes answers a request for a node. It runs in a goroutine of its own, and ctx ends when the client abandons the request. An error
// is a failure of the link.
type Nodes func(ctx context.Context, to message.NodeID, m *message.Message) (*message.Message, error)

// Silence is the result of Nodes for a node that never answers.
func Silence(ctx context.Context) (*message.Message, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// Directory returns the directory of three nodes, which own the directory and one company.
func Directory() *message.Directory {
	return ring.Plan(message.Settings{Cluster: "00000000000000aa", Nodes: 3, Replicas: 3, Companies: 1, Memory: 1 << 30}, make([]string, 3))
}

// Serving returns nodes that answer DIRECTORY with d, and pass all other requests on.
func Serving(d *message.Directory, others Nodes) Nodes {
	return func(ctx context.Context, to message.NodeID, m *message.Message) (*message.Message, error) {
		if m.Op != message.DIRECTORY {
			return others(ctx, to, m)
		}
		a := m.Answer(message.Done, "")
		a.Data = message.JSON(d)
		return a, nil
	}
}

// New returns a client whose cached directory is d.
func New(d *message.Directory, nodes Nodes) *rpc.Client {
	return rpc.New(rpc.Config{Carrier: &carrier{nodes: nodes, open: map[uint64]request{}}, Directory: d})
}

// carrier delivers requests to Nodes.
type carrier struct {
	nodes Nodes

	mu     sync.Mutex
	lastID uint64
	open   map[uint64]request
}

type request struct {
	to     message.NodeID
	client message.ClientID
	seq    uint64
	cancel context.CancelFunc
}

func (c *carrier) Ask(to message.NodeID, m *message.Message, s transport.Sink, tag uint64) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastID++
	id := c.lastID
	for _, r := range c.open {
		if m.Seq != 0 && r.to == to && r.client == m.Client && r.seq == m.Seq {
			return id // like a real node, it ignores a copy of a request that it is working on
		}
	}

	ctx, cancel := context.WithCancel(context.Background())
	c.open[id] = request{to, m.Client, m.Seq, cancel}
	sent := *m
	go func() {
		reply, err := c.nodes(ctx, to, &sent)
		abandoned := ctx.Err() != nil
		c.Forget(id)
		if !abandoned {
			s.Done(tag, reply, err)
		}
	}()
	return id
}

func (c *carrier) Forget(id uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r, ok := c.open[id]; ok {
		r.cancel()
		delete(c.open, id)
	}
}

func (*carrier) Heard(message.NodeID) time.Time  { return time.Now() }
func (*carrier) SetDirectory(*message.Directory) {}
