package keytree

import (
	"bytes"
	"cmp"
	"slices"

	"dmalloc/message"
)

// maxKeys is the default fan-out, and the largest.
const maxKeys = 64

// node is a leaf or an inner node. In a leaf, entries[i] belongs to key i. In an inner node, key i is where the range of
// children[i] begins, so there are as many keys as children. A key's deadline is the time at which it expires.
type node struct {
	keys       packed  // a sorted list
	entries    []Entry // only in a leaf
	children   []*node // only in an inner node
	generation uint64  // in which the node or one below it last changed
	deadline   uint64  // the earliest of the keys below it (KEYTREE3); 0 if there is none
	count      int     // the number of keys below it (KEYTREE6); only in an inner node
	seal       uint64  // checks the other fields (guard.go)
}

func (n *node) isLeaf() bool { return n.children == nil }

// childFor returns the position of the child whose range has a key. A key before the node's range selects the first child.
func (n *node) childFor(key []byte) int { return childAt(n.keys.search(key)) }

// childAt is childFor, given the result of the search for the key.
func childAt(i int, found bool) int {
	if found || i == 0 {
		return i
	}
	return i - 1
}

// leafBlock is a leaf with its arrays in one allocation. Separate small arrays would share the allocator's spans with short-lived
// objects of the same sizes, and keep those spans resident when they are nearly empty.
type leafBlock struct {
	node
	boundsArray  [maxKeys + 1]bound
	dataArray    [inlineBytes]byte // longer data is allocated separately
	entriesArray [maxKeys]Entry
}

const (
	inlineBytes    = 244
	leafBlockBytes = 2688 // the allocator's size class, which inlineBytes fills
	innerNodeBytes = 128  // an inner node without its arrays
)

// newLeaf returns a leaf with copies of the keys and entries. The caller must seal it.
func (t *Tree) newLeaf(keys packed, entries []Entry) *node {
	b := new(leafBlock)
	b.keys = packed{
		append(b.dataArray[:0], keys.data...),
		append(b.boundsArray[:0], keys.bounds...),
	}
	b.entries = append(b.entriesArray[:0], entries...)
	b.generation = t.generation
	return &b.node
}

// bytes is the memory of the node itself.
func (n *node) bytes() int {
	switch {
	case !n.isLeaf():
		// A bound takes 4 bytes, and a pointer 8.
		return innerNodeBytes + cap(n.keys.data) + 4*cap(n.keys.bounds) + 8*cap(n.children)
	case cap(n.keys.data) > inlineBytes:
		return leafBlockBytes + cap(n.keys.data)
	}
	return leafBlockBytes
}

// part returns a new node with the elements [from, to) of n, and adds its memory to t.bytes.
func (t *Tree) part(n *node, from, to int) (part *node) {
	if n.isLeaf() {
		part = t.newLeaf(n.keys.slice(from, to), n.entries[from:to])
	} else {
		part = &node{
			keys:       n.keys.slice(from, to),
			children:   slices.Clone(n.children[from:to]),
			generation: t.generation,
		}
		part.recount()
	}
	if n.deadline != 0 { // otherwise no key of n expires, and the search can be skipped
		part.deadline = part.earliest()
	}
	part.reseal()
	t.bytes += part.bytes()
	return part
}

// Tree maps keys to entries. Its methods keep no key that is passed to them. Those that change nothing may run concurrently.
type Tree struct {
	root *node
	// The number of keys, and the memory of all nodes. Code that changes a node subtracts its size from bytes, and adds it
	// again.
	len, bytes int
	version             // has the current generation
	found      position // where the last FindForPut found its key, for Put; zero once keys have been added or removed since

	fanout     int    // a node is split when it has this many keys
	chunkBytes uint64 // the average size of a leaf chunk: see leafBytes

	seal uint64 // checks the other fields (guard.go)
}

// A node is merged with a neighbor when a deletion leaves it with fewer than minKeys, or leaves the two with at most mergeKeys.
func (t *Tree) minKeys() int   { return max(2, t.fanout/4) }
func (t *Tree) mergeKeys() int { return t.fanout * 7 / 8 }

// position is where an entry is stored.
type position struct {
	leaf *node
	i    int
}

// version identifies a state of a tree, and is unrelated to the version of a key. Each snapshot ends a generation.
type version struct {
	origin     *byte // a unique pointer, which a tree shares only with its snapshots
	generation uint64
}

