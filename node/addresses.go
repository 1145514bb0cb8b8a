package node

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/cluster/founding"
	"dmalloc/internal/server/cluster/discovery"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// The Raft log may contain stale addresses from an earlier start. In each directory that it receives, a node therefore
// overrides them with the addresses from the launcher and from discovery.

// peerAddresses is what the node knows about where the other nodes are.
type peerAddresses struct {
	fromLauncher atomic.Pointer[[]message.Node] // set by SetPeers
	discovered   atomic.Pointer[[]message.Node] // found by package discovery, on a node without a launcher

	mu      sync.Mutex                        // serializes updatePeers, and guards what follows
	current map[message.NodeID]transport.Peer // the addresses that the transport last got
	ids     []message.NodeID                  // the members that the transport and the failure detector last got
}

// SetPeers records the other nodes' addresses and the dead nodes, as reported by the launcher.
func (n *Node) SetPeers(peers []message.Node, dead []message.NodeID) {
	down := map[message.NodeID]bool{}
	for _, id := range dead {
		down[id] = true
	}
	n.transport.SetDown(down)
	if len(peers) == 0 {
		return
	}
	n.peers.fromLauncher.Store(&peers)
	n.refreshAddresses()
}

// refreshAddresses applies changed addresses to the cached directory and to the transport.
func (n *Node) refreshAddresses() {
	for { // repeats if another goroutine has replaced the cached directory in the meantime
		old := n.checkedDirectory().value
		d := old.Clone()
		n.overrideAddresses(d)
		if n.directory.CompareAndSwap(old, d) {
			break
		}
	}
	n.updatePeers(true) // force: the transport redials even if no address has changed
}

// askUnlistedNodes fetches the directory from the nodes whose addresses are known, but that the cached directory does not list. A
// node starts with the directory of the cluster's creation, and all nodes in that one may have been removed since.
func (n *Node) askUnlistedNodes(ctx context.Context) {
	d := n.directory.Load()
	unlisted := slices.DeleteFunc(n.addressOverrides(d), func(p message.Node) bool {
		return p.ID == n.cfg.ID || d.Node(p.ID) != nil
	})

	ctx, cancel := context.WithTimeout(ctx, unlistedTimeout)
	defer cancel()
	_ = wait.Each(unlisted, func(p message.Node) error { // errors are ignored, because the next refresh asks again
		m := message.New(message.DIRECTORY)
		m.Epoch = d.Epoch                             // the epoch that this node already has
		a, err := n.transport.Call(ctx, p.ID, m, nil) // nil: no callback for signs of life
		if err != nil {
			return err
		}

		got := new(message.Directory)
		received := a.Status == message.Done && json.Unmarshal(a.Data, got) == nil
		if received && got.Epoch > d.Epoch {
			n.adoptDirectory(got)
			cancel() // one answer is enough
		}
		return nil
	})
}

// unlistedTimeout leaves most of a refresh's time for the listed nodes.
const unlistedTimeout = 300 * time.Millisecond

// addressOverrides returns the addresses that take precedence over those in d. A later element wins.
func (n *Node) addressOverrides(d *message.Directory) (all []message.Node) {
	if found := n.peers.discovered.Load(); found != nil {
		for _, p := range *found {
			// Skip the discovered address if d has a later start of that node.
			if have := d.Node(p.ID); have == nil || discovery.Compare(p, *have) >= 0 {
				all = append(all, p)
			}
		}
	}
	if fromLauncher := n.peers.fromLauncher.Load(); fromLauncher != nil {
		all = append(all, *fromLauncher...)
	}
	return all
}

// overrideAddresses applies the address overrides to d, except those of an older incarnation.
func (n *Node) overrideAddresses(d *message.Directory) {
	for _, p := range n.addressOverrides(d) {
		if have := d.Node(p.ID); have != nil && p.Address != "" && p.Incarnation >= have.Incarnation {
			have.Address = p.Address
			have.HTTP = p.HTTP
		}
	}
}

