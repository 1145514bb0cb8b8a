package store

import (
	"cmp"
	"fmt"
	"slices"

	"dmalloc/internal/core/image"
	"dmalloc/message"
)

const (
	minReclaimBytes = 8 << 20   // bytes that shrink begins for, where that is an eighth of the store
	maxMovedBytes   = 256 << 20 // bytes that are written again before their old files go: of the room that is for the log
)

// resident is a piece that has to leave a pack.
type liveChunk struct {
	location
	name image.Name
}

// shrink gives the disk back what was deleted, once that is worth it: packs that nothing needs go, and of those that little is needed of
// that is written again first.
func (s *Store) compact() error {
	if !s.compactMu.TryLock() {
		return nil
	}
	defer s.compactMu.Unlock()
	for {
		victims, err := s.pickPacks()
		if err != nil || len(victims) == 0 {
			return err
		}
		all, err := s.liveChunks(victims)
		if err != nil {
			return err
		}
		for some := range slices.Chunk(all, moveBatchSize) { // others may write between them
			if err := s.moveChunks(some); err != nil {
				return err
			}
		}
		if some, err := s.deleteEmptyPacks(victims); err != nil || !some {
			return err
		}
	}
}

// due lists the packs that are worth it, if they are. Nothing is added to them after that.
func (s *Store) pickPacks() ([]uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all, reclaimable := s.packs.compactionCandidates()
	if reclaimable < max(s.cfg.minReclaim, s.packs.bytes()/8) {
		return nil, nil
	}
	if err := s.packs.sealIfActive(all); err != nil {
		return nil, fmt.Errorf("reclaim snapshot space: %w", err)
	}
	return all, s.commitBatch()
}

// residents finds the pieces in some packs, in the order in which they lie there.
func (s *Store) liveChunks(packs []uint64) (all []liveChunk, err error) {
	err = s.scan('i', func(key, value []byte) error {
		e, ok := decodeEntry(value)
		if !ok || len(key) != len(image.Name{}) {
			return nil
		}
		if _, in := slices.BinarySearch(packs, e.pack); in {
			all = append(all, liveChunk{e.location, image.Name(key)})
		}
		return nil
	})
	slices.SortFunc(all, func(a, b liveChunk) int { return cmp.Or(cmp.Compare(a.pack, b.pack), cmp.Compare(a.offset, b.offset)) })
	return all, err
}

const moveBatchSize = 256

// moveAll writes pieces again.
func (s *Store) moveChunks(chunks []liveChunk) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range chunks {
		e, found, err := s.entry(r.name)
		if err != nil {
			return err
		}
		if !found || e.location != r.location {
			continue
		}
		raw, err := s.packs.read(e.location)
		if message.CodeOf(err) == message.Corrupt { // its pack stays, and Check finds it
			continue
		}
		if err != nil {
			return err
		}
		at, err := s.packs.append(len(raw), func(end []byte) int { return copy(end, raw) })
		if err != nil {
			return fmt.Errorf("reclaim snapshot space: %w", err)
		}
		s.relocate(r.name, e, at)
	}
	if s.packs.unsyncedBytes() < batchBytes && len(s.dirtyEntries) < maxBatchEntries {
		return s.writeErr
	}
	return s.commitBatch()
}

// move notes that a piece lies elsewhere now. s.mu is held.
func (s *Store) relocate(n image.Name, e entry, at location) {
	s.packs.updateLive(e.location, false)
	s.packs.updateLive(at, true)
	e.location = at
	s.dirtyEntries[n] = e
}

// discardEmpty removes those of some packs that nothing needs, and says whether there were any.
func (s *Store) deleteEmptyPacks(packs []uint64) (deleted bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	packs = slices.DeleteFunc(packs, func(number uint64) bool { return s.packs.all[number].live > 0 })
	if len(packs) == 0 {
		return false, nil
	}
	return true, s.deletePacks(packs)
}

// discard removes packs that nothing needs, once the disk has it that nothing does. s.mu is held.
func (s *Store) deletePacks(all []uint64) error {
	if err := s.packs.sealIfActive(all); err != nil {
		return err
	}
	for _, number := range all {
		s.recordErr(batchOf(s.batch).Delete(packKey(number), nil))
	}
	if err := s.commitAndSync(); err != nil {
		return err
	}
	for _, number := range all {
		if err := s.packs.remove(number); err != nil {
			return fmt.Errorf("reclaim snapshot space: %w", err)
		}
	}
	return nil
}
