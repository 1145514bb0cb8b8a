package disk

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/gofrs/flock"

	"dmalloc/internal/server/faults/powerfs"
	"dmalloc/internal/sys/platform"
)

// file is the store's view of an open file.
type file interface {
	io.ReaderAt
	io.WriterAt
	Size() (int64, error)
	Truncate(size int64) error
	Sync() error // makes the data and the size durable
	Close() error
}

// fileSystem is the store's view of a file system. Tests use one that can lose unsynced writes.
type fileSystem interface {
	MakeDir(dir string) error               // creates dir and its parents, durably
	List(dir string) ([]string, error)      // returns the sorted file names
	Create(path string) (file, error)       // truncates an existing file
	Open(path string) (file, error)         // for reading and writing
	Rename(from, to string) error           // replaces an existing file
	Remove(path string) error               // deletes a file
	SyncDir(dir string) error               // makes directory entries durable
	Lock(path string) (func() error, error) // takes an exclusive lock, and returns the unlock function
}

// osFS is the real file system. It goes through package powerfs, so that drills can simulate a power failure.
type osFS struct{}

// MakeDir syncs the parent even if dir exists, because the process that created dir may have been killed before its sync.
func (l osFS) MakeDir(dir string) error {
	err := powerfs.Mkdir(dir, 0o700)
	if errors.Is(err, os.ErrNotExist) {
		err = l.MakeDir(filepath.Dir(dir))
		if err == nil {
			err = powerfs.Mkdir(dir, 0o700)
		}
	}
	if err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	return l.SyncDir(filepath.Dir(dir))
}

func (osFS) List(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if !e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

func (osFS) Create(path string) (file, error) {
	return wrapFile(powerfs.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600))
}

func (osFS) Open(path string) (file, error) { return wrapFile(powerfs.OpenFile(path, os.O_RDWR, 0)) }

func wrapFile(f *powerfs.File, err error) (file, error) {
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (osFS) Rename(from, to string) error { return powerfs.Rename(from, to) }
func (osFS) Remove(path string) error     { return powerfs.Remove(path) }

func (osFS) SyncDir(dir string) error { return powerfs.Sync(dir) }

func (osFS) Lock(path string) (func() error, error) {
	lock := flock.New(path)
	ok, err := lock.TryLock()
	if err == nil && !ok {
		err = errLocked
	}
	return lock.Unlock, err
}

var errLocked = errors.New("another process has it open")

type osFile struct{ *powerfs.File }

func (f osFile) Size() (int64, error) {
	st, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}

// Sync calls fdatasync, which persists the size but not the timestamps. The call goes through the file's powerfs tracker, so that
// a simulated power failure keeps the synced data.
func (f osFile) Sync() error { return powerfs.TrackerOf(f.File).Sync(f.fdatasync) }

func (f osFile) fdatasync() error {
	c, err := f.SyscallConn()
	if err != nil {
		return err
	}

	var syncErr error
	err = c.Control(func(fd uintptr) { syncErr = platform.Datasync(fd) })
	return errors.Join(err, syncErr)
}
