package translog

import "golang.org/x/mod/sumdb/tlog"

// Stored calls f with each hash of the edge and its storage index, largest subtree first. The edge has a subtree of 2^level
// leaves for each bit that is set in the size.
func (e *Edge) Stored(f func(at int64, h Hash)) {
	for level := maxHeight - 1; level >= 0; level-- {
		if e.size&(1<<level) != 0 {
			position := (e.size >> level) &^ 1 // the number of complete subtrees of this level that precede it
			f(tlog.StoredHashIndex(level, position), e.full[level])
		}
	}
}

// EdgeOf returns the edge of a tree with size leaves, from the tree's hashes in r.
func EdgeOf(size int64, r tlog.HashReader) (Edge, error) {
	e := Edge{size: size}
	var at []int64
	e.Stored(func(i int64, _ Hash) { at = append(at, i) }) // the indexes depend only on the size
	all, err := r.ReadHashes(at)
	if err != nil {
		return Edge{}, err
	}

	// The hashes are in the order of Stored. e.full[level] is the root of the subtree of that level.
	for level := maxHeight - 1; level >= 0; level-- {
		if size&(1<<level) != 0 {
			e.full[level] = all[0]
			all = all[1:]
		}
	}
	return e, nil
}
