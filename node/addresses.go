package node

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/cluster/founding"
	"dmalloc/internal/server/cluster/discovery"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// The Raft log may contain stale addresses from an earlier start. In each directory that it receives, a node therefore
// overrides them with the addresses from the launcher and from discovery.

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
	n.launcherPeers.Store(&peers)
	n.refreshAddresses()
}

// refreshAddresses applies changed addresses to the cached directory and to the transport.
func (n *Node) refreshAddresses() {
	for {
		old := n.directory.Load()
		d := old.Clone()
		n.overrideAddresses(d)
		if n.directory.CompareAndSwap(old, d) {
			break
		}
	}
	n.updatePeers(true)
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
	_ = wait.Each(unlisted, func(p message.Node) error { // the next refresh asks again
		m := message.New(message.DIRECTORY)
		m.Epoch = d.Epoch
		a, err := n.transport.Call(ctx, p.ID, m, nil)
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
	if found := n.discoveredPeers.Load(); found != nil {
		for _, p := range *found {
			if have := d.Node(p.ID); have == nil || discovery.Compare(p, *have) >= 0 {
				all = append(all, p)
			}
		}
	}
	if fromLauncher := n.launcherPeers.Load(); fromLauncher != nil {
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
	if me.Host == "" && int(n.cfg.ID) < len(n.cfg.Hosts) {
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
			n.discoveredPeers.Store(&found)
			n.refreshAddresses()
		},
	})
}
