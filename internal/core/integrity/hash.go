package integrity

import (
	"encoding/binary"
	"math/bits"
	"unsafe"
)

// Hash computes the checksum of a value from its fields. It starts at zero, and each method adds to it:
//
//	integrity.Hash(0).Words(x.ID, x.Size).Text(x.Name).Sum()
//
// A word costs three instructions, where encoding the fields for a CRC would cost an allocation. Damage goes unnoticed with a
// probability of about 2^-32.
type Hash uint64

// spread is odd, so that two different words have different products.
const spread = 0x9e3779b97f4a7c15

// Word adds a number.
func (h Hash) Word(w uint64) Hash { return Hash(bits.RotateLeft64(uint64(h), 23) + w*spread) }

// Words adds several numbers.
func (h Hash) Words(words ...uint64) Hash {
	for _, w := range words {
		h = h.Word(w)
	}
	return h
}

// Flag adds a bool. It reads the whole byte, because compiled code may take a damaged false for true in one place, and for false
// in another.
func (h Hash) Flag(b *bool) Hash { return h.Word(uint64(*(*byte)(unsafe.Pointer(b)))) }

// Bytes adds the length and the contents of p.
func (h Hash) Bytes(p []byte) Hash { return h.Word(uint64(len(p))).Word(uint64(Sum(p))) }

// Text adds the length and the contents of s.
func (h Hash) Text(s string) Hash { return h.Bytes(unsafe.Slice(unsafe.StringData(s), len(s))) }

// ID adds an array of 16 bytes, such as a client's ID.
func (h Hash) ID(id [16]byte) Hash {
	return h.Word(binary.LittleEndian.Uint64(id[:8])).Word(binary.LittleEndian.Uint64(id[8:]))
}

// Sum returns the checksum of all that was added.
func (h Hash) Sum() uint32 { return uint32(h ^ h>>32) }
