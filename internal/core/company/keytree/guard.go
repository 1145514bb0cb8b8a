package keytree

import (
	"encoding/binary"
	"unsafe"

	"dmalloc/internal/core/integrity"
)

// This file detects damage (KEYTREE7). A checksum of each node would make a lookup read ten times as much memory. Instead, each part
// has a small check of its own, and an operation checks only the parts on which its result depends:
//
//	part                                  has its check in          which is tested by
//	the fields of a Tree or a node        its field seal            check
//	a node's prefix, or a key's suffix    the bound that ends it    packed.prefix, packed.suffix
//	an entry, or the pointer to a child   the bound of its key      node.entry, node.child
//
// All checks are XORs, so one flipped bit always changes them. A check moves with its part when a node is copied or shifted, so a
// part that an operation did not look at keeps showing its damage.

// damagedIndex is what failIndex reports.
var damagedIndex = &integrity.Damage{What: "the index of keys"}

// failIndex is integrity.Fail in a form that leaves its callers small enough to be inlined.
func failIndex() { panic(damagedIndex) }

// fold returns the XOR of the bytes of x.
func fold(x uint64) uint8 {
	x ^= x >> 32
	x ^= x >> 16
	return uint8(x ^ x>>8)
}

// foldBytes returns the XOR of all bytes.
func foldBytes(b []byte) uint8 {
	var x uint64
	if len(b) < 8 {
		for _, c := range b {
			x ^= uint64(c)
		}
		return uint8(x)
	}

	last := binary.LittleEndian.Uint64(b[len(b)-8:])
	for ; len(b) >= 8; b = b[8:] {
		x ^= binary.LittleEndian.Uint64(b)
	}
	return fold(x ^ last>>(64-8*uint(len(b)))) // the shift keeps the bytes that the loop has left
}

// address returns a pointer as a number. The garbage collector does not move what is on the heap.
func address[T any](p *T) uint64 { return uint64(uintptr(unsafe.Pointer(p))) }

func sliceSum[T any](s []T) uint64 {
	return address(unsafe.SliceData(s)) ^ uint64(len(s)) ^ uint64(cap(s))
}

// tag returns the check of an entry.
func (e Entry) tag() uint8 { return fold(uint64(e.At) ^ e.Packed ^ e.Kind ^ e.Version) }

// tag returns the check of a pointer to n. It does not follow the pointer.
func (n *node) tag() uint8 { return fold(address(n)) }

// sum returns what the node's seal must be.
func (n *node) sum() uint64 {
	arrays := sliceSum(n.keys.data) ^ sliceSum(n.keys.bounds) ^ sliceSum(n.entries) ^ sliceSum(n.children)
	return arrays ^ n.generation ^ n.deadline ^ uint64(n.count)
}

// reseal must follow a change of the node's fields, other than by setDeadline and addCount.
func (n *node) reseal() { n.seal = n.sum() }

func (n *node) check() {
	if n.seal != n.sum() {
		failIndex()
	}
}

func (n *node) setDeadline(deadline uint64) {
	n.seal ^= n.deadline ^ deadline
	n.deadline = deadline
}

func (n *node) addCount(keys int) {
	n.seal ^= uint64(n.count ^ (n.count + keys))
	n.count += keys
}

// entry returns entry i of a leaf.
func (n *node) entry(i int) Entry {
	e := n.entries[i]
	if e.tag() != n.keys.tag(i) {
		failIndex()
	}
	return e
}

func (n *node) setEntry(i int, e Entry) {
	n.entries[i] = e
	n.keys.setTag(i, e.tag())
}

// child returns child i of an inner node, whose fields it has checked.
func (n *node) child(i int) *node {
	child := n.children[i]
	if child.tag() != n.keys.tag(i) {
		failIndex()
	}
	child.check()
	return child
}

func (n *node) setChild(i int, child *node) {
	n.children[i] = child
	n.keys.setTag(i, child.tag())
}

func (p position) sum() uint64 { return address(p.leaf) ^ uint64(p.i) }

// sum returns what the tree's seal must be.
func (t *Tree) sum() uint64 {
	pointers := address(t.root) ^ address(t.origin) ^ t.found.sum()
	return pointers ^ t.generation ^ t.chunkBytes ^ uint64(t.len^t.bytes^t.fanout)
}

// reseal must end every method that changes the tree.
func (t *Tree) reseal() { t.seal = t.sum() }

func (t *Tree) check() {
	if t.seal != t.sum() {
		failIndex()
	}
}

// top returns the root, having checked its fields and the tree's. Every operation begins with it.
func (t *Tree) top() *node {
	t.check()
	t.root.check()
	return t.root
}

// failWritten abandons a Write whose Written is damaged, and could make it repeat or omit keys. That Written must be discarded.
func failWritten() { integrity.Fail("the record of the previous snapshot's keys") }

func (w *Written) sum() uint64 {
	return address(w.version.origin) ^ w.version.generation ^ address(w.root)
}

// sum returns what the chunk's seal must be. It covers the pointers to the chunk's children.
func (c *chunk) sum() uint64 {
	sum := sliceSum(c.before) ^ sliceSum(c.children) ^ uint64(c.level)
	if c.complete {
		sum = ^sum
	}
	for _, child := range c.children {
		sum ^= address(child)
	}
	return sum ^ uint64(integrity.Extend(integrity.Sum(c.name[:]), c.before))<<32
}

// Scrub checks the leaves from that of a given key on, and the nodes above them, until it has read about the given number of bytes.
// It returns the key at which to continue, unless it has reached the end. It changes nothing.
func (t *Tree) Scrub(from []byte, budget int) (next []byte, done bool) {
	next = t.top().scrub(from, &budget)
	return next, next == nil
}

// scrub checks n, and at least one leaf below it. It returns where the first child that it has left out begins, or nil.
func (n *node) scrub(from []byte, budget *int) (next []byte) {
	if len(n.keys.bounds) > 0 {
		n.keys.prefix()
	}
	for i := range n.keys.len() {
		n.keys.suffix(i)
	}
	for i := range n.entries {
		n.entry(i)
	}
	if n.isLeaf() {
		*budget -= n.bytes()
		return nil
	}

	first := n.childFor(from)
	for i := first; i < len(n.children) && next == nil; i++ {
		if i > first && *budget <= 0 {
			return n.keys.appendKey(nil, i)
		}
		next = n.child(i).scrub(from, budget)
	}
	return next
}

// Flip injects a fault: it inverts a bit of a stored key, and leaves the check as it is. The bits are counted from the key's end, and
// bit is reduced to their number. Neighbors that share the byte are damaged too, but snapshots that were taken earlier stay intact.
// Flip reports false if the tree lacks the key.
func (t *Tree) Flip(key []byte, bit int) bool {
	if _, found := t.Find(key); !found || len(key) == 0 {
		return false
	}
	n := t.ownRoot()
	for !n.isLeaf() {
		n = t.ownChild(n, n.childFor(key))
	}
	t.found = position{}
	t.reseal()

	i, _ := n.keys.search(key)
	part, at := n.keys.prefix(), len(key)-1-bit/8%len(key)
	if at >= len(part) {
		part, at = n.keys.suffix(i), at-len(part)
	}
	part[at] ^= 1 << (bit % 8)
	return true
}
