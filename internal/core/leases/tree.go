package leases

import "dmalloc/internal/core/integrity"

// tree is an interval tree of leases, implemented as a treap ordered by first page and token. Each node records the highest end
// in its subtree, so a search for overlapping leases skips the others. Nodes are immutable, so copying the root pointer copies
// the tree. Priorities are hashes of the tokens instead of random numbers, so equal tables have identical trees.
type tree struct {
	Lease
	left, right *tree
	end         uint64 // highest End in this subtree
	sum         uint32 // of Lease and end
}

// checked returns t, which may be nil, after it has checked the sum.
func (t *tree) checked() *tree {
	if t != nil && t.sum != t.hash().Word(t.end).Sum() {
		integrity.Fail(damaged)
	}
	return t
}

// update recomputes t.end from t and its children, seals t, and returns it. t must be new, or the copy of a checked node.
func (t *tree) update() *tree {
	t.end = t.End()
	if t.left != nil {
		t.end = max(t.end, t.left.checked().end)
	}
	if t.right != nil {
		t.end = max(t.end, t.right.checked().end)
	}
	t.sum = t.hash().Word(t.end).Sum()
	return t
}

// priority hashes a token with the SplitMix64 finalizer.
func priority(token uint64) uint64 {
	token = (token ^ token>>30) * 0xbf58476d1ce4e5b9
	token = (token ^ token>>27) * 0x94d049bb133111eb
	return token ^ token>>31
}

// before is the search order of the tree: by first page, and then by token.
func before(a, b Lease) bool {
	return a.First < b.First || (a.First == b.First && a.Token < b.Token)
}

// split divides the tree into the leases before l and the rest.
func (t *tree) split(l Lease) (low, high *tree) {
	if t.checked() == nil {
		return nil, nil
	}
	n := *t
	if before(t.Lease, l) {
		n.right, high = t.right.split(l)
		return n.update(), high
	}
	low, n.left = t.left.split(l)
	return low, n.update()
}

// join is the inverse of split.
func join(low, high *tree) *tree {
	switch {
	case low.checked() == nil:
		return high
	case high.checked() == nil:
		return low
	}
	if priority(low.Token) > priority(high.Token) {
		n := *low
		n.right = join(low.right, high)
		return n.update()
	}
	n := *high
	n.left = join(low, high.left)
	return n.update()
}

func (t *tree) insert(l Lease) *tree {
	low, high := t.split(l)
	return join(join(low, (&tree{Lease: l}).update()), high)
}

// remove returns the tree without the lease that has l's first page and token. That lease must exist.
func (t *tree) remove(l Lease) *tree {
	if t.checked().First == l.First && t.Token == l.Token {
		return join(t.left, t.right)
	}
	n := *t
	if before(l, t.Lease) {
		n.left = t.left.remove(l)
	} else {
		n.right = t.right.remove(l)
	}
	return n.update()
}

// overlapping calls f, in order, for each lease that overlaps pages [first, end), until f returns false.
func (t *tree) overlapping(first, end uint64, f func(Lease) bool) bool {
	if t.checked() == nil || t.end <= first {
		return true
	}
	if !t.left.overlapping(first, end, f) {
		return false
	}
	if t.First >= end {
		return true
	}
	if t.End() > first && !f(t.Lease) {
		return false
	}
	return t.right.overlapping(first, end, f)
}

// from calls f, in order, for each lease at or after l, until f returns false.
func (t *tree) from(l Lease, f func(Lease) bool) bool {
	if t.checked() == nil {
		return true
	}
	if before(t.Lease, l) {
		return t.right.from(l, f)
	}
	return t.left.from(l, f) && f(t.Lease) && t.right.from(l, f)
}
