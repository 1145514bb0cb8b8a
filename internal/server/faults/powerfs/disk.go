package powerfs

import (
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// Disk records the unsynced changes below one directory.
type Disk struct {
	root      string
	temporary bool         // the directory is deleted on exit
	failing   atomic.Bool  // Fail has begun
	power     sync.RWMutex // each operation in progress holds it for reading; Fail locks it and never unlocks it

	// mu guards entries, and the fields path, handles and names of each entry. It is locked before an entry's own mutex.
	mu      sync.Mutex
	entries map[string]*entry // by path: the files and directories that are open, or have unsynced changes
}

// entry is a file or a directory.
type entry struct {
	path    string
	info    fs.FileInfo  // identifies the file, in case an untracked operation reuses its path
	handles int          // open Trackers
	names   []nameChange // for a directory: its unsynced changes, oldest first

	mu         sync.Mutex // guards what follows
	size       int64
	syncedSize int64       // the size at the last sync
	undo       []overwrite // the synced content that unsynced writes have replaced, oldest first
	undoBytes  int         // the total size of undo
}

// watched are the Disks of this process. A node has one.
var watched struct {
	sync.RWMutex
	disks []*Disk
}

// Watch begins to track a directory, in which no file may be open yet.
func Watch(dir string) *Disk { return watch(dir, false) }

// WatchTemporary is Watch for a directory that is deleted on exit (POWERFS6).
func WatchTemporary(dir string) *Disk { return watch(dir, true) }

// IsTemporary reports whether a path is a directory that was given to WatchTemporary, or is below one.
func IsTemporary(path string) bool {
	d, _ := diskOf(path)
	return d != nil && d.temporary
}

func watch(dir string, temporary bool) *Disk {
	d := &Disk{root: absolute(dir), temporary: temporary, entries: map[string]*entry{}}
	watched.Lock()
	defer watched.Unlock()
	watched.disks = append(watched.disks, d)
	return d
}

// Close ends the tracking of files that are opened from now on.
func (d *Disk) Close() {
	watched.Lock()
	defer watched.Unlock()
	watched.disks = slices.DeleteFunc(watched.disks, func(other *Disk) bool { return other == d })
}

// diskOf returns the Disk that tracks a path, or nil, and the path as that Disk knows it.
func diskOf(path string) (*Disk, string) {
	watched.RLock()
	defer watched.RUnlock()
	if len(watched.disks) == 0 {
		return nil, path
	}
	path = absolute(path)
	for _, d := range watched.disks {
		if within(path, d.root) {
			return d, path
		}
	}
	return nil, path
}

func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return filepath.Clean(path)
}

// within reports whether path is dir or below it.
func within(path, dir string) bool {
	rest, ok := strings.CutPrefix(path, dir)
	return ok && (rest == "" || rest[0] == filepath.Separator)
}

// release forgets an entry if it is not open and has no unsynced changes. d.mu is held.
func (d *Disk) release(e *entry) {
	e.mu.Lock()
	defer e.mu.Unlock()
	unused := e.handles == 0 && len(e.names) == 0 && !e.unsynced()
	if unused && d.entries[e.path] == e { // another file may have taken its path
		delete(d.entries, e.path)
	}
}

// forget drops the entries of a path and of everything below it. d.mu is held.
func (d *Disk) forget(path string) {
	for p, e := range d.entries {
		if within(p, path) {
			e.commitNames(len(e.names)) // closes the files that its recorded renames keep open
			delete(d.entries, p)
		}
	}
}

// hang blocks the caller until the process ends, as a machine without power would (POWERFS4).
func hang() { select {} }
