package powerfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// Creating or renaming a file is durable only once its directory has been synced. This file records such changes until then, so
// that Disk.Fail can undo them. To commit a change is to forget it, which makes it survive the simulated power failure.

// maxNameChanges bounds the unsynced changes of one directory. The oldest then counts as durable.
const maxNameChanges = 256

// nameChange records that a name was added to a directory, by a creation or a rename.
type nameChange struct {
	name     string
	from     string   // the name before a rename; empty if the file or directory is new
	replaced *os.File // the file that had the name before a rename; it stays open, so that its content survives
}

// record notes an unsynced change of the directory that holds path. d.mu is held.
func (d *Disk) record(path string, c nameChange) {
	if path == d.root { // its parent is not tracked, so we would miss the sync
		return
	}

	dir := filepath.Dir(path)
	e := d.entries[dir]
	if e == nil {
		e = &entry{path: dir}
		d.entries[dir] = e
	}
	if len(e.names) == maxNameChanges {
		e.commitNames(1)
	}
	c.name = filepath.Base(path)
	e.names = append(e.names, c)
}

// commitNames makes the oldest n changes of a directory final. The Disk's mutex is held.
func (e *entry) commitNames(n int) {
	for _, c := range e.names[:n] {
		if c.replaced != nil {
			_ = c.replaced.Close() // it was only read
		}
	}
	e.names = slices.Delete(e.names, 0, n)
}

// commitParent makes all changes of the directory that holds path final. d.mu is held.
func (d *Disk) commitParent(path string) {
	if e := d.entries[filepath.Dir(path)]; e != nil {
		e.commitNames(len(e.names))
		d.release(e)
	}
}

// Mkdir is os.Mkdir.
func Mkdir(path string, perm fs.FileMode) error {
	d, abs := diskOf(path)
	if d == nil {
		return os.Mkdir(path, perm)
	}

	d.power.RLock()
	defer d.power.RUnlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	err := os.Mkdir(path, perm)
	if err == nil {
		d.forget(abs) // entries left from an earlier file or directory of that name
		d.record(abs, nameChange{})
	}
	return err
}

// MkdirAll is os.MkdirAll. Below a tracked directory, it creates each missing level with Mkdir, so that each is recorded.
func MkdirAll(path string, perm fs.FileMode) error {
	if d, abs := diskOf(path); d != nil {
		if _, err := os.Stat(abs); errors.Is(err, fs.ErrNotExist) {
			if err := MkdirAll(filepath.Dir(abs), perm); err != nil {
				return err
			}
			_ = Mkdir(abs, perm) // os.MkdirAll reports what is still wrong
		}
	}
	return os.MkdirAll(path, perm)
}

// Rename is os.Rename.
func Rename(from, to string) error {
	d, source := diskOf(from)
	if d == nil {
		return os.Rename(from, to)
	}
	target := absolute(to)

	d.power.RLock()
	defer d.power.RUnlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	if source == target {
		return os.Rename(from, to)
	}

	replaced, openErr := os.Open(to) // keeps the content of a file that the rename replaces
	err := os.Rename(from, to)
	if err == nil {
		d.move(source, target)
		sameDir := filepath.Dir(source) == filepath.Dir(target)
		if sameDir && (openErr == nil || errors.Is(openErr, fs.ErrNotExist)) { // only then can the rename be undone
			d.record(target, nameChange{from: filepath.Base(source), replaced: replaced})
			return nil
		}
		// It cannot be undone, so it counts as durable, together with the earlier changes of both directories.
		d.commitParent(source)
		d.commitParent(target)
	}
	if openErr == nil {
		_ = replaced.Close() // it was not used
	}
	return err
}

// move gives the entries at and below a path their new paths. d.mu is held.
func (d *Disk) move(from, to string) {
	d.forget(to)
	var moved []*entry
	for p, e := range d.entries {
		if within(p, from) {
			delete(d.entries, p)
			moved = append(moved, e)
		}
	}
	for _, e := range moved {
		e.path = to + e.path[len(from):]
		if within(e.path, d.root) {
			d.entries[e.path] = e
		}
	}
}

// Remove is os.Remove.
func Remove(path string) error { return remove(path, os.Remove) }

// RemoveAll is os.RemoveAll.
func RemoveAll(path string) error { return remove(path, os.RemoveAll) }

// remove removes a path by calling do. It treats the removal as durable at once, because the file would otherwise have to keep
// its disk space until the directory is synced. The earlier changes of the directory become durable with it, because a
// directory's changes reach the disk in order.
func remove(path string, do func(string) error) error {
	d, abs := diskOf(path)
	if d == nil {
		return do(path)
	}

	d.power.RLock()
	defer d.power.RUnlock()
	if _, err := os.Lstat(path); err == nil {
		d.mu.Lock()
		d.forget(abs)
		d.commitParent(abs)
		d.mu.Unlock()
	}
	return do(path) // without the mutex, because removing a large file is slow
}
