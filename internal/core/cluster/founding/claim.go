package founding

import (
	"slices"

	"dmalloc/message"
)

// Claim decides as which node an empty data directory joins, after [Next] has returned [Join]. d is the cluster's
// current directory. self and address are this node's report and address, and
// now has the peers' answers.
//
// It returns the member that last had this node's address: that member has lost its disk, and returns as a new
// incarnation. If there is no such member, it returns [message.NoNode], and the node joins under a new ID. If wait is not
// empty, it says why the node cannot decide yet.
func Claim(self Report, address string, now Survey, record *Record, d *message.Directory) (id message.NodeID, wait string) {
	addressOf := func(n message.Node) string {
		if n.Address == "" && int(n.ID) < len(record.Founders) { // it has never started
			return record.Founders[n.ID].Address
		}
		return n.Address
	}
	answers := func(id message.NodeID) bool { // the member with this ID has replied, so it has not lost its disk
		return slices.ContainsFunc(now, func(a Answer) bool {
			return a.Report != nil && a.Report.Cluster != "" && a.Report.Node.ID == id
		})
	}

	members := d.Present()
	id = message.NoNode
	for _, n := range members {
		// A joining node sends its nonce as its Key. Boot and Incarnation are 0 until it has started as a member.
		if n.Key == self.Nonce && n.Boot == 0 && n.Incarnation == 0 {
			return message.NoNode, "" // this node was already admitted, but stopped before it stored its ID; joining again returns it
		}
		if addressOf(n) == address && !answers(n.ID) { // FOUNDING4
			id = n.ID // the latest, if several have had the address
		}
	}
	if id == message.NoNode {
		return id, ""
	}

	// Claiming a member's ID invalidates that member's files, so it must not be one that has moved and is merely down. Any
	// silent peer at an address that the directory does not know could be that member.
	unknown := slices.DeleteFunc(slices.Clone(now), func(a Answer) bool {
		hasAddress := func(n message.Node) bool { return addressOf(n) == a.Address }
		return a.Report != nil || slices.ContainsFunc(d.Nodes, hasAddress)
	})
	if len(unknown) > 0 {
		return message.NoNode, "this node has the last known address of node " + id.String() + ", which may have moved: " + unanswered(unknown) + "; start that node, or remove it from --peers"
	}
	return id, ""
}
