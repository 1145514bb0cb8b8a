package owner

import _ "unsafe" // for linkname

// The variables below are Dragonboat's settings InMemEntrySliceSize and MinEntrySliceFreeSize, which it otherwise reads only from
// a file in the working directory. By default, it allocates a slice for 512 entries whenever a replica has applied all of its
// entries, which costs 45 KB for nearly every entry. A company has only as many entries in flight as it has proposal workers.

//go:linkname entryRoom github.com/lni/dragonboat/v4/internal/raft.entrySliceSize
var entryRoom uint64

//go:linkname leastEntryRoom github.com/lni/dragonboat/v4/internal/raft.minEntrySliceSize
var leastEntryRoom uint64

// entrySliceLinked is false if a later version of Dragonboat lacks either variable. The defaults then stay in effect.
var entrySliceLinked = entryRoom > 0 && leastEntryRoom > 0

func init() {
	if entrySliceLinked {
		entryRoom, leastEntryRoom = 8, 2
	}
}
