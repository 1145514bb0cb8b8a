package chunkstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dmalloc/message"
)

// A damaged store cannot take new data, but may have the only copies of old data. So it is set aside: its directory DIR is renamed
// to DIR.damaged-TIME, and an empty store takes its place. The store's user then fills the new one from other nodes and from the
// Remains of the old one, and decides when to discard those.

const setAsideInfix = ".damaged-"

// openOrSetAside calls open. If that finds damage, it sets the store in dir aside, and calls open again for an empty one.
func openOrSetAside[S any](files vfs.FS, dir string, log *slog.Logger, open func() (*S, error)) (*S, error) {
	s, err := open()
	if message.CodeOf(err) != message.Corrupt {
		return s, err
	}
	if err := setAside(newMovableFS(cmp.Or(files, defaultFS), dir), log, err); err != nil {
		return nil, err
	}
	return open()
}

// setAside renames the directory of an open database, which then still serves what it can read, even from deleted files.
func (d *database) setAside(log *slog.Logger, why error) error {
	d.syncMu.Lock()
	defer d.syncMu.Unlock()
	d.damage.CompareAndSwap(nil, &why) // ends the compactions, if the damage was not found by the database itself
	if d.moved {
		return nil
	}
	if err := setAside(d.files, log, why); err != nil {
		return err
	}
	d.moved = true
	// The new store needs the lock at the old path. If it cannot be released, opening that store reports the error.
	_ = d.lock.Close()
	return nil
}

// setAside renames the directory of a store, and removes its sync count. A crash in between leaves a count without a store, which
// is set aside in turn.
func setAside(files *movableFS, log *slog.Logger, why error) error {
	dir := files.nominal
	to := unusedName(files.FS, dir)
	err := files.move(to)
	if err == nil {
		err = syncDir(files.FS, files.PathDir(dir))
	}
	if err == nil {
		err = removeSyncCount(files.FS, dir)
	}
	if err != nil {
		return fmt.Errorf("%s; the node cannot set them aside, so check its disk: %w", why.Error(), err)
	}
	if log != nil {
		log.Warn(SetAsideMessage, "directory", to, "error", why)
	}
	return nil
}

// SetAsideMessage is what a node logs when it sets a store aside.
const SetAsideMessage = "a store of this node is damaged; set it aside, and fetching its data again"

// unusedName returns the name under which to set the store in dir aside.
func unusedName(files vfs.FS, dir string) string {
	for at := time.Now().UTC(); ; at = at.Add(time.Millisecond) {
		name := dir + setAsideInfix + at.Format("20060102T150405.000Z")
		if _, err := files.Stat(name); err != nil {
			return name
		}
	}
}

// FindSetAside returns the directories of the earlier stores in dir that have been set aside, the oldest first.
func FindSetAside(dir string) []string { return findSetAside(defaultFS, dir) }

func findSetAside(files vfs.FS, dir string) (found []string) {
	parent := files.PathDir(dir)
	names, _ := files.List(parent) // opening the current store reports an error
	for _, name := range names {
		if strings.HasPrefix(name, files.PathBase(dir)+setAsideInfix) {
			found = append(found, files.PathJoin(parent, name))
		}
	}
	slices.Sort(found)
	return found
}

// Exists reports whether there is a store in dir, or has been one that is now set aside.
func Exists(dir string) bool {
	_, err := defaultFS.Stat(dir)
	return !errors.Is(err, fs.ErrNotExist) || len(FindSetAside(dir)) > 0
}

// Discard deletes a directory that FindSetAside has returned.
func Discard(dir string) error { return defaultFS.RemoveAll(dir) }

// SetAside makes way for a new store, because of the damage that why describes. This one then refuses changes, but still serves
// what it can read, even from index files that have been deleted. The caller must still close it.
func (s *Store) SetAside(why error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.db.setAside(s.cfg.Log, why); err != nil {
		return err
	}
	// Every later commit fails with writeErr.
	s.writeErr = message.Errorf(message.Unavailable, "the node has just replaced its damaged snapshot store; try again")
	return nil
}
