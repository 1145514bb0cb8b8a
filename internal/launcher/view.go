package launcher

import (
	"context"

	"dmalloc/client"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// Directory returns the cluster's initial directory, updated with the current nodes and addresses. That is enough for a client to
// reach the nodes, which have the current directory. It has no information on nodes that this launcher did not start.
func (l *Launcher) Directory() *message.Directory {
	d := ring.Plan(l.Settings(), l.Hosts()) // the initial directory, which has only the founders
	known := map[message.NodeID]bool{}
	for _, s := range l.States() {
		for int(s.ID) >= len(d.Nodes) { // the list is indexed by ID, so extend it for an added node
			d.Nodes = append(d.Nodes, message.Node{ID: message.NodeID(len(d.Nodes))})
		}
		n := d.Node(s.ID)
		n.Host = s.Host
		n.Address = s.Address
		n.HTTP = s.HTTP
		n.Incarnation = s.Incarnation
		known[s.ID] = true
	}

	for i := range d.Nodes {
		d.Nodes[i].Gone = !known[d.Nodes[i].ID] // a node that was removed, or that another process has started
	}
	return d
}

// Dirs returns the path of each node's directory on its host.
func (l *Launcher) Dirs() (all []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.nodes {
		all = append(all, m.dir)
	}
	return all
}

// Nodes returns the state of the nodes' processes, in the form that clients display.
func (l *Launcher) Nodes(context.Context) ([]client.Node, error) {
	states := l.States()
	nodes := make([]client.Node, len(states))
	for i, s := range states {
		nodes[i] = client.Node{
			ID:      s.ID,
			State:   s.State,
			Pid:     s.Pid,
			Address: s.Address,
			HTTP:    s.HTTP,
			Host:    s.Host,
			Work:    s.Work,
			Refusal: s.Refusal,
		}
	}
	return nodes, nil
}