// New returns an empty tree with a fan-out from 4 to 64, whose leaf chunks average chunkBytes. 0 selects the default for either.
func New(fanout, chunkBytes int) *Tree {
	t := &Tree{
		bytes:      leafBlockBytes,
		version:    version{origin: new(byte)},
		fanout:     cmp.Or(fanout, maxKeys),
		chunkBytes: cmp.Or(uint64(chunkBytes), leafBytes),
	}
	t.root = t.newLeaf(packed{}, nil)
	t.root.reseal()
	t.reseal()
	return t
}

// Snapshot returns the present state in constant time. It counts as a change of t. The result must not be changed, and may be
// read while t changes.
func (t *Tree) Snapshot() *Tree {
	t.check()
	frozen := *t
	t.generation++
	t.reseal()
	return &frozen
}

// Len is the number of keys.
func (t *Tree) Len() int {
	t.check()
	return t.len
}

// Bytes is the memory that the tree takes.
func (t *Tree) Bytes() uint64 { return uint64(t.bytes) }

// Find returns the entry of a key, or the zero Entry.
func (t *Tree) Find(key []byte) (e Entry, found bool) { return t.locate(key).entry() }

// FindForPut is Find for a key that Put is likely to replace next, which then need not search again. It counts as a change of t.
func (t *Tree) FindForPut(key []byte) (e Entry, found bool) {
	at := t.locate(key)
	t.seal ^= t.found.sum() ^ at.sum()
	t.found = at
	return t.found.entry()
}

// locate returns the position of a key, or the zero position.
func (t *Tree) locate(key []byte) position {
	var r route
	n := t.top()
	for !n.isLeaf() {
		n = n.child(r.descend(n, key))
	}
	if i, found := r.search(n, key); found {
		return position{n, i}
	}
	return position{}
}

func (p position) entry() (e Entry, found bool) {
	if p.leaf == nil {
		return Entry{}, false
	}
	return p.leaf.entry(p.i), true
}

// own returns a node that may be modified in place of n. A node of an earlier generation may be shared with a snapshot, so own
// copies it (KEYTREE2). Every change owns the nodes on its way down from the root.
func (t *Tree) own(n *node) (owned *node) {
	switch {
	case n.generation == t.generation:
		return n
	case n.isLeaf():
		owned = t.newLeaf(n.keys, n.entries)
	default:
		owned = &node{
			keys:       packed{slices.Clone(n.keys.data), slices.Clone(n.keys.bounds)},
			children:   slices.Clone(n.children),
			generation: t.generation,
		}
	}
	owned.deadline, owned.count = n.deadline, n.count
	owned.reseal()
	t.bytes += owned.bytes() - n.bytes()
	return owned
}

// ownRoot begins a change: it makes the root modifiable, and returns it. The change must end with reseal.
func (t *Tree) ownRoot() *node {
	t.root = t.own(t.top())
	return t.root
}

// ownChild makes child i of a modifiable node modifiable, and returns it.
func (t *Tree) ownChild(parent *node, i int) *node {
	child := parent.child(i)
	if child.generation != t.generation {
		child = t.own(child)
		parent.setChild(i, child)
	}
	return child
}

// Put sets the entry of a key, and returns the one that it replaces.
func (t *Tree) Put(key []byte, e Entry) (old Entry, replaced bool) {
	if old, ok := t.replaceFound(key, e); ok {
		return old, true
	}

	old, replaced, at := t.put(new(route), t.ownRoot(), key, e)
	if full := t.root; full.keys.len() >= t.fanout { // the tree grows by a level
		t.root = &node{children: []*node{full}, generation: t.generation, deadline: full.deadline, count: t.len}
		t.root.keys.insert(0, nil, full.tag()) // the range of the first child begins at the empty key
		t.bytes += t.root.bytes()
		t.split(t.root, 0, at)
	}
	t.found = position{}
	t.reseal()
	return old, replaced
}

// replaceFound is a shortcut: if FindForPut has just located the key, it replaces its entry without another search. The ancestors
// of a leaf of this generation need no copies (KEYTREE2), and with the same deadline they need no update.
func (t *Tree) replaceFound(key []byte, e Entry) (old Entry, ok bool) {
	t.check()
	n, i := t.found.leaf, t.found.i
	if n == nil {
		return Entry{}, false
	}

	n.check()
	old = n.entry(i)
	if n.generation != t.generation || old.Deadline() != e.Deadline() || !n.keys.equal(i, key) {
		return Entry{}, false
	}
	n.setEntry(i, e)
	return old, true
}

