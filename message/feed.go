package message

import (
	"encoding/binary"
	"math"
)

// FeedRow is one change to a key in a change feed (FEED).
type FeedRow struct {
	Key     []byte
	Index   uint64 // the log entry that made the change
	Version uint64 // the key's new version; 0 if it was deleted
	Before  uint64 // its previous version; 0 if it did not exist
	Edit    []byte // the edit from Before to Version; nil if the value was replaced, or the edit is too long to send
	Cause   Cause  // a row with an Edit always has CauseRequest
}

// AppendFeedRow appends the encoding of a row: the length-prefixed key; Index, Version and Before as varints; and the
// length-prefixed edit.
//
// Cause has no field of its own. A row without an edit encodes it in the size of the edit's length: that varint is 0, padded with
// Cause extra bytes.
func AppendFeedRow(b []byte, r *FeedRow) []byte {
	b = binary.AppendUvarint(b, uint64(len(r.Key)))
	b = append(b, r.Key...)
	for _, v := range [...]uint64{r.Index, r.Version, r.Before, uint64(len(r.Edit))} {
		b = binary.AppendUvarint(b, v)
	}
	if len(r.Edit) == 0 {
		for range r.Cause {
			b = append(b[:len(b)-1], 0x80, 0) // still the varint 0, but one byte longer
		}
	}
	return append(b, r.Edit...)
}

// ParseFeedRows decodes the rows of a reply to FEED. Their slices alias b.
func ParseFeedRows(b []byte) (all []FeedRow, err error) {
	truncated := func() ([]FeedRow, error) {
		return nil, Errorf(Internal, "the list of changes is truncated")
	}
	// readBytes consumes a length-prefixed byte string from b.
	readBytes := func(limit uint64) ([]byte, bool) {
		size, n := binary.Uvarint(b)
		if n <= 0 || size > min(limit, uint64(len(b)-n)) {
			return nil, false
		}
		end := n + int(size)
		p := b[n:end:end]
		b = b[end:]
		return p, true
	}

	for len(b) > 0 {
		var (
			r  FeedRow
			ok bool
		)
		r.Key, ok = readBytes(MaxKey)
		if !ok {
			return truncated()
		}
		for _, v := range [...]*uint64{&r.Index, &r.Version, &r.Before} {
			var n int
			*v, n = binary.Uvarint(b)
			if n <= 0 {
				return truncated()
			}
			b = b[n:]
		}

		// The edit. If there is none, the number of bytes that its length takes encodes the Cause.
		before := len(b)
		r.Edit, ok = readBytes(math.MaxInt32)
		if !ok {
			return truncated()
		}
		if len(r.Edit) == 0 {
			r.Edit = nil
			r.Cause = Cause(before - len(b) - 1) // the number of bytes with which AppendFeedRow has padded the length
		}
		all = append(all, r)
	}
	return all, nil
}
