package owner

import _ "unsafe" // for linkname

// The variables below are Dragonboat's settings InMemEntrySliceSize and MinEntrySliceFreeSize, which it otherwise reads only from
// a file in the working directory. By default, it allocates a slice for 512 entries whenever a replica has applied all of its
// entries, which costs 45 KB for nearly every entry. A company has only as many entries in flight as it has proposal workers.

//go:linkname entrySliceSize github.com/lni/dragonboat/v4/internal/raft.entrySliceSize
var entrySliceSize uint64

//go:linkname minEntrySliceSize github.com/lni/dragonboat/v4/internal/raft.minEntrySliceSize
var minEntrySliceSize uint64

// entrySliceLinked is false if a later version of Dragonboat lacks either variable. The defaults then stay in effect.
var entrySliceLinked = entrySliceSize > 0 && minEntrySliceSize > 0

func init() {
	if entrySliceLinked {
		entrySliceSize = 8
		minEntrySliceSize = 2
	}
}
