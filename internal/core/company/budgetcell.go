package company

import "dmalloc/internal/core/keytree"

// keyIndex is the tree of a company's keys, with a look-up by cell.
type keyIndex struct{ *keytree.Tree }

// Get is Find for the key of a cell.
func (t keyIndex) Get(k *cell) (cell, bool) {
	e, found := t.Find([]byte(k.key))
	return cell{Entry: e}, found
}

func (k cell) size() uint64 { return k.Size() }
