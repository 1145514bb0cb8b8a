package snapshots

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/server/faults/powerfs"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/message"
)

// A store whose index is corrupt cannot take a new snapshot, but may have the only copies of old ones. The node therefore sets
// it aside: it renames the store's directory, and starts an empty store (SNAPSHOTS3). FETCH still serves the chunks that can be
// read from the old store, so reconcile copies them to the new one as it would copy them from another node.

// setAsidePrefix begins the name of such a store, in the node's directory. The time follows.
const setAsidePrefix = storeDir + ".damaged-"

// writableStore returns the store for a caller that is about to add a snapshot. It replaces a store whose index is corrupt.
func (s *Service) writableStore() (*chunkstore.Store, error) {
	st, err := s.checkedStore()
	if err == nil {
		err = st.CheckIndex()
	}
	if message.CodeOf(err) != message.Corrupt {
		return st, err
	}

	if err := s.setAside(st, err); err != nil {
		return nil, err
	}
	return s.openStore()
}

// setAside renames a corrupt store and opens an empty one, unless another caller has done so already. st is nil if the store
// could not be opened.
func (s *Service) setAside(st *chunkstore.Store, why error) error {
	s.storeMu.Lock()
	defer s.storeMu.Unlock()
	if s.opened != st {
		return nil
	}

	timestamp := time.Now().UTC().Format("20060102T150405.000Z")
	dir := filepath.Join(s.host.Dir(), setAsidePrefix+timestamp)
	var err error
	if st == nil {
		err = powerfs.Rename(filepath.Join(s.host.Dir(), storeDir), dir)
	} else {
		err = st.Retire(dir) // renames the directory, and leaves st open for reading
	}
	if err != nil {
		return fmt.Errorf("node %s cannot set its damaged snapshots aside; check its disk and restart it: %w", s.host.ID(), err)
	}
	s.host.Log().Warn("the index of this node's snapshots is damaged; moved them aside, and fetching what can still be read; "+
		"delete the directory once `status` is healthy", "directory", dir, "error", why)

	s.opened = nil
	if st != nil {
		s.damaged = append(s.damaged, st)
	}
	s.triggerReconcile()

	// Open the new store before releasing storeMu. Otherwise a second caller with a nil st would find s.opened == st, and set
	// the new store aside.
	_, err = s.openStoreLocked()
	return err
}

// findSetAside returns the directories of the stores that a node has set aside.
func findSetAside(nodeDir string) (found []string) {
	entries, _ := os.ReadDir(nodeDir) // opening the current store reports an error
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), setAsidePrefix) {
			found = append(found, filepath.Join(nodeDir, e.Name()))
		}
	}
	return found
}

// openSetAside opens, once, the stores that were set aside before this process started. It skips those that are too damaged.
// The caller holds s.storeMu.
func (s *Service) openSetAside() {
	if s.searchedDamaged {
		return
	}
	s.searchedDamaged = true

	for _, dir := range findSetAside(s.host.Dir()) {
		st, err := chunkstore.Open(chunkstore.Config{Dir: dir, ReadOnly: true})
		if err == nil {
			s.damaged = append(s.damaged, st)
		}
	}
}

// damagedStores returns the open stores that have been set aside.
func (s *Service) damagedStores() []*chunkstore.Store {
	s.storeMu.Lock()
	defer s.storeMu.Unlock()
	return slices.Clone(s.damaged)
}

// findElsewhere looks for a chunk that st cannot read: among the manifests, which are stored in labels, and in the stores that
// have been set aside.
func (s *Service) findElsewhere(st *chunkstore.Store, name image.Name) (image.Piece, bool) {
	damaged := s.damagedStores()
	for _, old := range damaged {
		if got, err := old.Get([]image.Name{name}); err == nil {
			return got[0], true
		}
	}

	// Look for a manifest. Nothing is ever deleted from a store that has been set aside, so it also has the snapshots that were
	// removed since. Search those stores only for a snapshot that is still listed.
	isThis := func(x message.Snapshot) bool { return x.ID == name.String() }
	if !slices.ContainsFunc(s.host.Directory().Snapshots, isThis) {
		damaged = nil
	}
	for _, store := range append(damaged, st) {
		l, found, err := store.Label(snapshotPrefix + name.String())
		if found && err == nil {
			return manifestChunk(l.Value), true
		}
	}
	return image.Piece{}, false
}

// rescue adds a part to a draft if a store that has been set aside has all of it. That happens if the node wrote the cut, and
// then set the store aside before the snapshot's manifest arrived.
func (s *Service) rescue(d *chunkstore.Draft, root image.Name) {
	for _, old := range s.damagedStores() {
		if err := image.Copy(d, old, root); err == nil {
			return
		}
	}
}
