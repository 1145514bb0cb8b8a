package keytree

import (
	"encoding/binary"

	"dmalloc/block"
	"dmalloc/message"
)

// sizeBits is the width of a value's size in Entry.Packed. The deadline takes the other 43 bits.
const sizeBits = 21

// Entry describes the value of a key.
type Entry struct {
	At      message.Addr // 0 if the value is empty
	Packed  uint64       // the value's size and the key's deadline: see Pack
	Kind    uint64       // the value's type, as its client numbers types
	Version uint64
}

// Pack combines a value's size and its key's deadline.
func Pack(size, deadline uint64) uint64 { return size | deadline<<sizeBits }

// Size is the length of the value.
func (e Entry) Size() uint64 { return e.Packed & (1<<sizeBits - 1) }

// Deadline is when the key expires, in Unix milliseconds; 0 if it does not.
func (e Entry) Deadline() uint64 { return e.Packed >> sizeBits }

// Overdue reports whether the key has expired at now.
func (e Entry) Overdue(now uint64) bool { return e.Deadline() != 0 && e.Deadline() <= now }

// Extent is the space that the value takes.
func (e Entry) Extent() block.Extent {
	return block.Extent{Addr: e.At, Size: block.Footprint(e.Size())}
}

// Row describes the key for a listing, without its value. It shares the memory of key.
func (e Entry) Row(key []byte) message.Row {
	return message.Row{Key: key, Version: e.Version, Kind: e.Kind, Size: e.Size(), Deadline: e.Deadline()}
}

// AppendRow encodes a key and its entry as snapshots store them: the key's length, the key, and the entry's fields, as varints.
func AppendRow(b, key []byte, e Entry) []byte {
	b = binary.AppendUvarint(b, uint64(len(key)))
	b = append(b, key...)
	for _, v := range [...]uint64{uint64(e.At), e.Packed, e.Kind, e.Version} {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

// parseRow decodes the row at the start of b. The key shares the memory of b.
func parseRow(b []byte) (key []byte, e Entry, rest []byte, ok bool) {
	length, n := binary.Uvarint(b)
	if n <= 0 || length > message.MaxKey || length > uint64(len(b)-n) {
		return nil, e, nil, false
	}
	key = b[n:][:length:length]
	rest = b[n:][length:]

	for _, field := range [...]*uint64{(*uint64)(&e.At), &e.Packed, &e.Kind, &e.Version} {
		*field, n = binary.Uvarint(rest)
		if n <= 0 {
			return nil, e, nil, false
		}
		rest = rest[n:]
	}

	addressMatchesSize := (e.Size() > 0) == (e.At > 0) // only an empty value has no address
	return key, e, rest, e.Size() <= message.MaxData && addressMatchesSize
}
