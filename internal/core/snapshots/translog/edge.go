package translog

import (
	"encoding/binary"
	"math/bits"

	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/message"
)

// maxHeight bounds the perfect subtrees of an edge, so a tree has fewer than 2^62 leaves.
const maxHeight = 62

// MaxEdge is the maximum size of an encoded edge.
const MaxEdge = 8 + maxHeight*tlog.HashSize

// A Merkle tree with n leaves consists of one perfect subtree for each bit that is set in n, the largest on the left. For
// example, a tree of 6 leaves has subtrees of 4 and of 2. The roots of these subtrees are the tree's edge.

// Edge is the right edge (frontier) of a Merkle tree, which suffices to append leaves and compute the root. The zero value is the
// empty tree. An Edge can be copied, and the edges of equal trees are ==.
type Edge struct {
	size int64
	full [maxHeight]Hash // the root of the perfect subtree with 1<<i leaves, if size has bit i set
}

// Size returns the number of leaves.
func (e *Edge) Size() int64 { return e.size }

// Append adds a leaf. Proofs need the returned hashes, which the caller must store from index First(n), where n is the leaf's
// index.
func (e *Edge) Append(leaf Hash) []Hash {
	// tlog returns the hash of the leaf, followed by the root of each subtree that the leaf completes.
	stored, err := tlog.StoredHashesForRecordHash(e.size, leaf, reader{e})
	if err != nil {
		panic("translog.Edge.Append: " + err.Error()) // the reader has no errors
	}
	// As in a binary increment, the leaf merges with the smallest subtrees into one larger subtree, whose root is the last hash.
	last := len(stored) - 1 // the number of subtrees merged with the leaf
	clear(e.full[:last])
	e.full[last] = stored[last]
	e.size++
	return stored
}

// First returns the storage index of the first hash of leaf n.
func First(n int64) int64 { return tlog.StoredHashIndex(0, n) }

// Checkpoint returns the checkpoint of the current tree.
func (e *Edge) Checkpoint(of Origin) Checkpoint {
	root, err := tlog.TreeHash(e.size, reader{e})
	if err != nil {
		panic("translog.Edge.Checkpoint: " + err.Error())
	}
	return Checkpoint{of, e.size, root}
}

// reader returns the roots of the perfect subtrees, which are all that tlog requests from an edge.
type reader struct{ *Edge }

// ReadHashes implements tlog.HashReader. The edge has at most one subtree of each level, so the level identifies the hash.
func (r reader) ReadHashes(indexes []int64) ([]Hash, error) {
	hashes := make([]Hash, len(indexes))
	for i, index := range indexes {
		level, _ := tlog.SplitStoredHashIndex(index)
		hashes[i] = r.full[level]
	}
	return hashes, nil
}

// AppendBinary encodes the edge as an 8-byte size and the roots of the perfect subtrees, largest first.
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
			copied := copy(e.full[i][:], b)
			b = b[copied:]
		}
	}
	if plantedEdge { // a deliberate bug for tests; see plant.go
		e.full[bits.TrailingZeros64(size|1<<(maxHeight-1))] = Hash{}
	}
	return e, nil
}
