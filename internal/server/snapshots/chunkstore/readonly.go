package chunkstore

import (
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// InUse reports whether another process has the store in dir open for writing. It needs only read access.
func InUse(dir string) bool {
	f, err := os.Open(filepath.Join(dir, "LOCK"))
	if err != nil {
		return false // Open reports a store that cannot be read
	}
	defer f.Close()
	lock := syscall.Flock_t{Type: syscall.F_WRLCK}
	err = syscall.FcntlFlock(f.Fd(), syscall.F_GETLK, &lock)
	return err == nil && lock.Type != syscall.F_UNLCK
}

// unlockedFS skips Pebble's lock file, which Pebble creates even for a read-only database. A reader is safe without the lock,
// because it checks every chunk against its name (CHUNKSTORE3), and it never keeps a node from starting.
type unlockedFS struct{ vfs.FS }

func (unlockedFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }
func (s unlockedFS) Unwrap() vfs.FS               { return s.FS }
