package message

// Present returns the nodes that have not permanently left the cluster.
func (d *Directory) Present() []Node {
	nodes := make([]Node, 0, len(d.Nodes))
	for _, n := range d.Nodes {
		if !n.Gone {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// ActiveMaster returns the master, which is the preferred leader of all companies that it owns. It returns false if there is no
// master, or if that node is leaving or has left.
func (d *Directory) ActiveMaster() (NodeID, bool) {
	if d.Master == nil {
		return NoNode, false
	}
	n := d.Node(*d.Master)
	return *d.Master, n != nil && !n.Gone && !n.Leaving
}

// From returns the present nodes in ring order, starting with the first whose ID is at least id.
func (d *Directory) From(id NodeID) []Node {
	nodes := d.Present()
	for i, n := range nodes {
		if n.ID >= id {
			return append(nodes[i:len(nodes):len(nodes)], nodes[:i]...)
		}
	}
	return nodes
}
