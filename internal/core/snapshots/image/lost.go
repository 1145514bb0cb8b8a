package image

import "dmalloc/message"

// Lost reports, in order, the ranges of pages under root that src cannot supply. For a lost tree chunk, it reports all pages that
// the tree could have covered. It stops at any error other than Missing and Corrupt.
func Lost(src Source, root Name, report func(first, end uint64)) error {
	return lost(src, root, MaxHeight-1, 0, report)
}

// isLost reports whether err means that a chunk is lost, as opposed to unreachable.
func isLost(err error) bool {
	c := message.CodeOf(err)
	return c == message.Missing || c == message.Corrupt
}

// lost checks the subtree n, whose height is at most height and whose first page is first. If the subtree's own chunk is lost, it
// reports all pages that a tree of that height covers, which are pagesPerSlot(height+1).
func lost(src Source, n Name, height int, first uint64, report func(first, end uint64)) error {
	p, err := getOne(src, n)
	if err == nil {
		var t *tree
		t, err = asTree(p, anyHeight)
		if err == nil {
			return lostIn(src, t, first, report)
		}
	}
	if !isLost(err) {
		return err
	}
	report(first, first+pagesPerSlot(height+1))
	return nil
}

// lostIn checks the children of t, whose first page is first.
func lostIn(src Source, t *tree, first uint64, report func(first, end uint64)) error {
	if t.height == 0 { // usually no page is lost, and one request shows that
		_, err := src.Get(t.names())
		if err == nil || !isLost(err) {
			return err
		}
	}

	// Check the children one by one: subtrees recursively, and pages by fetching them.
	for i := range width {
		if !t.has(i) {
			continue
		}
		at := first + uint64(i)*pagesPerSlot(t.height)
		if t.height > 0 {
			if err := lost(src, t.slots[i], t.height-1, at, report); err != nil {
				return err
			}
			continue
		}
		if _, err := getOne(src, t.slots[i]); isLost(err) {
			report(at, at+1)
		} else if err != nil {
			return err
		}
	}
	return nil
}
