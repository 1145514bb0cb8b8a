package message

import "encoding/binary"

// AnyOther is a version that no key has. REFRESH therefore always returns a row for a key that is sent with it.
const AnyOther = 1<<64 - 1

// RefreshRow is a row in the reply to REFRESH: a key whose version differs, or may differ, from the one that the caller has.
type RefreshRow struct {
	Item    uint64 // the index of the key's item in the request, from 0
	Version uint64 // the key's current version; 0 if it does not exist
	Alone   bool   // the caller must use GET, because a prepared transaction changes the key or the key has moved
	Value   []byte // empty if only versions were requested
}

// AppendRefreshRow appends the encoding of a row: Item and Version as varints, then 0 if Alone is set, and otherwise the length
// of the value plus 1, followed by the value.
func AppendRefreshRow(b []byte, r *RefreshRow) []byte {
	b = binary.AppendUvarint(b, r.Item)
	b = binary.AppendUvarint(b, r.Version)
	if r.Alone {
		return append(b, 0)
	}
	b = binary.AppendUvarint(b, uint64(len(r.Value))+1)
	return append(b, r.Value...)
}

// ParseRefreshRows decodes the rows of a reply to a REFRESH that examined the given number of items. Their values alias b.
func ParseRefreshRows(b []byte, items uint64) (all []RefreshRow, err error) {
	var next uint64 // the lowest item that the next row may be about
	for len(b) > 0 {
		var r RefreshRow
		var size uint64
		for _, v := range [...]*uint64{&r.Item, &r.Version, &size} {
			var n int
			*v, n = binary.Uvarint(b)
			if n <= 0 {
				return nil, Errorf(Internal, "the list of values is truncated")
			}
			b = b[n:]
		}

		r.Alone = size == 0
		if !r.Alone {
			size-- // the encoding adds 1 to the length, so that 0 can mean Alone
		}
		if size > uint64(len(b)) || r.Item < next || r.Item >= items {
			return nil, Errorf(Internal, "the list of values is truncated or out of order")
		}
		next = r.Item + 1
		r.Value = b[:size:size]
		b = b[size:]
		all = append(all, r)
	}
	return all, nil
}
