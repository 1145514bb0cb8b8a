package tanlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
)

const (
	blockSize  = 32 << 10
	headerSize = 7  // checksum 4, length 2, type 1
	slackSize  = 10 // so many zeros at the end of a block or file hold no chunk for tan's reader

	maxRecordSize = 256 << 20 // bytes of one record that is held in memory; tan's index of a full log is below 50 MiB
)

// Types of a chunk.
const (
	fullChunk   = 1 // a record in one chunk
	firstChunk  = 2
	middleChunk = 3
	lastChunk   = 4
)

var zeros [blockSize]byte

// tail is how a file of records ends.
type tail struct {
	torn         bool
	end          int64  // where the last whole record ends
	preallocated bool   // behind which the file has room, and no record, whole or not, that counts
	why          string // what a torn end looks like
}

// scanner reads a file of records and tells where each begins and ends.
type scanner struct {
	r        io.Reader
	keepData bool // whether each gets the record's bytes
	// each is called once a record, with the end of the record before it (which is how tan's index
	// names a record, whether padding follows or not) and its own end. The bytes are the scanner's.
	each func(begin, end int64, data []byte) error
	// file is the file again, if it may have room behind its records, and size its size.
	file io.ReaderAt
	size int64

	eachFailed bool // by each
	block      [blockSize]byte
	base       int64 // offset of the block in the file
	end        int64 // of the last whole record
	inRecord   bool  // between a record's first chunk and its last
	data       []byte
}

// scan reads to the end. A *flaw means damage; other errors come from the file or from each.
func (s *scanner) scan() (tail, error) {
	for {
		n, err := io.ReadFull(s.r, s.block[:])
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return tail{}, err
		}
		torn, err := s.scanBlock(n)
		var bad *corruption
		if s.file != nil && (torn != "" || errors.As(err, &bad) && !s.eachFailed) {
			if t, ok, err := checkPreallocatedTail(s.file, s.size, s.end); ok || err != nil {
				return t, err
			}
		}
		if err != nil {
			return tail{}, err
		}
		if torn != "" {
			return tail{torn: true, end: s.end, why: torn}, nil
		}
		s.base += int64(n)
		if n < blockSize {
			break
		}
	}
	if s.inRecord {
		return tail{torn: true, end: s.end, why: "the last record is incomplete"}, nil
	}
	return tail{end: s.end}, nil
}

// scanBlock reads the chunks of a block of which n bytes are there. It returns how the file is torn, if it is.
func (s *scanner) scanBlock(n int) (torn string, err error) {
	for p := 0; p < n; {
		rest := s.block[p:n]
		at := s.base + int64(p)
		if len(rest) <= slackSize && allZero(rest) {
			return "", nil
		}
		if len(rest) < headerSize {
			if n == blockSize {
				return "", corruptionf(at, "the padding at the end of the block is not zero")
			}
			return "the file ends in the middle of a record header", nil
		}
		if allZero(rest[:headerSize]) {
			return s.checkZeroTail(rest, at)
		}
		size := headerSize + int(binary.LittleEndian.Uint16(rest[4:6]))
		if size > len(rest) {
			return s.checkTruncatedChunk(rest, at, p+size)
		}
		if err := s.scanChunk(rest[:size], at, p+size == blockSize); err != nil {
			return "", err
		}
		p += size
	}
	return "", nil
}

// scanChunk takes a chunk of which every byte is there.
func (s *scanner) scanChunk(c []byte, at int64, atBlockEnd bool) error {
	kind := c[6]
	switch {
	case kind < fullChunk || kind > lastChunk:
		return corruptionf(at, "invalid record fragment type %d", kind)
	case checksum(c[6:]) != binary.LittleEndian.Uint32(c):
		return corruptionf(at, "record checksum mismatch")
	case !s.inRecord && kind != fullChunk && kind != firstChunk:
		return corruptionf(at, "the first fragment of a record is missing")
	case s.inRecord && kind != middleChunk && kind != lastChunk:
		return corruptionf(at, "the last fragment of the previous record is missing")
	case (kind == firstChunk || kind == middleChunk) && !atBlockEnd:
		return corruptionf(at, "a record fragment ends before the end of its block")
	}
	if s.keepData {
		if len(s.data)+len(c) > maxRecordSize {
			return corruptionf(at, "the record exceeds the maximum length")
		}
		s.data = append(s.data, c[headerSize:]...)
	}
	s.inRecord = kind == firstChunk || kind == middleChunk
	if s.inRecord {
		return nil
	}
	begin := s.end
	s.end = at + int64(len(c))
	if s.each == nil {
		return nil
	}
	err := s.each(begin, s.end, s.data)
	s.eachFailed = err != nil
	s.data = s.data[:0]
	return err
}

// checkZeroTail judges a block that goes on with a header of zeros: torn if nothing else follows in the file.
func (s *scanner) checkZeroTail(rest []byte, at int64) (string, error) {
	if !allZero(rest) {
		return "", corruptionf(at, "found zeros instead of a record, followed by more data")
	}
	for {
		n, err := io.ReadFull(s.r, s.block[:])
		if !allZero(s.block[:n]) {
			return "", corruptionf(at, "found zeros instead of a record, followed by more data")
		}
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return "the file ends in zeros", nil
		}
		if err != nil {
			return "", err
		}
	}
}

// checkTruncatedChunk judges a chunk that would end, at end of its block, beyond the bytes that are there: torn, unless
// its length is what was altered (TANLOG3).
func (s *scanner) checkTruncatedChunk(rest []byte, at int64, end int) (string, error) {
	if end > blockSize {
		return "", corruptionf(at, "a record fragment is longer than its block")
	}
	if kind := rest[6]; kind < fullChunk || kind > lastChunk {
		return "", corruptionf(at, "invalid record fragment type %d", kind)
	}
	if lengthAltered(rest) {
		return "", corruptionf(at, "the record length does not match its contents")
	}
	if offset, ok := findChunk(rest[1:]); ok {
		return "", corruptionf(at, "a record extends past the end of the file, but a complete record starts at offset %d",
			at+1+int64(offset))
	}
	return "the file ends in the middle of a record", nil
}

// lengthAltered says whether a chunk's checksum is right for another length than it has: for all that is
// there, or one that differs in a byte. More are not tried, for each is a chance to be right by accident.
func lengthAltered(c []byte) bool {
	want, has := binary.LittleEndian.Uint32(c), int(binary.LittleEndian.Uint16(c[4:6]))
	for n := range len(c) - headerSize + 1 {
		near := n>>8 == has>>8 || n&0xff == has&0xff || headerSize+n == len(c)
		if near && checksum(c[6:headerSize+n]) == want {
			return true
		}
	}
	return false
}

// findChunk looks for a chunk with a right checksum, beginning anywhere.
func findChunk(b []byte) (int, bool) {
	for p := 0; p+headerSize <= len(b); p++ {
		kind := b[p+6]
		end := p + headerSize + int(binary.LittleEndian.Uint16(b[p+4:p+6]))
		if kind >= fullChunk && kind <= lastChunk && end <= len(b) &&
			checksum(b[p+6:end]) == binary.LittleEndian.Uint32(b[p:]) {
			return p, true
		}
	}
	return 0, false
}

// allZero says whether all of b, at most a block, is zero.
func allZero(b []byte) bool { return bytes.Equal(b, zeros[:len(b)]) }
