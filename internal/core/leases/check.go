package leases

import "dmalloc/message"

func internalError(format string, args ...any) error {
	return message.Errorf(message.Internal, "leases: "+format, args...)
}

// Check verifies the invariants in the package comment, and that the table's indexes agree.
func (t *Table) Check() (err error) {
	if t.byToken.Len() > MaxWeighted {
		return internalError("LEASE23: %d leases exist, but the limit is %d", t.byToken.Len(), MaxWeighted)
	}

	// All yields the leases by first page, so a lease overlaps an earlier one exactly if it starts before that one's End.
	n := 0
	var anyEnd, exclusiveEnd uint64     // highest End so far of all leases, and of exclusive ones
	ends := map[message.NodeID]uint64{} // the End of each node's latest lease so far
	sessions := map[message.NodeID]uint64{}
	for l := range t.All() {
		n++
		same, ok := t.Get(l.Token)
		session, known := sessions[l.Node]
		overlapsExclusive := l.First < exclusiveEnd
		overlapsAny := l.First < anyEnd
		switch {
		case !ok || same != l || !t.byNode.Has(l):
			return internalError("lease %d is missing from the token index or the node index", l.Token)
		case !l.valid() || l.Token == 0 || l.Token > t.Last():
			return internalError("LEASE21: lease %d is invalid; the last token issued is %d", l.Token, t.Last())
		case l.First < ends[l.Node]:
			return internalError("LEASE1: node %s has two leases on page %d", l.Node, l.First)
		case overlapsExclusive || (l.Exclusive && overlapsAny):
			return internalError("LEASE1: page %d has two leases, and one is exclusive", l.First)
		case known && session != l.Session:
			return internalError("LEASE22: node %s has leases in sessions %d and %d", l.Node, session, l.Session)
		}

		ends[l.Node] = l.End()
		sessions[l.Node] = l.Session
		anyEnd = max(anyEnd, l.End())
		if l.Exclusive {
			exclusiveEnd = l.End()
		}
	}

	if n != t.byToken.Len() || n != t.byNode.Len() {
		return internalError("%d leases are indexed by page, %d by token and %d by node", n, t.byToken.Len(), t.byNode.Len())
	}
	return t.pages.check()
}

// check verifies the tree, which is a treap: each child is on the correct side of its parent, and has no higher priority. It also
// verifies each node's end, which is the highest End in its subtree.
func (t *tree) check() error {
	if t == nil {
		return nil
	}
	n := *t // update modifies its receiver, so recompute end in a copy
	if n.update().end != t.end {
		return internalError("the interval tree should end at page %d, but records %d", n.end, t.end)
	}

	for _, c := range []*tree{t.left, t.right} {
		if c == nil {
			continue
		}
		if priority(c.Token) > priority(t.Token) || before(c.Lease, t.Lease) != (c == t.left) {
			return internalError("lease %d is misplaced below lease %d in the interval tree", c.Token, t.Token)
		}
		if err := c.check(); err != nil {
			return err
		}
	}
	return nil
}
