package running

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"dmalloc/client"
	"dmalloc/client/snapshots"
	"dmalloc/internal/client/membership"
	"dmalloc/internal/launcher"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// Cluster is a cluster that this process has started, and a client connected to it.
type Cluster struct {
	Launcher *launcher.Launcher
	Conn     *client.Conn
	Heap     *client.Heap // that of Conn
	IsNew    bool         // it had no data directory before

	sharedHeap atomic.Pointer[client.Heap] // Heap, for the launcher's goroutines, which start before it exists
	control    *launcher.Port              // where nodes and clients send their requests to the launcher
	closeOnce  sync.Once
}

// Start opens the control port, starts the nodes, and connects a client to them with opts. It completes cfg.
func Start(ctx context.Context, cfg *launcher.Config, opts client.Options) (*Cluster, error) {
	_, existed, _ := launcher.StoredSettings(cfg.Data) // if the settings cannot be read, the launcher reports that
	c := &Cluster{IsNew: !existed}
	if err := c.launch(ctx, cfg, opts); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *Cluster) launch(ctx context.Context, cfg *launcher.Config, opts client.Options) (err error) {
	c.control, err = launcher.Listen(opts, auth.NewGuard(cfg.Tokens).OrOwner(cfg.Insecure))
	if err != nil {
		return err
	}
	cfg.Control = c.control.Address()
	c.setCallbacks(cfg)

	c.Launcher, err = launcher.Start(ctx, *cfg)
	if err != nil {
		return err
	}
	c.control.Serve(c.Launcher)

	// The launcher's own client calls the launcher directly for its events (Chronicle), the nodes' states and the injected faults.
	opts.Launcher = true
	opts.Chronicle = c.Launcher.Chronicle
	d := c.Launcher.Directory()
	c.Conn, err = client.Connect(d, EntryNode(d).ID, c.Launcher.Nodes, c.Launcher.Faults, opts)
	if err != nil {
		return err
	}
	c.Heap = c.Conn.Heap
	c.sharedHeap.Store(c.Heap)
	c.Launcher.OnPeers(c.Conn.SetPeers) // tell the client whenever a node's address changes
	return nil
}

// setCallbacks gives the launcher the functions through which it uses the cluster. It may call some before the client exists.
func (c *Cluster) setCallbacks(cfg *launcher.Config) {
	// Retire records in the directory that a node has lost its disk, and returns as a new incarnation.
	cfg.Retire = func(ctx context.Context, id message.NodeID, incarnation uint64) error {
		return c.Heap.RPC.Change(ctx, message.RETIRE, message.Node{ID: id, Incarnation: incarnation})
	}
	cfg.LeaderlessOwners = c.LeaderlessOwners

	// The launcher adds and removes nodes through Registry, and its monkey observes the cluster through Witness. Both are the
	// client. Until that exists, they must return a plain nil.
	cfg.Registry = func() launcher.Registry {
		if h := c.sharedHeap.Load(); h != nil {
			return launcherHeap{h}
		}
		return nil
	}
	cfg.Witness = func() launcher.Observer {
		if h := c.sharedHeap.Load(); h != nil {
			return launcherHeap{h}
		}
		return nil
	}
}

// EntryNode returns the node through which clients enter the cluster: the first one that has an address. A node that lost its files
// has none. If no node has an address, EntryNode returns the first node.
func EntryNode(d *message.Directory) message.Node {
	nodes := d.Present()
	started := slices.IndexFunc(nodes, func(n message.Node) bool { return n.Address != "" })
	return nodes[max(started, 0)]
}

// Close stops the cluster and releases all its resources.
func (c *Cluster) Close() {
	c.closeOnce.Do(func() {
		if c.Conn != nil {
			_ = c.Conn.Close()
		}
		if c.Launcher != nil {
			_ = c.Launcher.Close()
		}
		if c.control != nil {
			c.control.Close()
		}
	})
}

// launcherHeap is a client as launcher.Registry and launcher.Observer.
type launcherHeap struct{ *client.Heap }

func (h launcherHeap) Admit(ctx context.Context, n message.Node) (message.NodeID, error) {
	return membership.Admit(ctx, h.RPC, n)
}

func (h launcherHeap) Dismiss(ctx context.Context, id message.NodeID) error {
	return membership.Dismiss(ctx, h.RPC, id)
}

func (h launcherHeap) Change(ctx context.Context, op message.Op, v any) error {
	return h.RPC.Change(ctx, op, v)
}

func (h launcherHeap) VerifySnapshots(ctx context.Context, id string) error {
	return snapshots.VerifyCopies(ctx, h.SnapshotClient, id)
}
