package admin

import (
	"net"
	"slices"
	"strings"

	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// nodeNamed returns the node that a word names, by its number or its address. Nodes that join together get their numbers in any
// order, so an operator may know only the address.
func nodeNamed(d *message.Directory, word string) (message.NodeID, error) {
	id, err := repl.ParseNode(word)
	if message.CodeOf(err) != message.InvalidArgument { // it is a number
		return id, err
	}

	var members []message.NodeID
	removed := message.NoNode
	for _, n := range d.Nodes {
		switch {
		case !namesAddress(word, n.Address):
		case n.Gone:
			removed = n.ID
		default:
			members = append(members, n.ID)
		}
	}

	switch {
	case len(members) == 1:
		return members[0], nil
	case len(members) > 1:
		return 0, message.Errorf(message.InvalidArgument,
			"%s matches the addresses of %s; run `nodes`, and give one node's number", message.Quote(word), format.NodesText(members))
	case removed != message.NoNode: // the command then says that the node has left
		return removed, nil
	}
	return 0, message.Errorf(message.InvalidArgument,
		"%s is neither the number nor the address of a node; run `nodes` to list the nodes", message.Quote(word))
}

// namesAddress reports whether word is a node's address, its host, or the first label of the host's name.
func namesAddress(word, address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil { // a node that has never started has no address
		return false
	}

	names := []string{address, host}
	if net.ParseIP(host) == nil {
		label, _, _ := strings.Cut(host, ".")
		names = append(names, label)
	}
	return slices.ContainsFunc(names, func(name string) bool { return name != "" && strings.EqualFold(name, word) })
}
