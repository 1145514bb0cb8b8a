package translog

import (
	"fmt"
	"strings"

	"dmalloc/message"
)

// String describes the operation, such as "write of 11 bytes at 0x500000001000".
func (l *Leaf) String() string {
	size := message.SizeText(l.Size)
	switch l.Op {
	case message.WRITE:
		return fmt.Sprintf("write of %s at %s", size, l.Address)
	case message.MALLOC:
		return fmt.Sprintf("allocation of %s at %s", size, l.Address)
	case message.FREE:
		return fmt.Sprintf("deallocation of %s at %s", size, l.Address)
	case message.ADD: // Value is the addend, and Result the word's previous value
		return fmt.Sprintf("addition of %d at %s (previous value %d)", int64(l.Value), l.Address, l.Result)
	case message.CAS: // Size is the expected value, Value the new one, and Result the one that was found
		if l.Result != l.Size {
			return fmt.Sprintf("failed compare-and-swap at %s (found %d, expected %d)", l.Address, l.Result, l.Size)
		}
		return fmt.Sprintf("compare-and-swap from %d to %d at %s", l.Size, l.Value, l.Address)
	case message.CHANGE:
		return "transaction"
	}
	return l.Op.String()
}

// String describes the receipt, such as "write of 11 bytes at 0x500000001000, entry 812 of company 1, signed by nodes 0, 1 and
// 2".
func (r *Receipt) String() string {
	by := ", signed by " + nodesText(r.Nodes)
	if r.After != nil { // the leaf is the start of a generation, not an operation
		return fmt.Sprintf("%s started a new generation after %d receipts%s", r.Origin.Company.Name(), r.After.Before.Size, by)
	}
	return fmt.Sprintf("%s, entry %d of %s%s", r.Leaf, r.Leaf.Entry, r.Origin.Company.Name(), by)
}

// nodesText is "node 1", or "nodes 0, 1 and 2".
func nodesText(nodes []message.NodeID) string {
	words := make([]string, len(nodes))
	for i, n := range nodes {
		words[i] = n.String()
	}
	if len(words) < 2 {
		return "node " + strings.Join(words, "")
	}
	last := len(words) - 1
	return "nodes " + strings.Join(words[:last], ", ") + " and " + words[last]
}
