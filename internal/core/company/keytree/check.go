package keytree

import (
	"bytes"

	"dmalloc/message"
)

// Check verifies KEYTREE1, KEYTREE3, KEYTREE6 and the counters, in linear time.
func (t *Tree) Check() error {
	c := checker{depth: -1}
	c.check(t.top(), 0, t.generation)
	if c.broken == "" && (c.len != t.len || c.bytes != t.bytes) {
		c.broken = "the counters of keys and bytes are wrong"
	}
	if c.broken != "" {
		return message.Errorf(message.Internal, "keytree: %s", c.broken)
	}
	return nil
}

// checker is the state of a walk over all nodes in key order.
type checker struct {
	last, key         []byte // the previous key or separator, and scratch space
	afterEntry        bool   // last is the key of an entry, so the next one must be greater
	depth, len, bytes int    // the depth of the leaves (-1 until the first), and the keys and bytes counted so far
	broken            string // the violation that was found, if any
}

// check checks the subtree of n, which is at the given depth. generation is that of its parent.
func (c *checker) check(n *node, depth int, generation uint64) {
	before := c.len
	c.len += len(n.entries)
	c.bytes += n.bytes()
	if n.isLeaf() && c.depth < 0 {
		c.depth = depth
	}

	validSize := n.keys.len() == len(n.entries)+len(n.children) && n.keys.len() < maxKeys
	validDepth := !n.isLeaf() || depth == c.depth
	switch {
	case !validSize || !validDepth:
		c.broken = "KEYTREE1: a node has the wrong size or depth"
	case n.generation > generation:
		c.broken = "KEYTREE2: a node is newer than its parent"
	case n.deadline != n.earliest():
		c.broken = "KEYTREE3: a node's deadline is not the earliest below it"
	}

	// Check the order of the keys. In an inner node, each key is the separator at which its child begins, so it is checked first.
	for i := 0; i < n.keys.len() && c.broken == ""; i++ {
		c.key = n.keys.appendKey(c.key[:0], i)
		order := bytes.Compare(c.last, c.key)
		if order > 0 || (order == 0 && c.afterEntry) {
			c.broken = "KEYTREE1: keys are out of order"
		}
		c.last, c.key = c.key, c.last
		c.afterEntry = n.isLeaf()
		if !n.isLeaf() {
			c.check(n.child(i), depth+1, n.generation)
		}
	}

	if c.broken == "" && n.size() != c.len-before {
		c.broken = "KEYTREE6: a node's count is not the number of keys below it"
	}
}
