package health

import (
	"fmt"

	"dmalloc/message"
)

// paging checks the pages that programs have paged out to other nodes, and returns the reasons for which they make the cluster
// degraded. A page should have a copy on two other nodes, so that either of them can stop. In a cluster of two nodes, a page can
// have only one copy. If the node with that copy stops cleanly, it returns the page to the program's machine.
func (ev *evaluator) paging() (parts []string) {
	wanted := min(2, len(ev.report.Nodes)-1)
	advice := "free memory on the other nodes, or add a node"
	if ev.report.Cluster.Answering < len(ev.report.Nodes) {
		advice = "bring back the unreachable nodes, " + advice
	}

	for _, n := range ev.report.Nodes {
		s, answers := ev.answers(n.ID)
		if !answers || s.Paging == nil || wanted == 0 {
			continue
		}

		pages := func(bytes uint64) string {
			return fmt.Sprintf("%s that programs on node %s have paged out", message.RoughSize(bytes), n.ID)
		}
		switch none, one := s.Paging.Copies[0], s.Paging.Copies[1]; { // bytes without a copy, and with a single one
		case none > 0:
			parts = append(parts, pages(none)+" have no copy on another running node")
			ev.warn("programs on node %s depend on pages that are unreachable, or that no other node has room for; if this lasts, %s",
				n.ID, advice)
		case one == 0:
		case wanted > 1:
			parts = append(parts, pages(one)+" have only one copy")
			ev.warn("programs on node %s would get SIGBUS if the machine with the only copy of a page crashed; if this lasts, %s",
				n.ID, advice)
		case s.Paging.NoRoom: // in a cluster of two nodes
			parts = append(parts, pages(one)+" have only one copy, and do not fit on its machine")
			ev.warn("the other node cannot hand over the pages of programs on node %s; add a node before you stop its machine", n.ID)
		default:
			ev.warn("%s have only one copy, so a crash of the other node's machine would end those programs; add a third node",
				pages(one))
		}
	}
	return parts
}
