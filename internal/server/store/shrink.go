package store

import (
	"cmp"
	"fmt"
	"slices"

	"dmalloc/internal/core/image"
	"dmalloc/message"
)

const (
	leastRoom = 8 << 20   // bytes that shrink begins for, where that is an eighth of the store
	mostMoved = 256 << 20 // bytes that are written again before their old files go: of the room that is for the log
)

// resident is a piece that has to leave a pack.
type resident struct {
	lies
	name image.Name
}

// shrink gives the disk back what was deleted, once that is worth it: packs that nothing needs go, and of those that little is needed of
// that is written again first.
func (s *Store) shrink() error {
	if !s.tidies.TryLock() {
		return nil
	}
	defer s.tidies.Unlock()
	for {
		sparse, err := s.due()
		if err != nil || len(sparse) == 0 {
			return err
		}
		all, err := s.residents(sparse)
		if err != nil {
			return err
		}
		for some := range slices.Chunk(all, movedAtOnce) { // others may write between them
			if err := s.moveAll(some); err != nil {
				return err
			}
		}
		if some, err := s.discardEmpty(sparse); err != nil || !some {
			return err
		}
	}
}

// due lists the packs that are worth it, if they are. Nothing is added to them after that.
func (s *Store) due() ([]uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all, room := s.packs.sparse()
	if room < max(s.cfg.room, s.packs.bytes()/8) {
		return nil, nil
	}
	if err := s.packs.leave(all); err != nil {
		return nil, fmt.Errorf("reclaim snapshot space: %w", err)
	}
	return all, s.flush()
}

// residents finds the pieces in some packs, in the order in which they lie there.
func (s *Store) residents(packs []uint64) (all []resident, err error) {
	err = s.each('i', func(key, value []byte) error {
		e, ok := decodeEntry(value)
		if !ok || len(key) != len(image.Name{}) {
			return nil
		}
		if _, in := slices.BinarySearch(packs, e.pack); in {
			all = append(all, resident{e.lies, image.Name(key)})
		}
		return nil
	})
	slices.SortFunc(all, func(a, b resident) int { return cmp.Or(cmp.Compare(a.pack, b.pack), cmp.Compare(a.at, b.at)) })
	return all, err
}

const movedAtOnce = 256

// moveAll writes pieces again.
func (s *Store) moveAll(some []resident) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range some {
		e, found, err := s.entry(r.name)
		if err != nil {
			return err
		}
		if !found || e.lies != r.lies {
			continue
		}
		raw, err := s.packs.read(e.lies)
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
		s.move(r.name, e, at)
	}
	if s.packs.waits() < batchBytes && len(s.entries) < mostEntries {
		return s.broken
	}
	return s.flush()
}

// move notes that a piece lies elsewhere now. s.mu is held.
func (s *Store) move(n image.Name, e entry, at lies) {
	s.packs.count(e.lies, false)
	s.packs.count(at, true)
	e.lies = at
	s.entries[n] = e
}

// discardEmpty removes those of some packs that nothing needs, and says whether there were any.
func (s *Store) discardEmpty(packs []uint64) (some bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	packs = slices.DeleteFunc(packs, func(number uint64) bool { return s.packs.all[number].live > 0 })
	if len(packs) == 0 {
		return false, nil
	}
	return true, s.discard(packs)
}

// discard removes packs that nothing needs, once the disk has it that nothing does. s.mu is held.
func (s *Store) discard(all []uint64) error {
	if err := s.packs.leave(all); err != nil {
		return err
	}
	for _, number := range all {
		s.note(batchOf(s.batch).Delete(packKey(number), nil))
	}
	if err := s.settle(); err != nil {
		return err
	}
	for _, number := range all {
		if err := s.packs.remove(number); err != nil {
			return fmt.Errorf("reclaim snapshot space: %w", err)
		}
	}
	return nil
}
