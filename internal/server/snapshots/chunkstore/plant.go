//go:build planted

package chunkstore

// plantedSplitBatch is a planted bug: a label and the reference counts of its chunks are written in separate batches, which
// violates CHUNKSTORE1.
var plantedSplitBatch bool

// Plant enables the named bug in every store of this process, and reports whether the name is known. Call it before opening a
// store.
func Plant(name string) bool {
	if name != "counts-apart" {
		return false
	}
	plantedSplitBatch = true
	return true
}

// Plants returns the names that Plant accepts.
func Plants() []string { return []string{"counts-apart"} }

// splitBatch commits the incomplete batch and flushes the memtable, as Pebble does whenever the memtable is full. s.mu is held.
func (s *Store) splitBatch() {
	s.recordErr(s.db.commit(s.batch))
	s.batch = newBatch()
	s.recordErr(dbOf(s.db).Flush())
}
