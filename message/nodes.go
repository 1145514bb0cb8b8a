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
			return append(nodes[i:len(nodes):len(nodes)], nodes[:i]...) // limiting the capacity makes append copy
		}
	}
	return nodes
}

// Node is the directory's record of a node.
type Node struct {
	ID      NodeID `json:"id"`
	Host    string `json:"host"`
	Zone    string `json:"zone,omitempty"` // empty if it was never given one
	Address string `json:"address"`        // for the wire protocol
	HTTP    string `json:"http"`
	Boot    uint64 `json:"boot"` // how often it has started; used to refuse an outdated copy of its files
	// Incarnation counts the disks that the node has lost. Each incarnation has new replica IDs and a new Raft address, so that
	// it receives nothing that was sent to the previous one.
	Incarnation uint64 `json:"incarnation"`
	Memory      uint64 `json:"memory,omitempty"`  // bytes that it contributes to the heap; 0 means Settings.Memory
	Leaving     bool   `json:"leaving,omitempty"` // being drained: it gets no new replicas, and its replicas move away
	Gone        bool   `json:"gone,omitempty"`    // permanently removed; its ID is never reused
	// DiskFull means that the node is short of disk space, so that its companies refuse new data.
	DiskFull bool `json:"disk_full,omitempty"`
	// Machine is the real memory that the node has last reported, or nil if it has reported none.
	Machine *Machine `json:"machine,omitempty"`
	// Lost means that a recovery of the registers excluded the node, and that it has not started since.
	Lost bool `json:"lost,omitempty"`
	// Key is a random number that a joining node chose before it sent ADMIT, so that a retry gets the same ID.
	Key uint64 `json:"key,omitempty"`
	// Signs is the public key with which the node signs receipts, in the format of a key file.
	Signs string `json:"signs,omitempty"`
}

// Site names the failure domains of a node.
type Site struct {
	Zone string `json:"zone,omitempty"`
	Host string `json:"host,omitempty"`
}

// Site returns where the node runs.
func (n Node) Site() Site { return Site{Zone: n.Zone, Host: n.Host} }

// Site returns where a node runs. The node must exist.
func (d *Directory) Site(id NodeID) Site { return d.Nodes[id].Site() }
