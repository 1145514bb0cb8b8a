package message

import "encoding/binary"

// AnyOther is a version that no key has: REFRESH tells of such a key whatever it is.
const AnyOther = 1<<64 - 1

// RefreshRow is a key that is not as the one who asked had it, as REFRESH tells it.
type RefreshRow struct {
	Item    uint64 // which one of the request: they count from 0
	Version uint64 // that the key has now; 0: it is not there
	Alone   bool   // ask for it with GET: a transaction is about to change it
	Value   []byte // nil if only versions were asked for
}

// AppendRefreshRow encodes a row: item and version as varints, then 0 if it has to be asked for alone, and otherwise the length of the
// value, and one more, with the value behind it.
func AppendRefreshRow(b []byte, r *RefreshRow) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(b, r.Item), r.Version)
	if r.Alone {
		return append(b, 0)
	}
	return append(binary.AppendUvarint(b, uint64(len(r.Value))+1), r.Value...)
}

// ParseRefreshRows reads the rows of an answer to REFRESH, which has looked at so many items. Their bytes are those of b.
func ParseRefreshRows(b []byte, items uint64) (all []RefreshRow, err error) {
	for next := uint64(0); len(b) > 0; {
		var r RefreshRow
		var size uint64
		for _, v := range [...]*uint64{&r.Item, &r.Version, &size} {
			n := 0
			if *v, n = binary.Uvarint(b); n <= 0 {
				return nil, Errorf(Internal, "the list of values is truncated")
			}
			b = b[n:]
		}
		if r.Alone = size == 0; !r.Alone {
			size--
		}
		if size > uint64(len(b)) || r.Item < next || r.Item >= items {
			return nil, Errorf(Internal, "the list of values is truncated or out of order")
		}
		next = r.Item + 1
		r.Value, b = b[:size:size], b[size:]
		all = append(all, r)
	}
	return all, nil
}
