package disk

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/gofrs/flock"

	"dmalloc/internal/server/powerfs"
	"dmalloc/internal/sys/platform"
)

// file is what the store needs of an open file.
type file interface {
	io.ReaderAt
	io.WriterAt
	Size() (int64, error)
	Truncate(size int64) error
	Sync() error // what was written, and the size
	Close() error
}

// layer is what the store needs of a file system. Tests have one that forgets what was not synced.
type fileSystem interface {
	MakeDir(dir string) error               // with all above it, durably
	List(dir string) ([]string, error)      // names of files, sorted
	Create(path string) (file, error)       // an empty file, whatever was there
	Open(path string) (file, error)         // to read and write
	Rename(from, to string) error           //
	Remove(path string) error               //
	SyncDir(dir string) error               // makes names durable
	Lock(path string) (func() error, error) // for one store at a time; the result unlocks
}

type osFS struct{}

// MakeDir syncs the parent of the directory also if it is there: who made it may have been killed before that.
func (l osFS) MakeDir(dir string) error {
	err := powerfs.Mkdir(dir, 0o700)
	if errors.Is(err, os.ErrNotExist) {
		if err = l.MakeDir(filepath.Dir(dir)); err == nil {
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

// Sync is fdatasync: the size comes along, the times do not.
func (f osFile) Sync() error { return powerfs.TrackerOf(f.File).Sync(f.fdatasync) }

func (f osFile) fdatasync() error {
	c, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = c.Control(func(fd uintptr) { failed = platform.Datasync(fd) })
	return errors.Join(err, failed)
}
