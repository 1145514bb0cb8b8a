package node

import (
	"time"

	"dmalloc/client"
	"dmalloc/client/control"
	"dmalloc/internal/server/cluster/controlplane"
	"dmalloc/internal/server/faults/injector"
	"dmalloc/internal/server/service"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// SetLauncher sets the connection to the launcher that started this node. If w is nil, the node's own control requests go through
// other nodes. Call it once, after Start.
func (n *Node) SetLauncher(w client.Way) {
	if w != nil {
		n.control.SetPipe(w)
	}
	n.control.SetNodes(n.heap)
}

// newControlPlane returns two services. commands forwards requests such as `kill` to the launcher, or acts in its place. faults
// injects faults in a cluster without a launcher.
func (n *Node) newControlPlane() (commands, faults service.Service, err error) {
	in, err := injector.New(host{n}, injector.Config{
		Allowed: n.cfg.Drills,
		Apply:   n.SetFaults,
		Client: transport.Config{
			Self:  message.NoNode,
			TLS:   client.Options{Certs: n.cfg.Certs}.TLS(),
			Guard: n.cfg.Guard,
			Dial:  n.cfg.Dial,
		},
	})
	if err != nil {
		return commands, faults, err
	}

	// standalone says that the whole cluster has no launcher. A launcher starts all founders of its cluster. So there is none if
	// this node finds its peers by itself, and either is a founder or knows that the founders did the same.
	standalone := n.cfg.Discovery != nil && (len(n.cfg.Founders) > 0 || int(n.cfg.ID) < n.cfg.Settings.Nodes)
	plane := controlplane.New(host{n}, controlplane.Config{
		Launcher:   func() *control.Client { return &n.control.Client },
		Standalone: standalone,
		Faults:     in.Execute,
		Down:       n.dead,
		Lost:       n.downtimes,
	})
	return plane.Service(), in.Service(), nil
}

// downtimes returns for how long each lost node has been down.
func (n *Node) downtimes() map[message.NodeID]time.Duration {
	lost := n.lostNodes()
	if len(lost) == 0 {
		return nil
	}

	all := map[message.NodeID]time.Duration{}
	for _, s := range n.members.View() {
		if lost[s.Node] {
			// Take the most cautious of three measures: the failure detector's, the transport's, and this node's own uptime.
			all[s.Node] = min(time.Since(s.Since), time.Since(n.transport.Heard(s.Node)), time.Since(n.started))
		}
	}
	return all
}