// put sets a key below n, which must be modifiable. It splits a child that has become full, but leaves splitting n to the
// caller. at is the position of the entry or child of n that it changed, which split needs.
func (t *Tree) put(r *route, n *node, key []byte, e Entry) (old Entry, replaced bool, at int) {
	if !n.isLeaf() {
		at = r.descend(n, key)
		child := t.ownChild(n, at)
		var atInChild int
		old, replaced, atInChild = t.put(r, child, key, e)
		if child.keys.len() >= t.fanout {
			t.split(n, at, atInChild)
		}
		if !replaced {
			n.addCount(1)
		}
	} else {
		at, replaced = r.search(n, key)
		if replaced {
			old = n.entry(at)
			n.setEntry(at, e)
		} else {
			t.bytes -= n.bytes()
			n.keys.insert(at, key, e.tag())
			n.entries = insert(n.entries, at, e)
			n.reseal()
			t.bytes += n.bytes()
			t.len++
		}
	}

	n.replaceDeadline(old.Deadline(), e.Deadline()) // updates n.deadline (KEYTREE3)
	return old, replaced, at
}

// split divides child i of a node, normally in half. inserted is the position in that child that was just changed. If the child
// is a leaf whose last key has just been inserted, the keys probably arrive in order, so the left leaf keeps as many as it may.
func (t *Tree) split(parent *node, i, inserted int) {
	full := parent.child(i)
	count := full.keys.len()
	at := count / 2
	if full.isLeaf() && inserted == count-1 {
		at = count - t.minKeys()
	}

	left, right := t.part(full, 0, at), t.part(full, at, count)
	t.bytes -= parent.bytes() + full.bytes()
	var buffer [message.MaxKey]byte
	parent.keys.insert(i+1, right.keys.appendKey(buffer[:0], 0), right.tag())
	parent.setChild(i, left)
	parent.children = insert(parent.children, i+1, right)
	parent.reseal()
	t.bytes += parent.bytes()
}

// Delete removes a key, and returns its entry.
func (t *Tree) Delete(key []byte) (old Entry, found bool) {
	old, found = t.delete(new(route), t.ownRoot(), key)
	t.collapseRoot()
	t.reseal()
	return old, found
}

// collapseRoot replaces a root that has only one child by that child.
func (t *Tree) collapseRoot() {
	if len(t.root.children) == 1 {
		t.bytes -= t.root.bytes()
		t.root = t.root.child(0)
	}
}

func (t *Tree) delete(r *route, n *node, key []byte) (old Entry, found bool) {
	if !n.isLeaf() {
		i := r.descend(n, key)
		child := t.ownChild(n, i)
		old, found = t.delete(r, child, key)
		if found {
			t.mergeIfSparse(n, i)
			n.addCount(-1)
		}
	} else {
		var i int
		i, found = r.search(n, key)
		if found {
			old = n.entry(i)
			t.removeEntries(n, i, i+1)
		}
	}

	n.replaceDeadline(old.Deadline(), 0)
	return old, found
}

// removeEntries removes the keys [from, to) of a leaf.
func (t *Tree) removeEntries(n *node, from, to int) {
	t.bytes -= n.bytes()
	n.keys.remove(from, to)
	n.entries = slices.Delete(n.entries, from, to)
	n.reseal()
	t.bytes += n.bytes()
	t.len -= to - from
	t.found = position{}
}

// mergeIfSparse merges child i, which has lost keys, with a neighbor: if the two fit into mergeKeys, or if the child has fewer
// than minKeys. It merges this eagerly because a leaf takes the same memory however few keys it has.
func (t *Tree) mergeIfSparse(parent *node, i int) {
	n := parent.child(i).keys.len()
	fitsLeft := i > 0 && n+parent.child(i-1).keys.len() <= t.mergeKeys()
	if fitsLeft {
		t.merge(parent, i-1)
		return
	}

	fitsRight := i+1 < len(parent.children) && n+parent.child(i+1).keys.len() <= t.mergeKeys()
	if n < t.minKeys() || fitsRight {
		t.merge(parent, min(i, len(parent.children)-2)) // the last child can only merge to the left
	}
}

