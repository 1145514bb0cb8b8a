package ring

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/message"
)

// This file has the questions that the launcher and the control plane ask when they remove a node. It changes nothing itself.
// A removal has three stages:
//
//  1. CheckRemoval predicts whether the other nodes can take over the node's replicas. If they can, the caller sends DISMISS,
//     which marks the node as Leaving.
//  2. The planner (next.go) moves the replicas away. Meanwhile the caller polls Removal to show the progress.
//  3. When the node has no replica left, the planner proposes GONE, which marks it as Gone.

// CheckRemoval returns an error if a node cannot be removed. running reports whether a node is up. If needs is not nil, the data
// fits only after the memory is divided by need, so the caller must record needs with NEEDS before the removal; see [Fit].
func CheckRemoval(
	d *message.Directory,
	id message.NodeID,
	running func(message.NodeID) bool,
	used Usage,
) (needs Usage, err error) {
	n := d.Node(id)
	others := stayingWithout(d, id)
	switch {
	case n == nil:
		return nil, message.Errorf(message.NoSuchNode, "node %s does not exist; run `nodes` to list the nodes", id)
	case n.Gone && n.Address != "": // the user may have named it by its host
		return nil, message.Errorf(message.NoSuchNode, "node %s at %s has already left the cluster", id, n.Address)
	case n.Gone:
		return nil, message.Errorf(message.NoSuchNode, "node %s has already left the cluster", id)
	case n.Leaving: // its removal has begun already
		return nil, nil
	case len(others) == 0:
		return nil, message.Errorf(message.InvalidArgument, "cannot remove node %s: it is the last remaining node, so no other node can take over its data; stop the cluster instead", id)
	case !slices.ContainsFunc(others, running):
		return nil, message.Errorf(message.InvalidArgument, "cannot remove node %s: it is the last running node, so no other node can take over its data; start another node first", id)
	}

	// A replica can move only while its company has a majority. For this check, every node that is not running counts as dead.
	dead := func(n message.NodeID) bool { return !running(n) }
	for _, c := range owned(d, id) {
		p := newPlanner(d, Liveness{Dead: dead})
		if !p.hasMajority(d.Company(c)) {
			return nil, message.Errorf(message.Unavailable, "cannot remove node %s: company %s has no majority, so its replica cannot move; nothing was changed; run `status` to see how to repair it, with `recover` if its owners are permanently lost", id, c)
		}
	}

	// The data must fit once the node has left (Fit), and also after each move on the way there (checkEachMove).
	needs, why := Fit(d, without(d, id), used) // without predicts the directory after the node has left
	if why == "" {
		why = checkEachMove(d, id, running, used)
	}
	if why != "" {
		return nil, message.Errorf(message.OutOfMemory, "cannot remove node %s: %s; nothing was changed; first add a node, restart the others with a larger --memory, or delete data", id, why)
	}
	return needs, nil
}

// checkEachMove returns the reason for which a removal would stop halfway, or "". The data may fit in the end, but not on the way
// there, or only on a node that is down.
func checkEachMove(d *message.Directory, id message.NodeID, running func(message.NodeID) bool, used Usage) (why string) {
	if len(used) == 0 { // no company has data; the planner would mistake a nil map for an unknown usage
		return ""
	}
	// Run the planner on a directory in which the node is leaving. The nodes that are not running count as down, and not as dead.
	// They therefore keep their own replicas, and get no new one while a running node is a candidate for it.
	beliefs := Liveness{
		Down: func(n message.NodeID) bool { return !running(n) },
		Used: func() Usage { return used },
	}
	for _, c := range Unplaced(withLeaving(d, id), beliefs) { // the companies whose new replica would fit nowhere
		if slices.Contains(owned(d, id), c) {
			return fmt.Sprintf("company %s uses %s, which does not fit on any other running node", c, message.RoughSize(used[c]))
		}
	}
	return ""
}

// Removal reports the progress of a node's removal. The node must exist in d.
//
// In the result, Left is the number of companies that the node still owns, and Of is meant to be the number that it had at first.
// The directory does not record that, so Of equals Left. A caller that shows a total keeps the highest value, as the launcher
// does.
func Removal(d *message.Directory, id message.NodeID) message.Removal {
	var names []string
	for _, c := range owned(d, id) {
		names = append(names, c.String())
	}

	r := message.Removal{Node: id, Left: len(names), Of: len(names)}
	switch {
	case d.Node(id).Gone:
		r = Left(id)
	case len(names) == 1:
		r.Text = fmt.Sprintf("node %s still owns company %s", id, names[0])
	case len(names) > 1:
		r.Text = fmt.Sprintf("node %s still owns %d companies: %s", id, len(names), strings.Join(names, ","))
	case storesRegisters(d, id):
		r.Text = fmt.Sprintf("moving the registers off node %s", id)
	default:
		r.Text = fmt.Sprintf("node %s will leave once the other nodes have all their copies", id)
	}

	// CompanyFactor is the replication factor. In a cluster with a replica on every node, fewer owners are expected.
	if want, have := CompanyFactor(d), len(stayingWithout(d, id)); have < want && !OnEveryNode(d.Settings) {
		r.Note = fmt.Sprintf("only %d nodes remain, so companies have %d owners instead of %d until you add a node", have, have, want)
	}
	return r
}

// Left returns the report for a node that has left the cluster.
func Left(id message.NodeID) message.Removal {
	return message.Removal{Node: id, Done: true, Text: fmt.Sprintf("node %s has left", id)}
}

// HasReplica reports whether a node has a replica of a company or of registers, or is receiving one.
func HasReplica(d *message.Directory, id message.NodeID) bool {
	return len(owned(d, id)) > 0 || storesRegisters(d, id)
}

// Successor returns the node that joined after the node id, and now has its address. The node id must exist in d. The control
// plane takes a live successor as evidence that a dead node will not return, and removes the dead one early if it has no
// replicas.
//
// An older node at that address does not count, because the two may only have exchanged their addresses.
func Successor(d *message.Directory, id message.NodeID) (message.NodeID, bool) {
	address := d.Node(id).Address
	for _, n := range d.Nodes[id+1:] {
		// IDs from Settings.Nodes on belong to nodes that joined after the cluster was created.
		if address != "" && n.Address == address && int(n.ID) >= d.Settings.Nodes && !n.Gone {
			return n.ID, true
		}
	}
	return message.NoNode, false
}

// stayingWithout returns the nodes other than id that have not left and are not leaving.
func stayingWithout(d *message.Directory, id message.NodeID) (all []message.NodeID) {
	for _, n := range d.Nodes {
		if n.ID != id && !n.Gone && !n.Leaving {
			all = append(all, n.ID)
		}
	}
	return all
}

// owned returns the companies of which a node is an owner, including the directory.
func owned(d *message.Directory, id message.NodeID) (all []message.CompanyID) {
	for i := range d.Companies {
		if slices.Contains(d.Companies[i].OwnerNodes(), id) {
			all = append(all, d.Companies[i].ID)
		}
	}
	return all
}

// storesRegisters reports whether a node is among the current or the next register members.
func storesRegisters(d *message.Directory, id message.NodeID) bool {
	onNode := func(m message.Member) bool { return m.Node == id }
	return slices.ContainsFunc(d.Registers.Members, onNode) || slices.ContainsFunc(d.Registers.Next, onNode)
}
