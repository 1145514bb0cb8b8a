package disk

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"

	"dmalloc/message"
)

// A segment starts with a header that has these fields. Integers are little endian.
//
//	offset  size  field
//	0       8     segmentMagic
//	8       4     checksum of the header from offset 12 on
//	12      2     size of the header
//	14      2     segmentFormat
//	16      4     segment number
//	20      4     checksum of the previous segment's last group
//	24      4     node
//	28      8     incarnation
//	36      8     random nonce
//	44      rest  cluster name
const (
	segmentMagic  = "dmallocR"
	segmentFormat = 1
	segmentFixed  = 44 // the size of the header without the cluster name
)

// segment is one file of the log. Only the writer appends to it. The writer changes seal under the index's lock, because Stats
// reads it.
type segment struct {
	number uint32
	file   file
	path   string
	nonce  uint64 // a random number that is part of each group's checksum, so that no value can pass for a group header
	prev   uint32 // the last checksum of the previous segment
	start  int64  // offset of the first group

	seal            // the extent of the synced groups
	marked   bool   // a mark follows the last group
	manifest uint64 // the highest manifest serial number found by Open's scan or written in a mark
	damaged  bool   // the compactor found an unreadable record

	live int64 // bytes of live records; guarded by the index's lock
}

// seal identifies the end of a segment by its offset, number of groups and last checksum. In the manifest, it is exact for a
// sealed segment and a lower bound for the newest one.
type seal struct {
	End int64  `json:"end"`
	Seq uint64 `json:"groups"`
	Sum uint32 `json:"sum"` // of the last group, or of the header
}

func segmentName(number uint32) string { return fmt.Sprintf("%08d.reg", number) }

// parseSegmentName is the inverse of segmentName.
func parseSegmentName(name string) (uint32, bool) {
	digits, ok := strings.CutSuffix(name, ".reg")
	if !ok {
		return 0, false
	}
	n, err := strconv.ParseUint(digits, 10, 32)
	return uint32(n), err == nil && segmentName(uint32(n)) == name
}

// header encodes the segment's header. It also sets s.start, and sets s.seal to that of an empty segment.
func (s *segment) header(id Identity) []byte {
	le := binary.LittleEndian
	b := append([]byte(segmentMagic), 0, 0, 0, 0) // the checksum is set below
	b = le.AppendUint16(b, uint16(segmentFixed+len(id.Cluster)))
	b = le.AppendUint16(b, segmentFormat)
	b = le.AppendUint32(b, s.number)
	b = le.AppendUint32(b, s.prev)
	b = le.AppendUint32(b, uint32(id.Node))
	b = le.AppendUint64(b, id.Incarnation)
	b = le.AppendUint64(b, s.nonce)
	b = append(b, id.Cluster...)

	sum := crc32.Checksum(b[12:], castagnoli)
	le.PutUint32(b[8:], sum)

	s.start = int64(len(b))
	s.seal = seal{End: s.start, Sum: sum}
	return b
}

// parseHeader decodes the header at the start of b, and checks it against s.number and id. It sets s.nonce, s.prev, s.start and
// s.seal. It returns what is wrong with the header, or "" on success.
func (s *segment) parseHeader(b []byte, id Identity) string {
	le := binary.LittleEndian
	if len(b) < segmentFixed || string(b[:8]) != segmentMagic {
		return "the segment header is missing"
	}

	size := int(le.Uint16(b[12:]))
	validSize := size >= segmentFixed && size <= len(b)
	if !validSize || crc32.Checksum(b[12:size], castagnoli) != le.Uint32(b[8:]) {
		return "segment header checksum mismatch"
	}
	if v := le.Uint16(b[14:]); v != segmentFormat {
		return fmt.Sprintf("the segment has format %d, but this dmalloc reads format %d", v, segmentFormat)
	}
	if n := le.Uint32(b[16:]); n != s.number {
		return fmt.Sprintf("the file contains segment %d, but is named as segment %d", n, s.number)
	}

	// Encode the header that this store would have written. If it differs, the identity is the only possible cause.
	s.nonce = le.Uint64(b[36:])
	s.prev = le.Uint32(b[20:])
	want := s.header(id)
	if !bytes.Equal(want, b[:size]) {
		owner := Identity{
			Cluster:     string(b[segmentFixed:size]),
			Node:        message.NodeID(le.Uint32(b[24:])),
			Incarnation: le.Uint64(b[28:]),
		}
		return fmt.Sprintf("the segment belongs to %s, not to %s", owner, id)
	}
	return ""
}

func (i Identity) String() string {
	return fmt.Sprintf("cluster %s node %s incarnation %d", message.Quote(i.Cluster), i.Node, i.Incarnation)
}

// read reads an entry's value from the file, and verifies the record's checksum, register, tag and size (DISK2).
func (s *segment) read(e entry) ([]byte, error) {
	b := make([]byte, recordSize(int(e.size)))
	if _, err := s.file.ReadAt(b, int64(e.offset)); err != nil {
		return nil, err
	}

	r, err := parseRecord(b)
	if err != nil {
		return nil, damagef(s.path, int64(e.offset), "%v", err)
	}
	if r.id != e.id || r.tag != e.tag || len(r.value) != int(e.size) {
		return nil, damagef(s.path, int64(e.offset),
			"found the wrong record (%s, tag %s), expected (%s, tag %s)", r.id, r.tag, e.id, e.tag)
	}
	return r.value, nil
}
