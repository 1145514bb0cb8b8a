package chunkstore

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// movableFS lets an open store follow its directory to a new name. Pebble cannot move a database, and cannot be closed and
// reopened while it is being read. So Pebble keeps using the old paths, and movableFS translates them. Otherwise Pebble's
// background work would change the files of the store that has taken over the old name.
type movableFS struct {
	vfs.FS
	nominal string // the directory by which the store knows its files

	mu     sync.RWMutex // guards actual, and is held for as long as a path is in use
	actual string       // the directory's current path
}

func newMovableFS(files vfs.FS, dir string) *movableFS {
	home := files.PathJoin(dir) // cleans the path, so that it is a prefix of the paths that Pebble builds
	return &movableFS{FS: files, nominal: home, actual: home}
}

// move renames the directory. If that has been deleted, move creates an empty one, so that Pebble's pending flushes can end.
func (m *movableFS) move(to string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	err := m.FS.Rename(m.actual, to)
	if errors.Is(err, fs.ErrNotExist) {
		if _, err = m.FS.Stat(m.FS.PathDir(to)); err == nil { // a node whose whole directory is gone must not create it again
			err = m.FS.MkdirAll(to, privateDir)
		}
	}
	if err == nil {
		m.actual = to
	}
	return err
}

// locate returns the current path of a file. m.mu is held.
func (m *movableFS) locate(path string) string {
	if rest, found := strings.CutPrefix(path, m.nominal); found && (rest == "" || os.IsPathSeparator(rest[0])) {
		return m.actual + rest
	}
	return path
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
