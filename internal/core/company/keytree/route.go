package keytree

// route is the way of one key from the root to its leaf. It lets the most frequent operations check no keys in inner nodes.
//
// A damaged key in an inner node can only lead to the wrong leaf. If the leaf has the key, or keys on both sides of it, then it is the
// right one. Otherwise it is enough to check the one boundary of the leaf on whose side the key is.
type route struct {
	// low and high are the last steps that had a child before them and after them. Those steps chose the leaf's boundaries.
	low, high step
}

// step is the choice of a child. Its zero value is none.
type step struct {
	parent *node
	i      int
}

// descend is childFor without its checks, which search makes up for.
func (r *route) descend(n *node, key []byte) int {
	i := childAt(n.keys.seek(key))
	if i > 0 {
		r.low = step{n, i}
	}
	if i < len(n.children)-1 {
		r.high = step{n, i}
	}
	return i
}

// search looks for the key in the leaf at the end of the route, like packed.search.
func (r *route) search(leaf *node, key []byte) (i int, found bool) {
	i, found = leaf.keys.search(key)
	if !found && i == 0 {
		r.low.check(key)
	}
	if i == len(leaf.entries) {
		r.high.check(key)
	}
	return i, found
}

// check repeats the step with checks.
func (s step) check(key []byte) {
	if s.parent != nil && s.parent.childFor(key) != s.i {
		failIndex()
	}
}
