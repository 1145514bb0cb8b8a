package disk

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
)

// memFS is an in-memory file system that tracks what is durable. It calls hook before each change, and the change fails if hook
// returns an error. A failed write stores half of its data.
type memFS struct {
	mu      sync.Mutex
	names   map[string]*inode // as processes see it
	durable map[string]*inode
	renamed []func(map[string]*inode) // unsynced directory changes
	hook    func(what, path string) error
	read    func(path string, b []byte) // may corrupt the bytes that are read
}

type inode struct {
	data    []byte // as processes see it
	durable []byte
	changes []change // unsynced changes
}

type change struct {
	offset   int64
	data     []byte
	truncate bool
}

func newMemFS() *memFS {
	return &memFS{names: map[string]*inode{}, durable: map[string]*inode{}}
}

func (c change) apply(b []byte) []byte {
	if c.truncate {
		return append(b[:min(int(c.offset), len(b)):min(int(c.offset), len(b))], make([]byte, max(0, int(c.offset)-len(b)))...)
	}
	if grow := int(c.offset) + len(c.data) - len(b); grow > 0 {
		b = append(b, make([]byte, grow)...)
	}
	copy(b[c.offset:], c.data)
	return b
}

// afterKill returns a copy of the files as a killed process leaves them, with all of its writes.
func (m *memFS) afterKill() *memFS {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := newMemFS()
	for name, i := range m.names {
		n.names[name] = &inode{data: slices.Clone(i.data), durable: slices.Clone(i.data)}
	}
	n.durable = maps.Clone(n.names)
	return n
}

// afterPowerLoss returns a copy of the files as a power failure leaves them: everything that was synced, and a random subset of
// the unsynced directory changes and sectors.
func (m *memFS) afterPowerLoss(rnd *rand.Rand) *memFS {
	const sector = 64 // smaller sectors allow more ways to tear a write
	m.mu.Lock()
	defer m.mu.Unlock()
	names := maps.Clone(m.durable)
	for _, rename := range m.renamed {
		if rnd.IntN(2) == 0 {
			rename(names)
		}
	}
	n := newMemFS()
	for _, name := range slices.Sorted(maps.Keys(names)) {
		i := names[name]
		data := slices.Clone(i.durable)
		likely := rnd.IntN(5)
		for _, c := range i.changes {
			if c.truncate {
				if rnd.IntN(4) < likely {
					data = c.apply(data)
				}
				continue
			}
			for at := c.offset; at < c.offset+int64(len(c.data)); {
				end := min((at/sector+1)*sector, c.offset+int64(len(c.data)))
				if rnd.IntN(4) < likely {
					data = change{offset: at, data: c.data[at-c.offset : end-c.offset]}.apply(data)
				}
				at = end
			}
		}
		n.names[name] = &inode{data: data, durable: slices.Clone(data)}
	}
	n.durable = maps.Clone(n.names)
	return n
}

// callHook calls the hook without holding the lock, so that the hook can copy the file system.
func (m *memFS) callHook(what, path string) error {
	m.mu.Lock()
	hook := m.hook
	m.mu.Unlock()
	if hook == nil {
		return nil
	}
	return hook(what, path)
}

func (m *memFS) setHook(hook func(what, path string) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hook = hook
}

func (m *memFS) MakeDir(string) error              { return nil }
func (m *memFS) Lock(string) (func() error, error) { return func() error { return nil }, nil }

func (m *memFS) List(dir string) ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var names []string
	for path := range m.names {
		if filepath.Dir(path) == dir {
			names = append(names, filepath.Base(path))
		}
	}
	slices.Sort(names)
	return names, nil
}

func (m *memFS) rename(change func(map[string]*inode)) {
	change(m.names)
	m.renamed = append(m.renamed, change)
}

func (m *memFS) Create(path string) (file, error) {
	if err := m.callHook("create", path); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	i := &inode{}
	m.rename(func(names map[string]*inode) { names[path] = i })
	return &memFile{m: m, i: i, path: path}, nil
}

func (m *memFS) Open(path string) (file, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	i := m.names[path]
	if i == nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: fs.ErrNotExist}
	}
	return &memFile{m: m, i: i, path: path}, nil
}

func (m *memFS) Rename(from, to string) error {
	if err := m.callHook("rename", from); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.names[from] == nil {
		return fs.ErrNotExist
	}
	m.rename(func(names map[string]*inode) {
		if i := names[from]; i != nil {
			names[to] = i
			delete(names, from)
		}
	})
	return nil
}

func (m *memFS) Remove(path string) error {
	if err := m.callHook("remove", path); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.names[path] == nil {
		return fs.ErrNotExist
	}
	m.rename(func(names map[string]*inode) { delete(names, path) })
	return nil
}

func (m *memFS) SyncDir(dir string) error {
	if err := m.callHook("syncdir", dir); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.durable, m.renamed = maps.Clone(m.names), nil
	return nil
}

type memFile struct {
	m      *memFS
	i      *inode
	path   string
	closed bool
}

func (f *memFile) ReadAt(b []byte, offset int64) (int, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if f.closed {
		return 0, os.ErrClosed
	}
	if offset >= int64(len(f.i.data)) {
		return 0, io.EOF
	}
	n := copy(b, f.i.data[offset:])
	if f.m.read != nil {
		f.m.read(f.path, b)
	}
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

func (f *memFile) change(c change) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	f.i.data = c.apply(f.i.data)
	f.i.changes = append(f.i.changes, c)
}

func (f *memFile) WriteAt(b []byte, offset int64) (int, error) {
	err := f.m.callHook("write", f.path)
	n := len(b)
	if err != nil {
		n /= 2
	}
	f.change(change{offset: offset, data: slices.Clone(b[:n])})
	return n, err
}

func (f *memFile) Truncate(size int64) error {
	if err := f.m.callHook("truncate", f.path); err != nil {
		return err
	}
	f.change(change{offset: size, truncate: true})
	return nil
}

func (f *memFile) Sync() error {
	if err := f.m.callHook("sync", f.path); err != nil {
		return err
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	f.i.durable, f.i.changes = slices.Clone(f.i.data), nil
	return nil
}

func (f *memFile) Size() (int64, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	return int64(len(f.i.data)), nil
}

func (f *memFile) Close() error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if f.closed {
		return errors.New("closed twice")
	}
	f.closed = true
	return nil
}

// edit changes a file's contents durably, bypassing the hook.
func (m *memFS) edit(path string, change func([]byte) []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	i := m.names[path]
	i.data = change(slices.Clone(i.data))
	i.durable, i.changes = slices.Clone(i.data), nil
}

// paths returns the sorted paths of all files.
func (m *memFS) paths() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.names))
}

func (m *memFS) bytes(path string) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.names[path].data)
}
