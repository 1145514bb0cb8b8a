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
}

func (n *node) isLeaf() bool { return n.children == nil }

// childFor returns the position of the child whose range has a key. A key before the node's range selects the first child.
func (n *node) childFor(key []byte) int {
	i, found := n.keys.search(key)
	if found || i == 0 {
		return i
	}
	return i - 1
}

// leafBlock is a leaf with its arrays in one allocation. Separate small arrays would share the allocator's spans with short-lived
// objects of the same sizes, and keep those spans resident when they are nearly empty.
type leafBlock struct {
	node
	boundsArray  [maxKeys + 1]uint32
	dataArray    [inlineBytes]byte // longer data is allocated separately
	entriesArray [maxKeys]Entry
}

const (
	inlineBytes    = 252
	leafBlockBytes = 2688 // the allocator's size class, which inlineBytes fills
	innerNodeBytes = 128  // an inner node without its arrays
)

// newLeaf returns a leaf with copies of the keys and entries.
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
	return t
}

// Snapshot returns the present state in constant time. It counts as a change of t. The result must not be changed, and may be
// read while t changes.
func (t *Tree) Snapshot() *Tree {
	frozen := *t
	t.generation++
	return &frozen
}

// Len is the number of keys.
func (t *Tree) Len() int { return t.len }

// Bytes is the memory that the tree takes.
func (t *Tree) Bytes() uint64 { return uint64(t.bytes) }

// Find returns the entry of a key, or the zero Entry.
func (t *Tree) Find(key []byte) (e Entry, found bool) { return t.locate(key).entry() }

// FindForPut is Find for a key that Put is likely to replace next, which then need not search again. It counts as a change of t.
func (t *Tree) FindForPut(key []byte) (e Entry, found bool) {
	t.found = t.locate(key)
	return t.found.entry()
}

// locate returns the position of a key, or the zero position.
func (t *Tree) locate(key []byte) position {
	n := t.root
	for !n.isLeaf() {
		n = n.children[n.childFor(key)]
	}
	if i, found := n.keys.search(key); found {
		return position{n, i}
	}
	return position{}
}

func (p position) entry() (e Entry, found bool) {
	if p.leaf == nil {
		return Entry{}, false
	}
	return p.leaf.entries[p.i], true
}

// own makes the node *at modifiable, and returns it. A node of an earlier generation may be shared with a snapshot, so own
// replaces it with a copy (KEYTREE2). Every change calls own on its way down from the root, so the parent that holds at is
// already modifiable.
func (t *Tree) own(at **node) *node {
	if old := *at; old.generation != t.generation {
		if old.isLeaf() {
			*at = t.newLeaf(old.keys, old.entries)
		} else {
			*at = &node{
				keys:       packed{slices.Clone(old.keys.data), slices.Clone(old.keys.bounds)},
				children:   slices.Clone(old.children),
				generation: t.generation,
			}
		}
		(*at).deadline, (*at).count = old.deadline, old.count
		t.bytes += (*at).bytes() - old.bytes()
	}
	return *at
}

// Put sets the entry of a key, and returns the one that it replaces.
func (t *Tree) Put(key []byte, e Entry) (old Entry, replaced bool) {
	// Shortcut: if FindForPut has just located this key, replace its entry without another search. The ancestors of a leaf of this
	// generation need no copies (KEYTREE2), and with the same deadline they need no update.
	n, i := t.found.leaf, t.found.i
	modifiable := n != nil && n.generation == t.generation
	if modifiable && n.entries[i].Deadline() == e.Deadline() && n.keys.equal(i, key) {
		old = n.entries[i]
		n.entries[i] = e
		return old, true
	}

	t.found = position{}
	old, replaced, at := t.put(t.own(&t.root), key, e)
	if t.root.keys.len() >= t.fanout { // the root is full, so the tree grows by a level
		t.root = &node{children: []*node{t.root}, generation: t.generation, deadline: t.root.deadline, count: t.len}
		t.root.keys.insert(0, nil) // the range of the first child begins at the empty key
		t.bytes += t.root.bytes()
		t.split(t.root, 0, at)
	}
	return old, replaced
}

