package snapshots

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/client/snapshots"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/message"
)

// A store whose index is damaged is set aside, and an empty one takes its place (SNAPSHOTS3). FETCH still serves the chunks that
// can be read from the old store, so reconcile copies them to the new one as it would copy them from another node.

// storeReader reads a store. Both chunkstore.Store and chunkstore.Remains have these methods.
type storeReader interface {
	image.Source
	Label(name string) (chunkstore.Label, bool, error)
	Labels() ([]chunkstore.Label, error)
	Close() error
}

// oldStore is one way to read a store that has been set aside. A store that was open at the time has two: the open Store has its
// cache and its deleted files, and the Remains have what a damaged table hides from Pebble.
type oldStore struct {
	storeReader
	dir       string    // empty for a Store, whose directory is that of its Remains
	hasChunks bool      // the directory has files of chunks
	since     time.Time // when this process began to read it
}

// writableStore returns the store for a caller that is about to add a snapshot. It replaces a store whose index is damaged.
func (s *Service) writableStore() (*chunkstore.Store, error) {
	st, err := s.checkedStore()
	if err == nil {
		err = st.CheckIndex()
	}
	if message.CodeOf(err) != message.Corrupt {
		return st, err
	}

	if err := s.replaceStore(st, err); err != nil {
		return nil, err
	}
	return s.openStore()
}

// replaceStore sets a damaged store aside and opens an empty one, unless another caller has done so already. st is nil if not even
// an empty store could be opened.
func (s *Service) replaceStore(st *chunkstore.Store, why error) error {
	if st == nil {
		return why
	}
	s.storeMu.Lock()
	defer s.storeMu.Unlock()
	if s.opened != st {
		return nil
	}

	if err := st.SetAside(why); err != nil {
		return fmt.Errorf("node %s: %w", s.host.ID(), err)
	}
	s.opened = nil
	s.setAside = append(s.setAside, &oldStore{storeReader: st, since: time.Now()})
	s.triggerReconcile() // also if the next step fails
	_, err := s.openStoreLocked()
	return err
}

// openRemains opens the directories that have been set aside, unless they are open. The caller holds s.storeMu.
func (s *Service) openRemains() error {
	for _, dir := range chunkstore.FindSetAside(s.storePath()) {
		if slices.ContainsFunc(s.setAside, func(old *oldStore) bool { return old.dir == dir }) {
			continue
		}
		remains, err := chunkstore.OpenRemains(dir)
		if err != nil {
			return err
		}
		s.setAside = append(s.setAside, &oldStore{remains, dir, remains.HasChunks(), time.Now()})
		s.triggerReconcile() // which fills the new store
	}
	return nil
}

// oldStores returns the stores that have been set aside, the oldest first.
func (s *Service) oldStores() []*oldStore {
	s.storeMu.Lock()
	defer s.storeMu.Unlock()
	return slices.Clone(s.setAside)
}

// keptChunks returns the latest directory that has been set aside with files of chunks, or "".
func (s *Service) keptChunks() string {
	for _, old := range slices.Backward(s.oldStores()) {
		if old.hasChunks {
			return old.dir
		}
	}
	return ""
}

// discardOldStores deletes the stores that have been set aside, if they cannot have the only copy of anything (SNAPSHOTS3).
func (s *Service) discardOldStores(ctx context.Context) error {
	all := s.oldStores()
	// A store may have a snapshot that a client is still about to list (SNAPSHOTS5).
	if len(all) == 0 || time.Since(all[len(all)-1].since) < cutTTL {
		return nil
	}
	// A replica needs its initial state until its first Raft snapshot, and reconcile does not copy that.
	for _, state := range s.cfg.InitialStates(s.host.Directory()).InUse {
		for _, old := range all {
			if _, found, _ := old.Label(initialStateLabel(state.Company, state.Replica)); found {
				return nil
			}
		}
	}

	// The count includes only intact copies after the nodes have read them. That is expensive, so first see whether it can help.
	if safe, err := s.allSnapshotsHaveCopies(ctx); !safe {
		return err
	}
	if err := snapshots.VerifyCopies(ctx, s.host.Heap().SnapshotClient, message.AllSnapshots); err != nil {
		return err
	}
	if safe, err := s.allSnapshotsHaveCopies(ctx); !safe {
		return err
	}

	s.storeMu.Lock()
	defer s.storeMu.Unlock()
	if len(s.setAside) != len(all) { // the copies that were counted may be in a store that has been set aside since
		return nil
	}
	s.setAside = nil
	for _, old := range all {
		_ = old.Close() // it is damaged, and no longer needed
	}
	for _, old := range all {
		if old.dir == "" {
			continue
		}
		if err := chunkstore.Discard(old.dir); err != nil {
			return err
		}
		s.host.Log().Info("deleted a damaged store, because all snapshots have intact copies", "directory", old.dir)
	}
	return nil
}

// allSnapshotsHaveCopies reports whether each part of each listed snapshot is in the current store of some node.
func (s *Service) allSnapshotsHaveCopies(ctx context.Context) (bool, error) {
	all, err := snapshots.StatusExcept(ctx, s.host.Heap().SnapshotClient, message.NoNode)
	return err == nil && !slices.ContainsFunc(all, func(k client.KeptSnapshot) bool { return k.Copies == 0 }), err
}

// findElsewhere looks for a chunk that st cannot read: among the manifests, which are stored in labels, and in the stores that
// have been set aside.
func (s *Service) findElsewhere(st *chunkstore.Store, name image.Name) (image.Piece, bool) {
	oldStores := s.oldStores()
	for _, old := range oldStores {
		if got, err := old.Get([]image.Name{name}); err == nil {
			return got[0], true
		}
	}

	// Look for a manifest. Nothing is ever deleted from a store that has been set aside, so it also has the snapshots that were
	// removed since. Search those stores only for a snapshot that is still listed.
	stores := []storeReader{st}
	if isListed(s.host.Directory(), name.String()) {
		for _, old := range oldStores {
			stores = append(stores, old)
		}
	}
	for _, store := range stores {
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
	for _, old := range s.oldStores() {
		if err := image.Copy(d, old, root); err == nil {
			return
		}
	}
}
