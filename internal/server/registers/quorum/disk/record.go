package disk

import (
	"encoding/binary"
	"errors"
	"hash/crc32"

	"dmalloc/message"
)

// A record consists of a header and the value. Numbers are little-endian. The header has these fields, with their sizes in bytes:
//
//	checksum of the rest of the record (4), kind (1), space (1), zero (2), size of the value (4), address (8),
//	and the tag: timestamp (8), writer (16), op (8)
const (
	recordHeader = 52
	valueRecord  = 1 // the only kind of record
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Errors of parseRecord.
var (
	errShort    = errors.New("the record is truncated")
	errLarge    = errors.New("the record exceeds the maximum size")
	errChecksum = errors.New("record checksum mismatch")
	errKind     = errors.New("unknown record kind")
)

// record is a decoded record.
type record struct {
	id    message.RegisterID
	tag   message.Tag
	value []byte // aliases the parsed buffer
}

// recordSize returns the size of the record for a value of the given size.
func recordSize(value int) int64 { return recordHeader + int64(value) }

// appendRecord appends an encoded record to b.
func appendRecord(b []byte, id message.RegisterID, t message.Tag, value []byte) []byte {
	le := binary.LittleEndian
	start := len(b)
	b = append(b, 0, 0, 0, 0) // the checksum, which is set below
	b = append(b, valueRecord, byte(id.Space), 0, 0)
	b = le.AppendUint32(b, uint32(len(value)))
	b = le.AppendUint64(b, id.Address)
	b = le.AppendUint64(b, t.TS)
	b = append(b, t.Writer[:]...)
	b = le.AppendUint64(b, t.Op)
	b = append(b, value...)

	le.PutUint32(b[start:], crc32.Checksum(b[start+4:], castagnoli))
	return b
}

// parseRecord decodes the record at the start of b. The record occupies recordHeader bytes plus the length of its value.
func parseRecord(b []byte) (record, error) {
	if len(b) < recordHeader {
		return record{}, errShort
	}

	le := binary.LittleEndian
	size := le.Uint32(b[8:])
	switch {
	case size > MaxValue:
		return record{}, errLarge
	case recordSize(int(size)) > int64(len(b)):
		return record{}, errShort
	}

	b = b[:recordHeader+size]
	if crc32.Checksum(b[4:], castagnoli) != le.Uint32(b) {
		return record{}, errChecksum
	}
	if b[4] != valueRecord || b[6] != 0 || b[7] != 0 {
		return record{}, errKind
	}

	r := record{
		id:    message.RegisterID{Space: message.Space(b[5]), Address: le.Uint64(b[12:])},
		tag:   message.Tag{TS: le.Uint64(b[20:]), Op: le.Uint64(b[44:])},
		value: b[recordHeader:],
	}
	copy(r.tag.Writer[:], b[28:])
	return r, nil
}