// put sets a key below n, which must be modifiable. It splits a child that has become full, but leaves splitting n to the
// caller. at is the position of the entry or child of n that it changed, which split needs.
func (t *Tree) put(n *node, key []byte, e Entry) (old Entry, replaced bool, at int) {
	if !n.isLeaf() {
		at = n.childFor(key)
		child := t.own(&n.children[at])
		var atInChild int
		old, replaced, atInChild = t.put(child, key, e)
		if child.keys.len() >= t.fanout {
			t.split(n, at, atInChild)
		}
		if !replaced {
			n.count++
		}
	} else {
		at, replaced = n.keys.search(key)
		if replaced {
			old = n.entries[at]
			n.entries[at] = e
		} else {
			t.bytes -= n.bytes()
			n.keys.insert(at, key)
			n.entries = insert(n.entries, at, e)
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
	full := parent.children[i]
	count := full.keys.len()
	at := count / 2
	if full.isLeaf() && inserted == count-1 {
		at = count - t.minKeys()
	}

	left, right := t.part(full, 0, at), t.part(full, at, count)
	t.bytes -= parent.bytes() + full.bytes()
	var buffer [message.MaxKey]byte
	parent.keys.insert(i+1, right.keys.appendKey(buffer[:0], 0))
	parent.children[i] = left
	parent.children = insert(parent.children, i+1, right)
	t.bytes += parent.bytes()
}

// Delete removes a key, and returns its entry.
func (t *Tree) Delete(key []byte) (old Entry, found bool) {
	old, found = t.delete(t.own(&t.root), key)
	t.collapseRoot()
	return old, found
}

// collapseRoot replaces a root that has only one child by that child.
func (t *Tree) collapseRoot() {
	if len(t.root.children) == 1 {
		t.bytes -= t.root.bytes()
		t.root = t.root.children[0]
	}
}

func (t *Tree) delete(n *node, key []byte) (old Entry, found bool) {
	if !n.isLeaf() {
		i := n.childFor(key)
		child := t.own(&n.children[i])
		old, found = t.delete(child, key)
		if found {
			t.mergeIfSparse(n, i)
			n.count--
		}
	} else {
		var i int
		i, found = n.keys.search(key)
		if found {
			old = n.entries[i]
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
	t.bytes += n.bytes()
	t.len -= to - from
	t.found = position{}
}

// mergeIfSparse merges child i, which has lost keys, with a neighbor: if the two fit into mergeKeys, or if the child has fewer
// than minKeys. It merges this eagerly because a leaf takes the same memory however few keys it has.
func (t *Tree) mergeIfSparse(parent *node, i int) {
	n := parent.children[i].keys.len()
	fitsLeft := i > 0 && n+parent.children[i-1].keys.len() <= t.mergeKeys()
	if fitsLeft {
		t.merge(parent, i-1)
		return
	}

	fitsRight := i+1 < len(parent.children) && n+parent.children[i+1].keys.len() <= t.mergeKeys()
	if n < t.minKeys() || fitsRight {
		t.merge(parent, min(i, len(parent.children)-2)) // the last child can only merge to the left
	}
}

// merge joins the children i and i+1 of a node, and splits the result evenly if it is too large.
//
// Even an empty leaf is merged rather than dropped. Its neighbor takes over its range, and must get the current generation, or
// Tree.unchanged would miss the deletions in that range (KEYTREE2).
func (t *Tree) merge(parent *node, i int) {
	left, right := t.own(&parent.children[i]), parent.children[i+1]
	t.bytes -= parent.bytes() + left.bytes() + right.bytes()

	left.keys.assign(join(&left.keys, &right.keys))
	left.entries = append(left.entries, right.entries...)
	left.children = append(left.children, right.children...)
	left.deadline = earlier(left.deadline, right.deadline)
	left.count = left.count + right.count // 0 in leaves

	parent.keys.remove(i+1, i+2)
	parent.children = slices.Delete(parent.children, i+1, i+2)
	t.bytes += parent.bytes() + left.bytes()

	if left.keys.len() >= t.fanout {
		t.split(parent, i, 0) // 0 is not the last position, so the split is even
	}
}

// Range calls f for the keys in [from, before) in order, until f returns false. The key is valid only during the call, and f must
// not change the tree.
func (t *Tree) Range(from, before []byte, f func(key []byte, e Entry) bool) {
	if bytes.Compare(from, before) < 0 {
		w := walker{f: f}
		w.walk(t.root, from, before)
	}
}

// All is Range over all keys. It is an iterator.
func (t *Tree) All(f func(key []byte, e Entry) bool) {
	w := walker{f: f}
	w.walk(t.root, nil, nil)
}

// walker is one traversal, which calls f for each key. A node stores its keys in two parts, so walk assembles each in key.
type walker struct {
	f   func([]byte, Entry) bool
	key []byte
}

// walk visits the keys of a range below n, and returns false if f did. A nil bound is no bound.
func (w *walker) walk(n *node, from, before []byte) bool {
	first, end := n.span(from, before)
	for i := first; i < end; i++ {
		if n.isLeaf() {
			w.key = n.keys.appendKey(w.key[:0], i)
			if !w.f(w.key, n.entries[i]) {
				return false
			}
		} else if !w.walk(n.children[i], only(i == first, from), only(i == end-1, before)) {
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
	return isAncestor && t.root.unchanged(since.generation, from, before)
}

func (n *node) unchanged(since uint64, from, before []byte) bool {
	if n.generation <= since || n.isLeaf() {
		return n.generation <= since
	}
	first, end := n.span(from, before)
	for _, child := range n.children[first:max(first, end)] { // end is less than first if the range is reversed
		if !child.unchanged(since, from, before) {
			return false
		}
	}
	return true
}

// Renumber gives the keys in [from, before) consecutive versions in their order, starting after last. It returns the last one. A
// nil bound is no bound.
func (t *Tree) Renumber(from, before []byte, last uint64) uint64 {
	return t.renumber(t.own(&t.root), from, before, last)
}

func (t *Tree) renumber(n *node, from, before []byte, last uint64) uint64 {
	first, end := n.span(from, before)
	for i := first; i < end; i++ {
		if n.isLeaf() {
			last++
			n.entries[i].Version = last
		} else {
			last = t.renumber(t.own(&n.children[i]), only(i == first, from), only(i == end-1, before), last)
		}
	}
	return last
}
