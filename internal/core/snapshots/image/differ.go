package image

// Differ calls f with the number of each page that differs between two trees, in order, until f returns false. Either root may be
// nil. It skips subtrees with equal names, so its cost is proportional to the difference.
func Differ(src Source, a, b *Name, f func(page uint64) bool) error {
	d := differ{src: src, f: f, synthetic: map[Name]*tree{}}
	ta, err := d.tree(a)
	if err != nil {
		return err
	}
	tb, err := d.tree(b)
	if err != nil {
		return err
	}

	// Raise the lower tree to the same height, by repeatedly making it the first child of a new root. It covers the same pages
	// there.
	for ta != nil && tb != nil && ta.height != tb.height {
		low := &ta
		if tb.height < ta.height {
			low = &tb
		}
		parent := &tree{height: (*low).height + 1}
		name := (*low).name()
		parent.put(0, name)
		d.synthetic[name] = *low
		*low = parent
	}

	_, err = d.trees(ta, tb, 0)
	return err
}

// differ holds the state of one call of Differ.
type differ struct {
	src Source
	f   func(uint64) bool
	// synthetic holds the trees that Differ passed while it raised the lower root. The source may not have them.
	synthetic map[Name]*tree
}

// tree fetches a root of any height. It returns nil if n is nil.
func (d *differ) tree(n *Name) (*tree, error) {
	if n == nil {
		return nil, nil
	}
	p, err := getOne(d.src, *n)
	if err != nil {
		return nil, err
	}
	return asTree(p, anyHeight) // parses the chunk
}

// trees compares two trees of equal height that start at page first. Either may be nil. more is false if f has asked to stop.
func (d *differ) trees(a, b *tree, first uint64) (more bool, err error) {
	if a == nil { // the comparison is symmetric, so let a be the tree that exists
		a, b = b, a
	}
	if a == nil {
		return true, nil
	}
	if b == nil {
		b = &tree{height: a.height}
	}

	for i := range width { // a tree has width slots, each of which is empty or has the name of a child
		if a.has(i) == b.has(i) && a.slots[i] == b.slots[i] {
			continue
		}
		at := first + uint64(i)*pagesPerSlot(a.height)
		if a.height == 0 { // the children are pages
			if !d.f(at) {
				return false, nil
			}
			continue
		}

		x, err := d.child(a, i)
		if err != nil {
			return false, err
		}
		y, err := d.child(b, i)
		if err != nil {
			return false, err
		}
		if more, err := d.trees(x, y, at); !more || err != nil {
			return more, err
		}
	}
	return true, nil
}

// child returns the subtree in slot i of t, or nil if the slot is empty.
func (d *differ) child(t *tree, i int) (*tree, error) {
	if !t.has(i) {
		return nil, nil
	}
	if x := d.synthetic[t.slots[i]]; x != nil {
		return x, nil
	}
	p, err := getOne(d.src, t.slots[i])
	if err != nil {
		return nil, err
	}
	return asTree(p, t.height-1)
}
