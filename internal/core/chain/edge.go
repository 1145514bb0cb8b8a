package chain

import (
	"encoding/binary"
	"math/bits"

	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/message"
)

// maxHeight is how many full trees stand beside each other at most: a tree has fewer than 2^62 leaves.
const maxHeight = 62

// MaxEdge is how many bytes an edge has at most.
const MaxEdge = 8 + maxHeight*tlog.HashSize

// Edge is the right edge of a tree: all that is needed to add leaves and to know the root. Its zero is the edge of the empty tree, a
// copy is independent, and edges of equal trees are ==.
type Edge struct {
	size int64
	full [maxHeight]Hash // of the full tree with 1<<i leaves, if size has that bit
}

// Size is how many leaves the tree has.
func (e *Edge) Size() int64 { return e.size }

// Append adds a leaf. The hashes that it returns are to be kept from First(n) on, where n is the leaf's place in the tree: proofs need them.
func (e *Edge) Append(leaf Hash) []Hash {
	stored, err := tlog.StoredHashesForRecordHash(e.size, leaf, reader{e})
	if err != nil {
		panic("chain.Edge.Append: " + err.Error()) // the reader has no errors
	}
	last := len(stored) - 1 // so many trees became one with the leaf
	clear(e.full[:last])
	e.full[last] = stored[last]
	e.size++
	return stored
}

// First is under which number the first hash of a tree's leaf n is kept.
func First(n int64) int64 { return tlog.StoredHashIndex(0, n) }

// Checkpoint is the tree as it is now.
func (e *Edge) Checkpoint(of Origin) Checkpoint {
	root, err := tlog.TreeHash(e.size, reader{e})
	if err != nil {
		panic("chain.Edge.Checkpoint: " + err.Error())
	}
	return Checkpoint{of, e.size, root}
}

// reader gives the roots of full trees: tlog asks an edge for nothing else.
type reader struct{ *Edge }

func (r reader) ReadHashes(indexes []int64) ([]Hash, error) {
	hashes := make([]Hash, len(indexes))
	for i, index := range indexes {
		level, _ := tlog.SplitStoredHashIndex(index)
		hashes[i] = r.full[level]
	}
	return hashes, nil
}

// AppendBinary encodes the edge: 8 bytes with the size, and the hashes of the full trees, the largest first.
func (e *Edge) AppendBinary(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(e.size))
	for i := maxHeight - 1; i >= 0; i-- {
		if e.size&(1<<i) != 0 {
			b = append(b, e.full[i][:]...)
		}
	}
	return b
}

// ParseEdge decodes all of b.
func ParseEdge(b []byte) (Edge, error) {
	var e Edge
	if len(b) < 8 {
		return e, message.Errorf(message.Corrupt, "the Merkle tree edge is %d bytes long, but its size field alone needs 8", len(b))
	}
	size := binary.BigEndian.Uint64(b)
	b = b[8:]
	if size >= 1<<maxHeight || len(b) != bits.OnesCount64(size)*tlog.HashSize {
		return e, message.Errorf(message.Corrupt, "the edge of a Merkle tree with %d leaves cannot have %d bytes of hashes", size, len(b))
	}
	e.size = int64(size)
	for i := maxHeight - 1; i >= 0; i-- {
		if size&(1<<i) != 0 {
			b = b[copy(e.full[i][:], b):]
		}
	}
	if plantedEdge {
		e.full[bits.TrailingZeros64(size|1<<(maxHeight-1))] = Hash{}
	}
	return e, nil
}
