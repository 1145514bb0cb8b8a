package message

import (
	"encoding/binary"
	"math"
)

// FeedRow is a change of a key, as FEED tells it.
type FeedRow struct {
	Key     []byte
	Index   uint64 // of the entry that made the change
	Version uint64 // that the key has now; 0: it is gone
	Before  uint64 // that it had; 0: it was not there
	Edit    []byte // what has made one version of the other; nil: the value was set, or the edit is too long to be told
	Cause   Cause  // a row with an Edit always has CauseRequest
}

// AppendFeedRow encodes a row: its key behind the key's length; index, version and version before as varints; and the edit behind
// its length. A cause is encoded as that many padding bytes in the length 0, which clients that predate causes skip.
func AppendFeedRow(b []byte, r *FeedRow) []byte {
	b = binary.AppendUvarint(b, uint64(len(r.Key)))
	b = append(b, r.Key...)
	for _, v := range [...]uint64{r.Index, r.Version, r.Before, uint64(len(r.Edit))} {
		b = binary.AppendUvarint(b, v)
	}
	if len(r.Edit) == 0 {
		for range r.Cause {
			b = append(b[:len(b)-1], 0x80, 0)
		}
	}
	return append(b, r.Edit...)
}

// ParseFeedRows reads the rows of an answer to FEED. Their bytes are those of b.
func ParseFeedRows(b []byte) (all []FeedRow, err error) {
	truncated := func() ([]FeedRow, error) { return nil, Errorf(Internal, "the list of changes is truncated") }
	readBytes := func(limit uint64) ([]byte, bool) {
		size, n := binary.Uvarint(b)
		if n <= 0 || size > min(limit, uint64(len(b)-n)) {
			return nil, false
		}
		p := b[n : n+int(size) : n+int(size)]
		b = b[n+int(size):]
		return p, true
	}
	for len(b) > 0 {
		var (
			r  FeedRow
			ok bool
		)
		if r.Key, ok = readBytes(MaxKey); !ok {
			return truncated()
		}
		for _, v := range [...]*uint64{&r.Index, &r.Version, &r.Before} {
			n := 0
			if *v, n = binary.Uvarint(b); n <= 0 {
				return truncated()
			}
			b = b[n:]
		}
		before := len(b)
		if r.Edit, ok = readBytes(math.MaxInt32); !ok {
			return truncated()
		}
		if len(r.Edit) == 0 {
			r.Edit, r.Cause = nil, Cause(before-len(b)-1)
		}
		all = append(all, r)
	}
	return all, nil
}
