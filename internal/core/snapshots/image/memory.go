package image

import (
	"iter"

	"dmalloc/message"
)

// Memory writes the pages of a company's address window as a tree. Pages must be added in ascending order, so the tree is built
// from left to right, and only one tree at each height is unfinished ("open"). When a page is beyond the range of an open tree,
// that tree is stored and becomes a child of the open tree above it.
//
// A slot is the place of one child in a tree. A slot of height 0 covers one page, one of height 1 covers 32, and so on. For
// example, page 33 goes into slot 1 of a tree of height 0, which goes into slot 1 of the open tree of height 1. Page 64 is beyond
// that tree of height 0, so adding it stores the tree.
type Memory struct {
	onTree func(height int, first uint64, name Name) // if set, it is called with each tree and its first page

	sink     Sink
	open     [MaxHeight]tree // the unfinished tree at each height
	pages    [width][]byte   // pages of the lowest open tree, not yet stored
	next     uint64          // the first page that may follow
	last     uint64          // the first page of the last addition; every open tree covers it
	nonEmpty bool            // a page or a tree has been added
}

// NewMemory returns a writer that puts its chunks into sink.
func NewMemory(sink Sink) *Memory {
	m := &Memory{sink: sink}
	for i := range m.open {
		m.open[i].height = i
	}
	return m
}

// pagesPerSlot returns the number of pages that one child of a tree of the given height covers, which is 32 to the power of
// height. The whole tree covers pagesPerSlot(height+1) pages.
func pagesPerSlot(height int) uint64 { return 1 << (5 * height) }

// Page adds page i. The caller must not modify p until End returns.
func (m *Memory) Page(i uint64, p []byte) error {
	// A page is stored without its trailing zeros, and a page of zeros is not stored at all.
	n := len(p)
	for n > 0 && p[n-1] == 0 {
		n--
	}
	if n == 0 {
		return nil
	}

	if err := m.place(0, i, Piece{Bytes, p[:n]}.Name()); err != nil {
		return err
	}
	m.pages[i%width] = p[:n] // write stores it, unless the sink turns out to have its whole tree
	return nil
}

// reuse adds a tree that was written before, if the sink still has it, and reports whether it did. first is its first page. This
// saves hashing the tree's pages again. The tree is complete, so it becomes a child of the open tree one level above it.
func (m *Memory) reuse(height int, first uint64, name Name) (bool, error) {
	have, err := m.sink.Have(name)
	if !have || err != nil {
		return false, err
	}
	return true, m.place(height+1, first/pagesPerSlot(height+1), name)
}

// place puts name into slot i at the given height. Slots are numbered across all trees of that height in the window. It first
// finishes the open trees that end before that slot.
func (m *Memory) place(height int, i uint64, name Name) error {
	first := i * pagesPerSlot(height)
	if first < m.next || first >= pagesPerSlot(MaxHeight) {
		return message.Errorf(message.Internal, "page %d is out of order (expected page %d or later), or outside every address window", first, m.next)
	}

	if m.nonEmpty {
		if err := m.close(first); err != nil {
			return err
		}
	}

	m.nonEmpty = true
	m.last = first
	m.next = first + pagesPerSlot(height)
	m.open[height].put(int(i%width), name)
	return nil
}

// close finishes the open trees that do not cover page i.
func (m *Memory) close(i uint64) error {
	for h := range MaxHeight - 1 { // the highest tree covers every page, so it is never finished here
		if m.last/pagesPerSlot(h+1) == i/pagesPerSlot(h+1) { // this tree covers page i, and so do all above it
			return nil
		}
		if err := m.end(h); err != nil {
			return err
		}
	}
	return nil
}

// end writes the open tree of height h, and adds it to its parent.
func (m *Memory) end(h int) error {
	if m.open[h].used == 0 { // it has no children
		return nil
	}
	name, err := m.write(h)
	if err != nil {
		return err
	}
	slot := int(m.last / pagesPerSlot(h+1) % width)
	m.open[h+1].put(slot, name)
	return nil
}

// write stores the open tree of height h, after its pages, unless the sink already has it. It starts an empty tree at that
// height.
func (m *Memory) write(h int) (Name, error) {
	t := m.open[h]
	name := t.name()
	m.open[h] = tree{height: h}
	if m.onTree != nil {
		firstPage := m.last &^ (pagesPerSlot(h+1) - 1)
		m.onTree(h, firstPage, name)
	}

	if have, err := m.sink.Have(name); have || err != nil {
		return name, err
	}
	if h == 0 {
		for i := range width {
			if !t.has(i) {
				continue
			}
			if err := m.sink.Put(t.slots[i], Piece{Bytes, m.pages[i]}); err != nil {
				return name, err
			}
		}
	}
	return name, m.sink.Put(name, t.piece())
}

