package chunkstore

import (
	"io"
	"os"
	"path/filepath"
	"sync"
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

// lockDirectory creates the directory of a database, and takes the lock that Pebble would take. Only the first Close of the result
// has an effect. A reader is safe without the lock, because it checks every chunk against its name (CHUNKSTORE3), and it must never
// keep a node from starting.
func lockDirectory(cfg databaseConfig) (io.Closer, error) {
	if cfg.readOnly {
		return io.NopCloser(nil), nil
	}
	if err := cfg.files.MkdirAll(cfg.dir, privateDir); err != nil {
		return nil, err
	}
	lock, err := cfg.files.Lock(cfg.files.PathJoin(cfg.dir, "LOCK"))
	if err != nil {
		return nil, err
	}
	return closerFunc(sync.OnceValue(lock.Close)), nil
}

// closerFunc makes a function an io.Closer.
type closerFunc func() error

func (f closerFunc) Close() error { return f() }

// unlockedFS skips Pebble's lock file, which Pebble creates even for a read-only database.
type unlockedFS struct{ vfs.FS }

func (unlockedFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }
func (s unlockedFS) Unwrap() vfs.FS               { return s.FS }
