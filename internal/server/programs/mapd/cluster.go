//go:build linux

package mapd

import (
	"context"
	"encoding/json"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// cluster is the worker's client of the cluster. Faults injected into the node's links apply to it too, as real ones would.
type cluster struct {
	*transport.Transport
	w    *worker
	heap atomic.Pointer[client.Heap] // nil until client has created it
	dir  atomic.Pointer[message.Directory]
	mu   sync.Mutex // serializes updatePeers
}

func newCluster(w *worker) (*cluster, error) {
	t, err := transport.New(transport.Config{
		Self:  message.NoNode,
		TLS:   client.Options{Certs: w.certs}.TLS(),
		Guard: w.guard,
	})
	return &cluster{Transport: t, w: w}, err
}

// SetDirectory implements rpc.Carrier.
func (c *cluster) SetDirectory(d *message.Directory) {
	c.dir.Store(d)
	c.updatePeers()
}

// nodes returns the directory's nodes followed by the peers in the config, whose addresses are newer and take precedence.
func (c *cluster) nodes() (all []message.Node) {
	if d := c.dir.Load(); d != nil {
		all = append(all, d.Nodes...)
	}
	return append(all, c.w.config.Load().Peers...)
}

// updatePeers gives the transport the current address of each node, and the injected fault on the link to it.
func (c *cluster) updatePeers() {
	c.mu.Lock()
	defer c.mu.Unlock()
	peers := map[message.NodeID]transport.Peer{}
	for _, n := range c.nodes() {
		c.SetFault(n.ID, transport.LinkFault(c.w.fault(n.ID)))
		if n.Address != "" {
			peers[n.ID] = transport.Peer{Address: n.Address}
		}
	}
	c.SetPeers(peers)
}

// fault returns the injected fault on the link to a node.
func (w *worker) fault(to message.NodeID) faults.Link {
	cfg := w.config.Load()
	if cfg.Frozen { // an injected fault that makes this whole machine unreachable
		return faults.Link{Cut: true}
	}
	return cfg.Faults.Links[to]
}

// client returns the heap client. The first call creates it, for which it has to fetch the directory from any reachable node.
func (c *cluster) client(ctx context.Context) (*client.Heap, error) {
	// Try the nodes in turn, starting at this node's position in the list.
	for i := int(c.w.self.Node); c.heap.Load() == nil; i++ {
		nodes := c.nodes()
		if len(nodes) > 0 && c.bootstrapFrom(ctx, nodes[i%len(nodes)].ID) {
			continue
		}
		if !wait.Sleep(ctx, 10*time.Millisecond) {
			return nil, message.Errorf(message.Unavailable, "the mapd of node %s cannot reach any node of its cluster; run `status` in the shell to see why", c.w.self.Node)
		}
	}
	return c.heap.Load(), nil
}

// bootstrapFrom fetches the directory from one node and creates the heap client. It reports whether it succeeded.
func (c *cluster) bootstrapFrom(ctx context.Context, n message.NodeID) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	var d message.Directory
	reply, err := c.Call(ctx, n, message.New(message.DIRECTORY), nil)
	if err != nil || json.Unmarshal(reply.Data, &d) != nil {
		return false
	}
	if d.Settings.Cluster != c.w.config.Load().Cluster { // another cluster has taken over the address
		return false
	}

	h := client.New(client.Config{Carrier: c, Home: c.w.self.Node, Directory: &d})
	return c.heap.CompareAndSwap(nil, h)
}

// callLeader sends m to the leader of the company that stores m's address, and returns the reply.
func (c *cluster) callLeader(ctx context.Context, m *message.Message) (*message.Message, error) {
	h, err := c.client(ctx)
	if err != nil {
		return nil, err
	}
	return h.RPC.AtAddress(ctx, m)
}
