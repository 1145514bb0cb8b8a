//go:build planted

package store

import "github.com/cockroachdb/pebble/v2"

// plantedApart is a planted bug: how many need a piece is written in another batch than the piece and the label that needs it (STORE1).
var plantedSplitBatch bool

// Plant makes every store of this process wrong in the named way, and says whether the name is known. It is called before anything
// runs.
func Plant(name string) bool {
	if name != "counts-apart" {
		return false
	}
	plantedSplitBatch = true
	return true
}

// Plants are the names that Plant knows.
func Plants() []string { return []string{"counts-apart"} }

// tear writes the batch as it is, and Pebble's table with it, as happens whenever that is full. s.mu is held.
func (s *Store) splitBatch() {
	s.recordErr(batchOf(s.batch).Commit(pebble.NoSync))
	s.batch = newBatch(s.db)
	s.recordErr(dbOf(s.db).Flush())
}
