package image

import (
	"iter"

	"dmalloc/message"
)

// Memory writes the pages of a window as a tree. They come in order.
type Memory struct {
	onTree func(height int, first uint64, name Name) // if set, it is called with each tree and its first page

	sink  Sink
	open  [MaxHeight]tree
	pages [width][]byte // of the lowest open tree, which are not put yet
	next  uint64        // the first page that may follow
	last  uint64        // the greatest that came
	any   bool
}

func NewMemory(sink Sink) *Memory {
	m := &Memory{sink: sink}
	for i := range m.open {
		m.open[i].height = i
	}
	return m
}

// reach is how many pages a place in a tree of a height stands for.
func pagesPerSlot(height int) uint64 { return 1 << (5 * height) }

// Page adds page i. Its bytes must stay as they are until End returns.
func (m *Memory) Page(i uint64, p []byte) error {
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
	m.pages[i%width] = p[:n]
	return nil
}

// reuse adds a tree that was written before, if the sink still has it. first is its first page.
func (m *Memory) reuse(height int, first uint64, name Name) (bool, error) {
	is, err := m.sink.Have(name)
	if !is || err != nil {
		return false, err
	}
	return true, m.place(height+1, first/pagesPerSlot(height+1), name)
}

// place puts a name at place i of the trees of a height, counted through the whole window.
func (m *Memory) place(height int, i uint64, name Name) error {
	first := i * pagesPerSlot(height)
	if first < m.next || first >= pagesPerSlot(MaxHeight) {
		return message.Errorf(message.Internal, "page %d is out of order (expected page %d or later), or outside every address window", first, m.next)
	}
	if m.any {
		if err := m.close(first); err != nil {
			return err
		}
	}
	m.any, m.last, m.next = true, first, first+pagesPerSlot(height)
	m.open[height].put(int(i%width), name)
	return nil
}

// close ends the trees that do not reach page i.
func (m *Memory) close(i uint64) error {
	for h := range MaxHeight - 1 {
		if m.last/pagesPerSlot(h+1) == i/pagesPerSlot(h+1) {
			return nil
		}
		if err := m.end(h); err != nil {
			return err
		}
	}
	return nil
}

// end writes the open tree of a height and puts it in its place above.
func (m *Memory) end(h int) error {
	if m.open[h].used == 0 {
		return nil
	}
	name, err := m.write(h)
	if err != nil {
		return err
	}
	m.open[h+1].put(int(m.last/pagesPerSlot(h+1)%width), name)
	return nil
}

// write puts the open tree of a height, and before it its pages, unless it is there.
func (m *Memory) write(h int) (Name, error) {
	t := m.open[h]
	name := t.name()
	m.open[h] = tree{height: h}
	if m.onTree != nil {
		m.onTree(h, m.last&^(pagesPerSlot(h+1)-1), name)
	}
	if is, err := m.sink.Have(name); is || err != nil {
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

// End writes what is open. Its tree is as high as the last page needs; without any page there is none.
func (m *Memory) End() (root Name, any bool, err error) {
	if !m.any {
		return root, false, nil
	}
	top := 0
	for m.last >= pagesPerSlot(top+1) {
		top++
	}
	if top == 0 && m.open[0].used == 0 { // a part that was taken is all there is
		return m.open[1].slots[0], true, nil
	}
	for h := range top {
		if err := m.end(h); err != nil {
			return root, false, err
		}
	}
	root, err = m.write(top)
	return root, true, err
}

// Pages lists the pages below a tree in order, without the zeros at their ends. It stops after an error.
func Pages(src Source, root Name) iter.Seq2[Page, error] {
	return func(yield func(Page, error) bool) {
		p, err := getOne(src, root)
		if err != nil {
			yield(Page{}, err)
			return
		}
		pages(src, p, -1, 0, yield)
	}
}

// Page is a page of a window.
type Page struct {
	Number uint64
	Name   Name
	Bytes  []byte
}

// below is the tree in a piece, which must be of a height, or of any where that is -1.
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
	k := 0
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

func isPage(p Piece) bool {
	return p.Kind == Bytes && len(p.Body) > 0 && len(p.Body) <= message.PageSize && p.Body[len(p.Body)-1] != 0
}

func (t *tree) names() (all []Name) {
	for i := range width {
		if t.has(i) {
			all = append(all, t.slots[i])
		}
	}
	return all
}

// PageAt is one page below a tree, without the zeros at its end: nothing where there is none.
func PageAt(src Source, root Name, i uint64) ([]byte, error) {
	for height, at := -1, root; ; {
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
		t, err := asTree(p, height-1)
		if err != nil {
			return nil, err
		}
		if i >= pagesPerSlot(t.height+1) && at == root {
			return nil, nil
		}
		place := int(i / pagesPerSlot(t.height) % width)
		if !t.has(place) {
			return nil, nil
		}
		at, height = t.slots[place], t.height
	}
}