// merge joins the children i and i+1 of a node, and splits the result evenly if it is too large.
//
// Even an empty leaf is merged rather than dropped. Its neighbor takes over its range, and must get the current generation, or
// Tree.unchanged would miss the deletions in that range (KEYTREE2).
func (t *Tree) merge(parent *node, i int) {
	left, right := t.ownChild(parent, i), parent.child(i+1)
	t.bytes -= parent.bytes() + left.bytes() + right.bytes()

	left.keys.assign(join(&left.keys, &right.keys))
	left.entries = append(left.entries, right.entries...)
	left.children = append(left.children, right.children...)
	left.deadline = earlier(left.deadline, right.deadline)
	left.count = left.count + right.count // 0 in leaves
	left.reseal()

	parent.keys.remove(i+1, i+2)
	parent.children = slices.Delete(parent.children, i+1, i+2)
	parent.reseal()
	t.bytes += parent.bytes() + left.bytes()

	if left.keys.len() >= t.fanout {
		t.split(parent, i, 0) // 0 is not the last position, so the split is even
	}
}

// Range calls f for the keys in [from, before) in order, until f returns false. The key is valid only during the call, and f must
// change neither the key nor the tree.
func (t *Tree) Range(from, before []byte, f func(key []byte, e Entry) bool) {
	if bytes.Compare(from, before) < 0 {
		w := walker{f: f}
		w.walk(t.top(), from, before)
	}
}

// All is Range over all keys. It is an iterator.
func (t *Tree) All(f func(key []byte, e Entry) bool) {
	w := walker{f: f}
	w.walk(t.top(), nil, nil)
}

// walker is one traversal, which calls f for each key. A node stores its keys in two parts, so walk assembles each in key.
type walker struct {
	f   func([]byte, Entry) bool
	key []byte
}

// walk visits the keys of a range below n, and returns false if f did. A nil bound is no bound.
func (w *walker) walk(n *node, from, before []byte) bool {
	first, end := n.span(from, before)
	if n.isLeaf() {
		return first >= end || w.walkLeaf(n, first, end)
	}
	for i := first; i < end; i++ {
		if !w.walk(n.child(i), only(i == first, from), only(i == end-1, before)) {
			return false
		}
	}
	return true
}

// walkLeaf visits the keys of a leaf from one position up to another, which must be greater.
func (w *walker) walkLeaf(n *node, first, end int) bool {
	w.key = append(w.key[:0], n.keys.prefix()...)
	shared := len(w.key)
	for i := first; i < end; i++ {
		w.key = append(w.key[:shared], n.keys.suffix(i)...)
		if !w.f(w.key, n.entry(i)) {
			return false
		}
	}
	return true
}

// span returns the positions of the entries or children that overlap a range. A nil bound is no bound.
func (n *node) span(from, before []byte) (first, end int) {
	if n.isLeaf() {
		first, _ = n.keys.search(from)
	} else {
		first = n.childFor(from)
	}

	end = n.keys.len()
	if before != nil {
		end, _ = n.keys.search(before)
	}
	return first, end
}

// only returns bound if it applies, and otherwise nil, which is no bound. Among the children that overlap a range, its start
// applies only to the first, and its end only to the last.
func only(applies bool, bound []byte) []byte {
	if applies {
		return bound
	}
	return nil
}

// unchanged reports whether the keys in [from, before) are certainly the same as in an earlier snapshot. They are if no leaf that
// overlaps the range has changed in a later generation.
func (t *Tree) unchanged(since version, from, before []byte) bool {
	isAncestor := since.origin == t.origin && since.generation <= t.generation // since is an earlier state of this same tree
	return isAncestor && t.top().unchanged(since.generation, from, before)
}

func (n *node) unchanged(since uint64, from, before []byte) bool {
	if n.generation <= since || n.isLeaf() {
		return n.generation <= since
	}
	first, end := n.span(from, before)
	for i := first; i < end; i++ {
		if !n.child(i).unchanged(since, from, before) {
			return false
		}
	}
	return true
}

// Renumber gives the keys in [from, before) consecutive versions in their order, starting after last. It returns the last one. A
// nil bound is no bound.
func (t *Tree) Renumber(from, before []byte, last uint64) uint64 {
	last = t.renumber(t.ownRoot(), from, before, last)
	t.reseal()
	return last
}

func (t *Tree) renumber(n *node, from, before []byte, last uint64) uint64 {
	first, end := n.span(from, before)
	for i := first; i < end; i++ {
		if n.isLeaf() {
			last++
			e := n.entry(i)
			e.Version = last
			n.setEntry(i, e)
		} else {
			last = t.renumber(t.ownChild(n, i), only(i == first, from), only(i == end-1, before), last)
		}
	}
	return last
}
