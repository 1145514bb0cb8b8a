package powerfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// Fail simulates a power failure. During the grace period, writes continue and syncs hang. Then all tracked operations hang, and
// each file's unsynced changes are either dropped or torn, which means that a random part of them survives. The caller must end
// the process afterwards, and may call Fail only once.
//
// Each step leaves a state that a power failure could have left, so the process may also be killed in the middle.
func (d *Disk) Fail(grace time.Duration, random *rand.Rand) error {
	d.failing.Store(true) // from now on, syncs hang
	time.Sleep(grace)
	d.power.Lock() // waits for the operations in progress, and blocks all later ones
	return d.FailCopy(d.root, random)
}

// FailCopy drops or tears the unsynced changes in dir, which is a copy of the tracked directory. The process continues, so a test can
// run several nodes in it. No tracked operation may run from the start of the copying until FailCopy returns.
func (d *Disk) FailCopy(dir string, random *rand.Rand) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	// Children come before their parents, while their paths are still valid.
	paths := slices.Sorted(maps.Keys(d.entries))
	for _, path := range slices.Backward(paths) {
		e := d.entries[path]
		target := dir + path[len(d.root):]
		err := e.loseData(target, random)
		if err == nil {
			err = e.loseNames(target, random)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("drop the unsynced changes of %s: %w", path, err)
		}
	}
	return nil
}

// loseData drops or tears the unsynced writes of a file (POWERFS2). target is the file to change: the tracked one, or its copy.
func (e *entry) loseData(target string, random *rand.Rand) (err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.unsynced() {
		return nil
	}

	f, err := os.OpenFile(target, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := os.Stat(e.path)
	if err != nil || !os.SameFile(info, e.info) {
		return err // nil if another file has taken the path, to which the recorded changes do not apply
	}

	// Cut off what was appended: all of it, or, for a torn file, all after a random block boundary.
	torn := random.IntN(2) == 0
	if size := e.syncedSize; info.Size() > size {
		if torn {
			first := size / blockSize
			last := (info.Size() + blockSize - 1) / blockSize
			boundary := first + random.Int64N(last-first+1)
			size = max(size, boundary*blockSize)
		}
		if err := f.Truncate(min(size, info.Size())); err != nil {
			return err
		}
	}
	return e.undoOverwrites(f, torn, random)
}

// undoOverwrites restores the old content of all overwritten blocks or, for a torn file, of a random half. e.mu is held.
func (e *entry) undoOverwrites(f *os.File, torn bool, random *rand.Rand) error {
	lost := map[int64]bool{}                    // by block
	for _, o := range slices.Backward(e.undo) { // newest first, so that the oldest content wins
		at, old := o.at, o.old
		for len(old) > 0 {
			block := at / blockSize
			n := min(len(old), int(blockSize-at%blockSize))
			if _, decided := lost[block]; !decided {
				lost[block] = !torn || random.IntN(2) == 0
			}
			if lost[block] {
				if _, err := f.WriteAt(old[:n], at); err != nil {
					return err
				}
			}
			at = at + int64(n)
			old = old[n:]
		}
	}
	return nil
}

// loseNames undoes the latest unsynced changes of a directory: all of them in at least half of the cases (POWERFS3).
func (e *entry) loseNames(target string, random *rand.Rand) error {
	if len(e.names) == 0 {
		return nil
	}
	keep := 0 // how many of the oldest changes survive
	if random.IntN(2) == 0 {
		keep = random.IntN(len(e.names) + 1)
	}

	for _, c := range slices.Backward(e.names[keep:]) {
		path := filepath.Join(target, c.name)
		var err error
		switch {
		case c.from == "": // a creation
			err = os.RemoveAll(path)
		case c.replaced == nil: // a rename to a new name
			err = os.Rename(path, filepath.Join(target, c.from))
		default: // a rename over an existing file
			err = restore(path, filepath.Join(target, c.from), c.replaced)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// restore undoes a rename of from to path that replaced a file. It gives the renamed file its old name again, and puts a copy of
// the replaced file at path. At each moment, path has either the new or the old content.
func restore(path, from string, replaced *os.File) error {
	info, err := replaced.Stat()
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".restore-*")
	if err != nil {
		return err
	}

	_, err = io.Copy(f, io.NewSectionReader(replaced, 0, info.Size()))
	err = errors.Join(err, f.Chmod(info.Mode()), f.Sync(), f.Close())
	if err == nil {
		err = os.Link(path, from)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return os.Rename(f.Name(), path)
}
