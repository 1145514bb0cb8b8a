package chunkstore

import (
	"io"
	"os"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dmalloc/message"
)

// Retire renames the store's directory to dir, so that a new store can be opened in its place. The store then refuses changes, but
// still serves what it can read, even from index files that have been deleted. The caller must still close it.
func (s *Store) Retire(dir string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.files.move(dir); err != nil {
		return err
	}

	s.background.retired.Store(true) // the listener now slows down Pebble's retries of failed compactions
	// Every later commit fails with writeErr.
	s.writeErr = message.Errorf(message.Unavailable, "the node has just replaced its damaged snapshot store; try again")
	return nil
}

// movableFS lets an open store follow its directory to a new name. Pebble cannot move a database, and cannot be closed and
// reopened while it is being read. So Pebble keeps using the old paths, and movableFS translates them. Otherwise Pebble's
// background work would change the files of the store that has taken over the old name.
type movableFS struct {
	vfs.FS
	nominal string // the directory by which the store knows its files

	mu     sync.RWMutex // guards the fields below, and is held for as long as a path is in use
	actual string       // the directory's current path
	lock   io.Closer    // Pebble's lock on the directory
}

func newMovableFS(files vfs.FS, dir string) *movableFS {
	home := files.PathJoin(dir) // cleans the path, so that it is a prefix of the paths that Pebble builds
	return &movableFS{FS: files, nominal: home, actual: home}
}

// move renames the directory, and releases its lock.
func (m *movableFS) move(to string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.FS.Rename(m.actual, to); err != nil {
		return err
	}

	m.actual = to
	// The new store needs the lock at the old path. If it cannot be released, opening that store reports the error.
	_ = m.lock.Close()
	return nil
}

// locate returns the current path of a file. m.mu is held.
func (m *movableFS) locate(path string) string {
	if rest, inside := strings.CutPrefix(path, m.nominal); inside {
		return m.actual + rest
	}
	return path
}

// closerFunc makes a function an io.Closer.
type closerFunc func() error

func (f closerFunc) Close() error { return f() }

// Lock remembers the lock for move. Both move and Pebble close it, so only the first Close has an effect.
func (m *movableFS) Lock(path string) (io.Closer, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	lock, err := m.FS.Lock(m.locate(path))
	if err != nil {
		return nil, err
	}
	m.lock = closerFunc(sync.OnceValue(lock.Close))
	return m.lock, nil
}

func (m *movableFS) Create(path string, category vfs.DiskWriteCategory) (vfs.File, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.FS.Create(m.locate(path), category)
}

func (m *movableFS) Open(path string, options ...vfs.OpenOption) (vfs.File, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.FS.Open(m.locate(path), options...)
}

func (m *movableFS) OpenReadWrite(
	path string,
	category vfs.DiskWriteCategory,
	options ...vfs.OpenOption,
) (vfs.File, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.FS.OpenReadWrite(m.locate(path), category, options...)
}

func (m *movableFS) OpenDir(path string) (vfs.File, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.FS.OpenDir(m.locate(path))
}

func (m *movableFS) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.FS.ReuseForWrite(m.locate(from), m.locate(to), category)
}

func (m *movableFS) Link(from, to string) error {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.FS.Link(m.locate(from), m.locate(to))
}

func (m *movableFS) Rename(from, to string) error {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.FS.Rename(m.locate(from), m.locate(to))
}

func (m *movableFS) Remove(path string) error {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.FS.Remove(m.locate(path))
}

func (m *movableFS) RemoveAll(path string) error {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.FS.RemoveAll(m.locate(path))
}

func (m *movableFS) MkdirAll(path string, perm os.FileMode) error {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.FS.MkdirAll(m.locate(path), perm)
}

func (m *movableFS) List(dir string) ([]string, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.FS.List(m.locate(dir))
}

func (m *movableFS) Stat(path string) (vfs.FileInfo, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.FS.Stat(m.locate(path))
}

func (m *movableFS) Unwrap() vfs.FS { return m.FS }
