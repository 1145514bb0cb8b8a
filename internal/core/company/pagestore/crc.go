package pagestore

import (
	"crypto/subtle"

	"dmalloc/internal/core/integrity"
)

// A CRC is linear: how it changes depends only on which bits of the data change, and on how far they are from the end. This file
// uses that to derive checksums without reading all the bytes that they cover.

// lineBytes is the step in which carry moves a CRC.
const lineBytes = 64

// sumChange returns the bits of a sector's checksum that change when the bytes old, at the offset at in their page, become next.
//
// It needs no check of the sector, as a new CRC would. If the sector is damaged, its checksum stays wrong, even if the damage is in
// old (PAGESTORE5).
func (s *Store) sumChange(at uint64, old, next []byte) uint32 {
	after := sectorBytes - at%sectorBytes - uint64(len(old))
	changed := s.staged[:uint64(len(old))+after%lineBytes]
	subtle.XORBytes(changed, old, next)
	clear(changed[len(old):])
	return carry(linearCRC(0, changed), after/lineBytes)
}

// linearCRC is integrity.Extend without the inversions before and after it.
func linearCRC(crc uint32, p []byte) uint32 { return ^integrity.Extend(^crc, p) }

// carry returns what a CRC contributes to the CRC once the given number of lines has been appended, whatever they contain.
func carry(crc uint32, lines uint64) uint32 {
	table := &carried[lines]
	return table[0][byte(crc)] ^ table[1][byte(crc>>8)] ^ table[2][byte(crc>>16)] ^ table[3][crc>>24]
}

// carried[lines][k][b] is the result of carry for a CRC whose only nonzero byte is b, at position k.
var carried = func() (tables [sectorBytes/lineBytes + 1][4][256]uint32) {
	for k := range 4 {
		for b := range 256 {
			crc := uint32(b) << (8 * k)
			for lines := range tables {
				tables[lines][k][b] = crc
				crc = linearCRC(crc, zeros[:lineBytes])
			}
		}
	}
	return tables
}()

// pageCRC derives the CRC of page i from the checksums of its sectors.
func (sums *pageSums) pageCRC(i uint64) (crc uint32) {
	for k, sum := range sums {
		sectorCRC := sectorSum(sum, i, uint64(k)*sectorBytes) // sectorSum is its own inverse
		crc = carry(crc, sectorBytes/lineBytes) ^ sectorCRC
	}
	return crc
}
