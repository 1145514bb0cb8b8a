package disk

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
)

// A group consists of a header and its records. The header has these fields, with their sizes in bytes:
//
//	magic (4), header checksum (4), sequence number in the segment (8), length of the records (4), number of records (4),
//	checksum of the previous group (4), checksum of the records (4), serial number of the current manifest (8)
//
// The header checksum also covers the segment's random nonce and the group's offset. Neither a value that a user crafts nor a
// misdirected write can therefore pass for a group.
const (
	groupHeader = 40
	groupMagic  = "RGrp"
	maxBody     = maxGroupBytes + recordHeader + MaxValue
)

var (
	errNoGroup    = errors.New("no record group starts here")
	errGroupSum   = errors.New("record group checksum mismatch")
	errGroupShort = errors.New("the record group is truncated")
	errGroupBody  = errors.New("the group's records do not match its header")
)

// group is a decoded group header.
type group struct {
	seq      uint64 // position in its segment, from 1
	length   uint32 // of the records, in bytes; 0 in a mark
	count    uint32 // of the records; 0 in a mark
	prev     uint32 // checksum of the previous group; for the first group, of the segment header
	bodySum  uint32 // checksum of the records
	manifest uint64 // serial number of the manifest at the time of writing
	sum      uint32 // checksum of the header
}

func (g group) isMark() bool { return g.count == 0 && g.length == 0 }

// putHeader encodes the header into the start of b and sets g.sum.
func (g *group) putHeader(b []byte, nonce uint64, offset int64) {
	le := binary.LittleEndian
	copy(b, groupMagic)
	le.PutUint64(b[8:], g.seq)
	le.PutUint32(b[16:], g.length)
	le.PutUint32(b[20:], g.count)
	le.PutUint32(b[24:], g.prev)
	le.PutUint32(b[28:], g.bodySum)
	le.PutUint64(b[32:], g.manifest)

	g.sum = headerSum(b, nonce, offset)
	le.PutUint32(b[4:], g.sum)
}

// headerSum returns the checksum of the group header in b, which is stored at offset in the segment with the given nonce.
func headerSum(b []byte, nonce uint64, offset int64) uint32 {
	var place [16]byte
	binary.LittleEndian.PutUint64(place[:], nonce)
	binary.LittleEndian.PutUint64(place[8:], uint64(offset))

	sum := crc32.Checksum(b[8:groupHeader], castagnoli)
	return crc32.Update(sum, castagnoli, place[:])
}

// parseGroup decodes the group header at the start of b, which was read at offset from the segment with the given nonce.
func parseGroup(b []byte, nonce uint64, offset int64) (group, error) {
	if len(b) < groupHeader || string(b[:4]) != groupMagic {
		return group{}, errNoGroup
	}

	le := binary.LittleEndian
	g := group{
		seq:      le.Uint64(b[8:]),
		length:   le.Uint32(b[16:]),
		count:    le.Uint32(b[20:]),
		prev:     le.Uint32(b[24:]),
		bodySum:  le.Uint32(b[28:]),
		manifest: le.Uint64(b[32:]),
		sum:      le.Uint32(b[4:]),
	}
	if headerSum(b, nonce, offset) != g.sum {
		return group{}, errGroupSum
	}
	return g, nil
}

// records calls each for the group's records in order, with their offsets in body.
func (g group) records(body []byte, each func(r record, at int)) error {
	count := uint32(0)
	for at := 0; at < len(body); {
		r, err := parseRecord(body[at:])
		if err != nil {
			return err
		}
		each(r, at)
		at += recordHeader + len(r.value)
		count++
	}
	if count != g.count {
		return errGroupBody
	}
	return nil
}
