package directory

import (
	"encoding/json"
	"slices"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// A node joins with ADMIT (admit), and reports its memory with RESOURCES (setResources). It leaves in two steps: DISMISS
// (beginRemoval) marks it as Leaving, and after the planner has moved its replicas away, GONE (finishRemoval) marks it as Gone.
// It stays in Directory.Nodes even then, because a node's ID is its index there.

// admit adds a node and returns its ID. The node has chosen a random Key, so that a retry is recognized and returns the same ID.
func admit(d *message.Directory, data []byte) company.Result {
	var req message.Node
	if err := json.Unmarshal(data, &req); err != nil {
		return refuse(message.InvalidArgument, "the description of a node is not JSON")
	}
	if req.Key == 0 {
		return refuse(message.InvalidArgument, "a node that joins needs a random key, and 0 is none")
	}

	for i := range d.Nodes {
		if n := &d.Nodes[i]; n.Key == req.Key {
			if n.Gone {
				return nodeRemoved(n)
			}
			return company.Result{Value: uint64(n.ID)}
		}
	}

	if why := tooLong(req); why.Code != message.Done {
		return why
	}
	// A node needs minNodeMemory, or the cluster's default size if that is smaller. A Memory of 0 means that default.
	if minMemory := min(minNodeMemory, d.Settings.Memory); req.Memory != 0 && req.Memory < minMemory {
		return refuse(message.InvalidArgument, "a node with %s of memory is too small: the companies that it owns would have no room; give it at least %s, or leave the size to the cluster",
			message.SizeText(req.Memory), message.SizeText(minMemory))
	}
	if len(d.Nodes) >= message.MaxNodes {
		return refuse(message.OutOfMemory, "the cluster has used all %d node ids, those of nodes that left among them; no further node can join", len(d.Nodes))
	}

	id := message.NodeID(len(d.Nodes))
	d.Nodes = append(d.Nodes, message.Node{
		ID:      id,
		Host:    req.Host,
		Address: req.Address,
		HTTP:    req.HTTP,
		Memory:  req.Memory,
		Key:     req.Key,
	})
	setZone(d, d.Node(id), req.Zone)
	return company.Result{Value: uint64(id)}
}

// setZone records the zone that a node was given. A node that was given none keeps its last one.
func setZone(d *message.Directory, n *message.Node, zone string) {
	if zone != "" && len(zone) <= maxName && rulesFor(d).zones {
		n.Zone = zone
	}
}

// setMachine records the real memory of a node, which may change the capacities of all nodes that share it.
func setMachine(d *message.Directory, n *message.Node, machine *message.Machine) {
	if rulesFor(d).machines && !n.Machine.Equal(machine) {
		n.Machine = machine
		ring.SetCapacities(d)
	}
}

// setResources records a node's memory, machine, zone and disk alarm, unless the request is from an earlier start.
func setResources(d *message.Directory, n *message.Node, req message.Node) company.Result {
	if req.Incarnation != n.Incarnation || req.Boot != n.Boot {
		return refuse(message.Conflict, "node %s has restarted since it reported its resources; nothing was changed", n.ID)
	}
	n.Memory, n.DiskFull = req.Memory, req.DiskFull
	setZone(d, n, req.Zone)
	setMachine(d, n, req.Machine)
	ring.SetCapacities(d)
	return company.Result{}
}

// setNeeds applies NEEDS. It records how many bytes each company uses, as data says, and divides the nodes' memory among the
// companies accordingly.
func setNeeds(d *message.Directory, data []byte) company.Result {
	if !rulesFor(d).needs {
		return lacks(d, "dividing memory by need")
	}
	var used ring.Usage
	if err := json.Unmarshal(data, &used); err != nil {
		return refuse(message.InvalidArgument, "the needs of the companies are not JSON")
	}
	ring.SetNeeds(d, used)
	return company.Result{}
}

// beginRemoval marks a node as leaving.
func beginRemoval(d *message.Directory, id uint64) company.Result {
	n := node(d, id)
	if n == nil {
		return noNode(d, message.NodeID(id))
	}
	if n.Gone || n.Leaving {
		return company.Result{} // a duplicate
	}

	staying := 0
	for _, other := range d.Nodes {
		if other.ID != n.ID && !other.Gone && !other.Leaving {
			staying++
		}
	}
	if staying == 0 {
		return refuse(message.InvalidArgument, "node %s is the last one and cannot leave; stop the cluster instead", n.ID)
	}
	if why := tooFew(d, staying, "`node add` another one first"); why.Code != message.Done { // too few for signed registers
		return why
	}

	n.Leaving = true
	return company.Result{}
}

// finishRemoval marks a leaving node as gone, once it holds no replicas.
func finishRemoval(d *message.Directory, id uint64) company.Result {
	n := node(d, id)
	if n == nil {
		return noNode(d, message.NodeID(id))
	}
	if n.Gone {
		return company.Result{} // a duplicate
	}
	if !n.Leaving {
		return refuse(message.InvalidArgument, "node %s is not leaving; run node remove %s first", n.ID, n.ID)
	}

	for _, c := range d.Companies {
		if slices.Contains(c.OwnerNodes(), n.ID) {
			return refuse(message.Busy, "node %s is still an owner of company %s", n.ID, c.ID)
		}
	}
	// While the registers move, both their present and their next members store them.
	onNode := func(m message.Member) bool { return m.Node == n.ID }
	if slices.ContainsFunc(d.Registers.Members, onNode) || slices.ContainsFunc(d.Registers.Next, onNode) {
		return refuse(message.Busy, "node %s still stores registers", n.ID)
	}
	n.Gone = true
	return company.Result{}
}

// node returns the node with an untrusted ID, or nil.
func node(d *message.Directory, id uint64) *message.Node {
	if id >= uint64(len(d.Nodes)) {
		return nil
	}
	return &d.Nodes[id]
}

func noNode(d *message.Directory, id message.NodeID) company.Result {
	return refuse(message.NoSuchNode, "node %s is not in the directory; it has %d nodes", id, len(d.Nodes))
}

func noCompany(d *message.Directory, id message.CompanyID) company.Result {
	return refuse(message.InvalidArgument, "company %s does not exist; the last is %d", id, len(d.Companies)-1)
}

func nodeRemoved(n *message.Node) company.Result {
	return refuse(message.NoSuchNode, "node %s has left the cluster for good; join with an empty directory to become another node", n.ID)
}
