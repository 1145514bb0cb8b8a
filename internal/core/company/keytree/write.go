package keytree

import (
	"github.com/cespare/xxhash/v2"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// This file cuts the keys into chunks. Hashes of the keys decide where leaves and lists end (the "rules", in addRows and add),
// so the same keys always give the same chunks, and a change affects only the chunks around it. In this file, a leaf is a chunk
// of rows, and not a leaf of the B+tree.
//
// The builder works bottom-up. Rows collect in the open leaf. When the rules end that, it is written and joins the open list of
// level 1. When they end that list, it joins the open list of level 2, and so on.
//
// To save work, Write goes through the chunks of the previous Write in key order (update). If an old chunk would come out the
// same again, it joins the open list above it as it is, and its rows are not read.

// These constants decide the root hash, so all replicas must agree on them.
const (
	// A leaf chunk ends after a key with a probability of (the key's length + rowOverhead) / leafBytes. That makes leaves about
	// leafBytes long for keys of any length, and changing a value does not move their boundaries.
	leafBytes    = 4096
	rowOverhead  = 16
	maxLeafBytes = 32 << 10
	// A list ends after a child with a probability of 1 / 2^listBits.
	listBits    = 4
	maxChildren = 256
)

// Written remembers the chunks that Write produced last. Its zero value means that there are none.
type Written struct {
	version version // the state of the tree that was written
	root    *chunk
	seal    uint64 // checks the other fields
}

// chunk describes a chunk that has been written. It covers the keys from the previous chunk's bound up to its own.
type chunk struct {
	name     image.Name
	before   []byte // its bound, which is excluded: its last key, followed by a zero byte
	level    int    // 0 for a leaf
	children []*chunk
	complete bool   // it ends because the rules say so, and not because the keys ran out
	seal     uint64 // checks the other fields
}

// Write stores the keys of a snapshot as chunks, and returns their root. The tree must not be empty. If last describes an earlier
// snapshot of the same tree, the work depends on what has changed since. Write then updates last.
func (t *Tree) Write(sink image.Sink, last *Written) (image.Name, error) {
	if t.Len() == 0 {
		return image.Name{}, message.Errorf(message.Internal, "keytree: cannot write an empty tree")
	}

	if last.seal != last.sum() {
		failWritten()
	}

	// Go through the range of the previous tree, reusing its chunks where possible, and then add the keys that follow its last one.
	b := &builder{tree: t, sink: sink, since: last.version}
	var from []byte
	if last.root != nil {
		b.update(last.root, nil)
		from = last.root.before
	}
	b.addRows(from, nil)

	root := b.finish()
	if b.err != nil {
		return image.Name{}, b.err
	}
	*last = Written{version: t.version, root: root}
	last.seal = last.sum()
	return root.name, nil
}

// builder builds chunks from rows that arrive in order. Its first error is sticky.
type builder struct {
	tree    *Tree
	sink    image.Sink
	since   version    // the state of the tree in the previous Write
	rows    []byte     // of the open leaf
	lastKey []byte     // of the open leaf
	open    [][]*chunk // open[i] has the chunks of level i that are in no list yet
	err     error
}

// update adds the keys that are now in the range of an old chunk, [from, old.before). The rules would produce the old chunk
// again if they ended it, if a chunk of its level begins here, and if its keys are unchanged. In that case it is reused
// (KEYTREE4).
func (b *builder) update(old *chunk, from []byte) {
	if b.err != nil {
		return
	}

	if old.seal != old.sum() {
		failWritten()
	}
	reusable := old.complete && b.atBoundary(old.level) && b.tree.unchanged(b.since, from, old.before)
	if reusable {
		var stored bool
		stored, b.err = b.sink.Have(old.name) // the sink may no longer have the chunk
		if stored && b.err == nil {
			b.add(old)
			return
		}
	}

	// The chunk cannot be reused as a whole. Encode a leaf's range again, or try the children of a list.
	if old.level == 0 {
		b.addRows(from, old.before)
	}
	for _, child := range old.children {
		b.update(child, from)
		from = child.before
	}
}

// atBoundary reports whether the next row begins a chunk of a level, which it does if nothing is open at the levels below.
func (b *builder) atBoundary(level int) bool {
	for _, open := range b.open[:min(level, len(b.open))] {
		if len(open) > 0 {
			return false
		}
	}
	return len(b.rows) == 0
}

// addRows adds the keys in [from, before), and ends a leaf wherever the rules say so. A nil bound is no bound.
func (b *builder) addRows(from, before []byte) {
	w := walker{f: func(key []byte, e Entry) bool {
		b.rows = AppendRow(b.rows, key, e)
		b.lastKey = append(b.lastKey[:0], key...)

		hashEndsLeaf := xxhash.Sum64(key)%b.tree.chunkBytes < uint64(len(key)+rowOverhead)
		if hashEndsLeaf || len(b.rows) >= maxLeafBytes {
			b.endLeaf(true)
		}
		return b.err == nil
	}}
	w.walk(b.tree.top(), from, before)
}

// endLeaf writes the open leaf. complete is false if it ends only because the keys ran out, so that it must not be reused.
func (b *builder) endLeaf(complete bool) {
	c := &chunk{
		name:     b.put(image.Piece{Kind: image.Bytes, Body: b.rows}),
		before:   after(b.lastKey),
		complete: complete,
	}
	b.rows = b.rows[:0]
	c.seal = c.sum()
	b.add(c)
}

// add appends a chunk to the open list above it, and ends that list if the rules say so.
func (b *builder) add(c *chunk) {
	for len(b.open) <= c.level {
		b.open = append(b.open, nil)
	}
	b.open[c.level] = append(b.open[c.level], c)

	// Each level uses other bits of the hash. A list has at least two children, which bounds the depth.
	n := len(b.open[c.level])
	hash := xxhash.Sum64(c.before) >> (listBits * c.level % 64)
	hashEndsList := n > 1 && hash%(1<<listBits) == 0
	// An incomplete chunk comes from finish, which ends the lists itself. A list that contains one must not count as complete.
	if c.complete && (n >= maxChildren || hashEndsList) {
		b.endList(c.level, true)
	}
}

// endList makes a list of the open chunks of a level.
func (b *builder) endList(level int, complete bool) {
	children := b.open[level]
	b.open[level] = nil
	list := image.ListPiece{Names: make([]image.Name, len(children))}
	for i, c := range children {
		list.Names[i] = c.name
	}

	c := &chunk{
		name:     b.put(list.Piece()),
		before:   children[len(children)-1].before,
		level:    level + 1,
		children: children,
		complete: complete,
	}
	c.seal = c.sum()
	b.add(c)
}

func (b *builder) put(p image.Piece) image.Name {
	name := p.Name()
	if b.err == nil {
		b.err = b.sink.Put(name, p)
	}
	return name
}

// finish ends the open chunks, and returns the root.
func (b *builder) finish() *chunk {
	if len(b.rows) > 0 {
		b.endLeaf(false)
	}
	// End the open list at each level, from the bottom up, until the top level has a single chunk.
	for level := 0; b.err == nil; level++ {
		if level == len(b.open)-1 && len(b.open[level]) == 1 {
			return b.open[level][0]
		}
		if len(b.open[level]) > 0 {
			b.endList(level, false)
		}
	}
	return nil
}
