package documents

import (
	"crypto/sha256"
	"encoding/binary"
	"math/rand/v2"

	"dmalloc/internal/client/kv"
	"dmalloc/internal/core/documents/document"
)

// encodeID encodes the low 60 bits of n as 12 base-32 digits.
func encodeID(n uint64) string {
	const letters = "abcdefghijklmnopqrstuvwxyz234567"
	var b [12]byte
	for i := range b {
		b[i] = letters[n&31]
		n >>= 5
	}
	return string(b[:])
}

// derivedIDs returns a generator of ids that depend only on the seed, so that a repeated request gets the same ones. It calls seed
// when the first id is needed.
func derivedIDs(seed func() []byte) func() string {
	var state []byte
	return func() string {
		if state == nil {
			state = seed()
		}
		sum := sha256.Sum256(state)
		state = sum[:]
		return encodeID(binary.LittleEndian.Uint64(state))
	}
}

// idsForEdit generates the ids and sigs that an edit lacks. An edit that is repeated after the document has forgotten it then
// finds its entries there, and does not insert them again.
func idsForEdit(e *document.Edit) func() string {
	return derivedIDs(func() []byte { return document.AppendEdit(nil, e) })
}

// idsForKeyedRequest generates the ids for the next change of a keyed request. They differ from those of its other changes, and a
// repetition of the same calls gets the same ones.
func idsForKeyedRequest(st *kv.Store) func() string {
	seed := st.UniqueSeed()
	return derivedIDs(func() []byte { return seed })
}

// NewDocumentID returns 60 random bits as text. It serves as the ID of a document, an entry or an edit, and as an entry's sig. It
// is not suitable as a secret.
func NewDocumentID() string { return encodeID(rand.Uint64()) }
