package cgroup

import (
	"io/fs"
	"iter"
)

// Tasks yields the limit on processes and threads, and their number, for each group that contains a process and has such a limit.
// root is the root directory.
func Tasks(root fs.FS, pid uint64) iter.Seq2[uint64, uint64] {
	return func(yield func(limit, used uint64) bool) {
		for dir := range groups(root, pid, "pids") {
			limit := Number(root, dir+"/pids.max", "") // "max" is read as 0
			if limit > 0 && !yield(uint64(limit), uint64(Number(root, dir+"/pids.current", ""))) {
				return
			}
		}
	}
}
