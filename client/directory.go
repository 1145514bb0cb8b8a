package client

import (
	"context"

	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

// readDirectory returns the current directory, with a linearizable read from its company.
func (h *Heap) readDirectory(ctx context.Context) (*message.Directory, error) {
	m := message.New(message.DIRECTORY)
	known := h.directory() // taken before the request, so the reply should be at least as new
	m.Value = message.DirectoryLinearizable
	a, err := rpc.Ask(ctx, caller{h}, directoryCompany, m)
	if err != nil {
		return nil, err
	}

	d, err := rpc.DecodeDirectory(a.Data)
	if err == nil && d.Epoch < known.Epoch {
		// A linearizable read returns an older directory only if the cluster was restarted from old copies of its data
		// directories. setDirectory would ignore d, so replace the cached directory here.
		for x := h; x != nil; x = x.parent { // h, and the Heap that it is derived from
			x.mu.Lock()
			if x.directory() == known {
				x.storeDirectory(d)
			}
			x.mu.Unlock()
		}
		for c := range h.leaders { // the cached leaders have terms that would outrank the current ones
			h.leaders[c].Store(nil)
		}
	}
	h.setDirectory(d) // ignores nil
	return d, err
}

// Decided returns the current directory, as committed by a majority of its owners.
func (f ForNodes) Decided(ctx context.Context) (*message.Directory, error) {
	return f.h.readDirectory(ctx)
}

// RepairDirectory replaces the cached directory with d if a bit of it has flipped, and reports whether it did. A node's client
// serves the users of HTTP, and keeps one directory for as long as the epoch lasts.
func (f ForNodes) RepairDirectory(d *message.Directory) (damaged bool) {
	h := f.h
	h.mu.Lock()
	defer h.mu.Unlock()
	damaged = integrity.DeepSum(h.directory()) != h.dirSum
	if damaged {
		h.storeDirectory(d)
	}
	return damaged
}

// largeClusterNodes is the cluster size from which nodes spread their directory requests over the directory's owners.
const largeClusterNodes = 32

// refreshOrder lists the nodes that refresh asks: the directory's owners first, and then the others. The home node comes last,
// because it may be this process, which knows no more than this client.
func (h *Heap) refreshOrder(d *message.Directory) []message.NodeID {
	var order []message.NodeID
	listed := map[message.NodeID]bool{}
	add := func(n message.NodeID) {
		if !listed[n] {
			listed[n] = true
			order = append(order, n)
		}
	}

	owners := d.Companies[directoryCompany].Owners
	first := 0
	if h.cfg.HomeFirst && len(d.Nodes) >= largeClusterNodes { // the client inside a node has HomeFirst
		first = int(h.cfg.Home) // each node starts at a different owner
	}
	for i := range owners {
		if o := owners[(first+i)%len(owners)]; o.Node != h.cfg.Home {
			add(o.Node)
		}
	}

	for _, n := range d.From(h.startNode()) { // all nodes, in ring order
		if n.ID != h.cfg.Home {
			add(n.ID)
		}
	}
	if h.cfg.Home != message.NoNode {
		add(h.cfg.Home)
	}
	return order
}

// startNode returns the node to ask first for a request that any node can serve.
func (h *Heap) startNode() message.NodeID {
	if h.cfg.Home == message.NoNode {
		return 0
	}
	return h.cfg.Home
}
