package chunkstore

import (
	"encoding/binary"

	"dmalloc/internal/core/snapshots/image"
)

// nameFilter is a Bloom filter of the names in Pebble, which lets the store skip the lookup of a new chunk. Pebble has a filter
// for each table too, but a lookup consults more of them as the index grows. Those lookups would be a third of the cost of a
// large first snapshot. The zero value reports that it may contain any name.
type nameFilter struct {
	words  []uint64
	misses uint64 // lookups in Pebble that have found nothing since the filter was built
}

const (
	entryBytes       = 40      // the least disk space that an entry takes in Pebble
	minFilterEntries = 1 << 16 // allows for the entries in the memtables
	maxFilterWords   = 1 << 21 // 16 MiB
	maxFilterEntries = 1 << 24 // a larger index would saturate the filter, and take too long to scan
	missesPerReview  = 1 << 10 // how often noteMiss considers building a new filter
	scansPerMiss     = 8       // scanning this many entries costs about as much as one lookup
)

// bits returns the word that represents a name, and the name's four bits in it. A name is already a hash, so its first 8 bytes
// choose the word, and each of the next 4 chooses a bit.
func (f *nameFilter) bits(n image.Name) (word *uint64, mask uint64) {
	for _, b := range n[8:12] {
		mask |= 1 << (b % 64)
	}
	index := binary.LittleEndian.Uint64(n[:]) % uint64(len(f.words))
	return &f.words[index], mask
}

func (f *nameFilter) add(n image.Name) {
	if f.words != nil {
		word, mask := f.bits(n)
		*word |= mask
	}
}

func (f *nameFilter) mayContain(n image.Name) bool {
	if f.words == nil {
		return true
	}
	word, mask := f.bits(n)
	return *word&mask == mask
}

// noteMiss records a miss: a lookup in Pebble that found nothing, and that a better filter would have saved. Once the misses have
// cost as much as a scan of the index, it builds a new filter. That covers a store that has just been opened, has outgrown its
// filter, or has deleted many chunks. s.mu is held.
func (s *Store) noteMiss() {
	s.filter.misses++
	if s.filter.misses%missesPerReview != 0 {
		return
	}
	entries := minFilterEntries + s.db.bytes()/entryBytes // an estimate of the number of entries
	if s.filter.misses*scansPerMiss < entries || entries > maxFilterEntries {
		return
	}

	s.filter = nameFilter{words: make([]uint64, min(entries/2, maxFilterWords))} // 32 bits for each entry
	err := s.scan(keyEntry, func(key, _ []byte) error {
		if len(key) == len(image.Name{}) {
			s.filter.add(image.Name(key))
		}
		return nil
	})
	if err != nil { // an incomplete filter would hide chunks, so use none; a lookup of the damaged entry will report the error
		s.filter.words = nil
	}
}