// End writes the open trees and returns the root, which is just high enough for the last page. nonEmpty is false if there are
// no pages.
func (m *Memory) End() (root Name, nonEmpty bool, err error) {
	if !m.nonEmpty {
		return root, false, nil
	}

	top := 0 // the height of the root: the lowest at which a tree that begins at page 0 reaches the last addition
	for m.last >= pagesPerSlot(top+1) {
		top++
	}
	if top == 0 && m.open[0].used == 0 { // the only content is a reused tree of height 0, which reuse has put one level up
		return m.open[1].slots[0], true, nil
	}

	// Finish the open trees below the root from the bottom up, because each adds a child to the next.
	for h := range top {
		if err := m.end(h); err != nil {
			return root, false, err
		}
	}
	root, err = m.write(top)
	return root, true, err
}

// Pages iterates over the pages under root in order, without their trailing zeros. It stops after an error.
func Pages(src Source, root Name) iter.Seq2[Page, error] {
	return func(yield func(Page, error) bool) {
		p, err := getOne(src, root)
		if err != nil {
			yield(Page{}, err)
			return
		}
		untilError := func(page Page, err error) bool { // like yield, but ends the iteration after an error
			more := yield(page, err)
			return more && err == nil
		}
		pages(src, p, anyHeight, 0, untilError)
	}
}

// Page is a page of a window.
type Page struct {
	Number uint64
	Name   Name
	Bytes  []byte
}

// anyHeight stands for the height of a root, which is not known before the root has been read.
const anyHeight = -1

// asTree parses p as a tree of the given height. A negative height, such as anyHeight, accepts every tree.
func asTree(p Piece, height int) (*tree, error) {
	if p.Kind != Tree {
		return nil, corrupt("expected a tree chunk, but found kind %d", p.Kind)
	}
	t, err := parseTree(p.Body)
	if err == nil && height >= 0 && t.height != height {
		return nil, corrupt("a tree chunk has height %d, expected %d", t.height, height)
	}
	return t, err
}

// pages yields the pages under the tree p, whose first page is first. It returns false if the iteration must stop.
func pages(src Source, p Piece, height int, first uint64, yield func(Page, error) bool) bool {
	t, err := asTree(p, height)
	if err != nil {
		return yield(Page{}, err)
	}
	names := t.names()
	got, err := src.Get(names)
	if err != nil {
		return yield(Page{}, err)
	}

	k := 0 // the index in names and got, which omit the empty slots
	for i := range width {
		if !t.has(i) {
			continue
		}
		at := first + uint64(i)*pagesPerSlot(t.height)
		if t.height > 0 {
			if !pages(src, got[k], t.height-1, at, yield) {
				return false
			}
		} else if !isPage(got[k]) {
			return yield(Page{}, corrupt("the chunk for page %d is not a valid page", at))
		} else if !yield(Page{at, names[k], got[k].Body}, nil) {
			return false
		}
		k++
	}
	return true
}

// isPage reports whether p is a valid page: not empty, at most a page long, and without trailing zeros.
func isPage(p Piece) bool {
	return p.Kind == Bytes && len(p.Body) > 0 && len(p.Body) <= message.PageSize && p.Body[len(p.Body)-1] != 0
}

// names returns the children of t in order, without the empty slots.
func (t *tree) names() (all []Name) {
	for i := range width {
		if t.has(i) {
			all = append(all, t.slots[i])
		}
	}
	return all
}

// PageAt returns page i under root without its trailing zeros, or nil if the page is absent.
func PageAt(src Source, root Name, i uint64) ([]byte, error) {
	// Descend from the root. In each iteration, the variable at names the chunk to read, and height is the height of its parent.
	// The children of a tree of height 0 are pages, so the descent ends there.
	height, at := anyHeight, root
	for {
		p, err := getOne(src, at)
		if err != nil {
			return nil, err
		}
		if height == 0 {
			if !isPage(p) {
				return nil, corrupt("the chunk for page %d is not a valid page", i)
			}
			return p.Body, nil
		}

		t, err := asTree(p, height-1) // for the root, height-1 is negative, which accepts any height
		if err != nil {
			return nil, err
		}
		if i >= pagesPerSlot(t.height+1) && at == root { // the page is beyond the root's range
			return nil, nil
		}
		slot := int(i / pagesPerSlot(t.height) % width)
		if !t.has(slot) {
			return nil, nil
		}
		at = t.slots[slot]
		height = t.height
	}
}