// self returns this node's directory entry for the current start.
func (n *Node) self() message.Node {
	me := message.Node{
		ID:          n.cfg.ID,
		Host:        n.cfg.Host,
		Zone:        n.cfg.Zone,
		Address:     n.cfg.Listener.Addr().String(),
		Boot:        n.identity.Boot,
		Incarnation: n.cfg.Incarnation,
	}
	if me.Host == "" && int(n.cfg.ID) < len(n.cfg.Hosts) { // an initial node finds its host in the cluster's list
		me.Host = n.cfg.Hosts[n.cfg.ID]
	}
	if n.cfg.HTTP != nil {
		me.HTTP = n.cfg.HTTP.Addr().String()
	}
	return me
}

// newDiscovery returns the service with which a node without a launcher finds the others.
func (n *Node) newDiscovery() *discovery.Service {
	return discovery.New(host{n}, discovery.Config{
		Peers:    n.cfg.Discovery,
		Record:   founding.Record{Settings: n.cfg.Settings, Hosts: n.cfg.Hosts, Founders: n.cfg.Founders},
		Prober:   discovery.Prober{TLS: client.Options{Certs: n.cfg.Certs}.TLS(), Guard: n.cfg.Guard},
		Self:     n.self(),
		Admitted: n.startRecorded,
		Away:     n.notAlive,
		Learn:    n.adoptDirectory,
		Apply: func(found []message.Node) {
			n.peers.discovered.Store(&found)
			n.refreshAddresses()
		},
	})
}

// topology returns the number of nodes and the direct links between them. If this node is not in d yet, it is added to a copy of
// d, which gives it a link to every node. It could not fetch a newer directory otherwise.
func (n *Node) topology(d *message.Directory) (int, []message.Edge) {
	if int64(n.cfg.ID) >= int64(len(d.Nodes)) {
		d = d.Clone()
		for id := len(d.Nodes); id <= int(n.cfg.ID); id++ {
			d.Nodes = append(d.Nodes, message.Node{ID: message.NodeID(id)})
		}
	}
	return len(d.Nodes), d.Links()
}

// updatePeers passes changes of the node list and of addresses to the transport and the failure detector. With force, it sets the
// addresses even if they are unchanged, so that a report from the launcher makes the transport redial unreachable nodes at once.
func (n *Node) updatePeers(force bool) {
	if n.transport == nil { // the node is still starting
		return
	}
	n.peers.mu.Lock()
	defer n.peers.mu.Unlock()

	// Collect the address of each other node (peers), and the IDs of the nodes that are still in the cluster (ids).
	d := n.directory.Load()
	peers := map[message.NodeID]transport.Peer{}
	ids := []message.NodeID{}
	// put records x's address, unless that of a later incarnation is already recorded.
	put := func(x message.Node) {
		if x.ID == n.cfg.ID || x.Address == "" {
			return
		}
		if old, ok := peers[x.ID]; !ok || x.Incarnation >= old.Incarnation {
			peers[x.ID] = transport.Peer{Address: x.Address, Incarnation: x.Incarnation}
		}
	}
	for _, x := range d.Nodes {
		put(x)       // including a removed node, which may still ask whether it was removed
		if !x.Gone { // Gone: the node has been removed from the cluster
			ids = append(ids, x.ID)
		} else if x.ID == n.cfg.ID {
			n.leftOnce.Do(func() { close(n.left) }) // tells the caller of Left that this process may exit
		}
	}
	for _, x := range n.addressOverrides(d) {
		put(x)
	}

	// Pass on what has changed since the last call.
	if force || !maps.Equal(peers, n.peers.current) {
		n.peers.current = peers
		n.transport.SetPeers(peers)
	}
	if !slices.Equal(ids, n.peers.ids) {
		n.peers.ids = ids
		n.transport.SetTopology(n.topology(d))
		if n.members != nil { // the failure detector starts after the transport
			n.members.SetNodes(ids)
		}
	}
}
