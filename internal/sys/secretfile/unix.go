//go:build unix

package secretfile

import (
	"io/fs"
	"syscall"
)

// grantedByRoot reports whether root owns the file and has assigned it to another group.
func grantedByRoot(info fs.FileInfo) bool {
	s, ok := info.Sys().(*syscall.Stat_t)
	return ok && s.Uid == 0 && s.Gid != 0
}
