package chunkstore

import (
	"slices"

	"dmalloc/message"
)

// Scrub reads every chunk, in the order in which they are on the disk, and trusts the packs in which it finds no damage. It
// follows the index and not the labels, because a draft can also share a leaked chunk, which no label leads to.
//
// It first verifies the tables of the index. It calls pace with the stored size of each table and chunk, and stops if that
// returns an error. It does not add to Config.Work, because clients would take that as progress of the operation that they wait
// for.
func (s *Store) Scrub(pace func(bytes uint64) error) error {
	if err := s.db.verifyTables(s.cfg.Context, s.db.tableFiles(), pace); err != nil {
		return err
	}

	since := s.integrity.now() // a pack that becomes suspect after this moment stays suspect, whatever the scrub reads
	all := s.packs.numbers()
	s.mu.Lock()
	err := s.commitBatch() // liveChunks sees only what is in Pebble
	s.mu.Unlock()
	if err != nil {
		return err
	}

	// Scrub the packs in rounds. Each round scans the whole index, so it takes at least roundBytes of packs, or a fixed fraction
	// of them, as a compaction does.
	perRound := max(int(roundBytes/s.cfg.PackSize), len(all)/roundDivisor, 1)
	for packs := range slices.Chunk(all, perRound) {
		if err := s.scrubPacks(packs, since, pace); err != nil {
			return err
		}
	}
	s.scrubbed.Store(since) // tells NeedsScrub how much this scrub has covered
	return nil
}

// scrubPacks is one round of Scrub. since is the result of integrity.now from before the scrub.
func (s *Store) scrubPacks(packs []uint64, since uint64, pace func(bytes uint64) error) error {
	chunks, err := s.liveChunks(packs)
	if err != nil {
		return err
	}

	damaged := map[uint64]bool{}
	for _, c := range chunks {
		if err := pace(c.length); err != nil {
			return err
		}
		_, err := s.readCurrent(c.name, c.entry, s.lockedEntry)   // also records any damage
		if err != nil && message.CodeOf(err) != message.Missing { // Missing: it has been deleted meanwhile
			damaged[c.pack] = true
		}
	}

	for _, number := range packs {
		if !damaged[number] {
			s.integrity.trust(number, since)
		}
	}
	return nil
}
