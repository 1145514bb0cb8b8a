package owner

import _ "unsafe" // for linkname

// These are Dragonboat's settings InMemEntrySliceSize and MinEntrySliceFreeSize, which it otherwise takes only from a file in the
// working directory. Whenever all entries of a replica are applied it makes room for 512 new ones: 45 KB for nearly every entry.
// But a company has only as many under way as it has lanes.

//go:linkname entryRoom github.com/lni/dragonboat/v4/internal/raft.entrySliceSize
var entryRoom uint64

//go:linkname leastEntryRoom github.com/lni/dragonboat/v4/internal/raft.minEntrySliceSize
var leastEntryRoom uint64

// linked is false if a later Dragonboat has not both. Then entries cost what they did.
var entrySliceLinked = entryRoom > 0 && leastEntryRoom > 0

func init() {
	if entrySliceLinked {
		entryRoom, leastEntryRoom = 8, 2
	}
}
