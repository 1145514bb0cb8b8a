package chunkstore

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"dmalloc/internal/core/snapshots/image"
)

// Deleting a chunk leaves its body in its pack as garbage. Compaction reclaims that space in rounds:
//
//  1. pickPacks chooses the packs that are empty or sparse.
//  2. liveChunks scans the index for the chunks that they still hold.
//  3. emptyPacks copies those chunks to the active pack, and deletes each pack that has become empty.
//
// Other writers run between these steps, so moveChunks looks each chunk up again before it moves it.

const (
	minReclaimBytes = 8 << 20 // compaction must be able to reclaim this much, and an eighth of the store

	// A round of compaction scans the whole index. To keep the total cost linear, it moves up to roundBytes, or 1/roundDivisor of
	// the store if that is more. Larger rounds would need more memory.
	roundBytes   = 256 << 20
	roundDivisor = 16

	moveBatchSize = 256 // chunks that are moved without releasing Store.mu
)

// liveChunk is a chunk that a pack has, according to the index.
type liveChunk struct {
	entry
	name image.Name
}

// compact reclaims the disk space of deleted chunks, if there is enough of it. It deletes empty packs, and empties sparse ones by
// moving their live chunks. It returns immediately if another compaction is running.
func (s *Store) compact() error {
	if !s.compactMu.TryLock() {
		return nil
	}
	defer s.compactMu.Unlock()

	// Each iteration is a round. Stop when a round deletes no pack, because the next one would pick the same packs again.
	for {
		victims, err := s.pickPacks()
		if err != nil || len(victims) == 0 {
			return err
		}
		all, err := s.liveChunks(victims)
		if err != nil {
			return err
		}
		deleted, err := s.emptyPacks(victims, all)
		if err != nil || !deleted {
			return err
		}
	}
}

// emptyPacks moves all live chunks out of some packs, and reports whether it could delete any pack. Both slices are sorted by
// pack. It deletes each pack as soon as it is empty, because on a full disk the copies take space that is reserved for the Raft
// log.
func (s *Store) emptyPacks(packs []uint64, all []liveChunk) (deleted bool, err error) {
	for batch := range slices.Chunk(all, moveBatchSize) { // release s.mu in between, so that other writers can proceed
		if err := s.moveChunks(batch); err != nil {
			return deleted, err
		}

		// The chunks are sorted by pack, so the packs before that of the last chunk are finished.
		done, _ := slices.BinarySearch(packs, batch[len(batch)-1].pack)
		more, err := s.deleteEmptyPacks(packs[:done])
		deleted = deleted || more
		packs = packs[done:]
		if err != nil {
			return deleted, err
		}
	}
	more, err := s.deleteEmptyPacks(packs)
	return deleted || more, err
}

// pickPacks returns the packs to compact, or none if compaction is not worthwhile. They receive no more bodies afterward.
func (s *Store) pickPacks() ([]uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.writeErr != nil { // the store has failed, or has been set aside or closed
		return nil, s.writeErr
	}
	roundLimit := max(roundBytes, s.packs.bytes()/roundDivisor)
	all, reclaimable := s.packs.compactionCandidates(roundLimit)
	if reclaimable < max(s.cfg.MinReclaim, s.packs.bytes()/8) {
		return nil, nil
	}

	if err := s.packs.sealIfActive(all); err != nil {
		return nil, fmt.Errorf("reclaim snapshot space: %w", err)
	}
	return all, s.commitBatch() // so that liveChunks, which reads only Pebble, sees every entry
}

// liveChunks returns the chunks in the given packs, sorted by pack and offset.
func (s *Store) liveChunks(packs []uint64) (all []liveChunk, err error) {
	err = s.scan(keyEntry, func(key, value []byte) error {
		e, ok := decodeEntry(value)
		if !ok || len(key) != len(image.Name{}) {
			return nil // skip a damaged entry
		}
		if _, in := slices.BinarySearch(packs, e.pack); in {
			all = append(all, liveChunk{e, image.Name(key)})
		}
		return nil
	})
	slices.SortFunc(all, func(a, b liveChunk) int {
		return cmp.Or(cmp.Compare(a.pack, b.pack), cmp.Compare(a.offset, b.offset))
	})
	return all, err
}

// moveChunks copies chunks to the active pack, and skips those that have been deleted or moved in the meantime.
func (s *Store) moveChunks(chunks []liveChunk) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range chunks {
		e, found, err := s.entry(c.name)
		if err != nil {
			return err
		}
		if !found || e.location != c.location {
			continue
		}
		if s.isDamaged(c.name, e) { // it stays in its suspect pack, because a copy in a new pack would be trusted
			continue
		}
		raw, err := s.packs.read(e.location)
		if err != nil {
			s.integrity.noteDamagedBody(e.location) // the chunk stays, and so does its pack
			continue
		}

		at, err := s.packs.append(c.name, e, raw)
		if err != nil {
			return fmt.Errorf("reclaim snapshot space: %w", err)
		}
		s.relocate(c.name, e, at)
		s.work.Add(e.size) // shows progress to waiting clients
	}
	return s.commitIfLarge()
}

// relocate records a chunk's new location. s.mu is held.
func (s *Store) relocate(n image.Name, e entry, at location) {
	s.packs.updateLive(e.location, false) // no longer live
	s.packs.updateLive(at, true)
	e.location = at
	s.dirtyEntries[n] = e
}

// deleteEmptyPacks deletes those of the given packs that have no live chunks, and reports whether there were any.
func (s *Store) deleteEmptyPacks(packs []uint64) (deleted bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	packs = slices.DeleteFunc(packs, func(number uint64) bool { return s.packs.all[number].live > 0 })
	if len(packs) == 0 {
		return false, nil
	}
	return true, s.deletePacks(packs)
}

// deletePacks removes packs without live chunks. It first makes their removal from Pebble durable (CHUNKSTORE5). s.mu is held.
func (s *Store) deletePacks(all []uint64) error {
	if err := s.packs.sealIfActive(all); err != nil {
		return err
	}
	for _, number := range all {
		s.batch.delete(packKey(number))
	}
	if err := s.commitAndSync(); err != nil {
		return err
	}

	for _, number := range all {
		// Forget that the pack was suspect. MaxUint64 makes that unconditional, however recently it became suspect.
		s.integrity.trust(number, math.MaxUint64)
		if err := s.packs.remove(number); err != nil {
			return fmt.Errorf("reclaim snapshot space: %w", err)
		}
	}
	return nil
}
