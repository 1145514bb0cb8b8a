package tanlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"github.com/cespare/xxhash/v2"
)

// This file parses tan's record format. A file is a sequence of 32 KiB blocks. A record is stored as one chunk or, if it does
// not fit in the rest of its block, as several. Each chunk has a header with a checksum. If no header fits at the end of a
// block, the block is padded with zeros.
//
// scanner.scan reads the file block by block. Where the valid chunks stop, it must tell a torn tail, which is harmless, from
// damage (TANLOG3). The functions below it return a torn tail as a description (a string that is not empty), and damage as a
// *corruption error:
//
//	a complete chunk that is invalid               damage (scanChunk)
//	a header of zeros                              torn if only zeros follow (checkZeroTail)
//	a chunk that extends past the end of the file  torn, unless its header seems to be damaged (checkTruncatedChunk)
//
// In a file with preallocated space, scan lets checkPreallocatedTail overrule either verdict. Error messages call a chunk a
// "record fragment".

const (
	blockSize  = 32 << 10
	headerSize = 7  // of a chunk: checksum 4, length 2, type 1
	typeOffset = 6  // in a chunk; the checksum covers the bytes from here on
	slackSize  = 10 // tan's reader treats up to this many zeros at the end of a block or file as padding

	maxRecordSize = 256 << 20 // limit for a record that is held in memory; tan's index of a full log is below 50 MiB
)

// Chunk types.
const (
	fullChunk   = 1 // a record in one chunk
	firstChunk  = 2
	middleChunk = 3
	lastChunk   = 4
)

// chunkLength returns the length of a chunk's data, according to its header.
func chunkLength(chunk []byte) int { return int(binary.LittleEndian.Uint16(chunk[4:typeOffset])) }

// validChunkType reports whether kind is one of the four chunk types.
func validChunkType(kind byte) bool { return fullChunk <= kind && kind <= lastChunk }

// beginsRecord and endsRecord report whether a chunk of that type is the first or the last of its record.
func beginsRecord(kind byte) bool { return kind == fullChunk || kind == firstChunk }
func endsRecord(kind byte) bool   { return kind == fullChunk || kind == lastChunk }

// checksumMatches reports whether a chunk, which must fill the slice, has the checksum that its header states.
func checksumMatches(chunk []byte) bool {
	return checksum(chunk[typeOffset:]) == binary.LittleEndian.Uint32(chunk)
}

var zeros [blockSize]byte

// checksum returns the low 32 bits of XXH64 with seed 0. A chunk's checksum covers its type and data.
func checksum(b []byte) uint32 { return uint32(xxhash.Sum64(b)) }

// tail describes how a file of records ends.
type tail struct {
	torn         bool
	end          int64  // the end of the last complete record
	preallocated bool   // only preallocated space follows end, possibly with the remains of a torn write
	why          string // describes the torn tail
}

// scanner parses a file of records and verifies their checksums.
type scanner struct {
	r        io.Reader
	keepData bool // pass the record's bytes to each
	// each is called for every record. begin is the end of the previous record, which is how tan's index addresses a record even
	// if padding lies between them. data is valid only during the call.
	each func(begin, end int64, data []byte) error
	// file gives random access to the same bytes as r, and size is its length. They are set only if the file may have
	// preallocated space.
	file io.ReaderAt
	size int64
	own  Recognizer // tells a journal's own records from the log records inside them; nil for other files

	// The state of the scan.
	eachFailed bool // each returned an error, which must not be taken for a sign of preallocated space
	block      [blockSize]byte
	base       int64  // offset of the block in the file
	end        int64  // the end of the last complete record
	inRecord   bool   // between a record's first chunk and its last
	data       []byte // of the current record, if keepData is set
}

// scan reads the whole file. A *corruption error means damage; other errors come from reading or from each.
func (s *scanner) scan() (tail, error) {
	for {
		n, err := io.ReadFull(s.r, s.block[:])
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return tail{}, err
		}

		torn, err := s.scanBlock(n)
		var bad *corruption
		looksDamaged := errors.As(err, &bad) && !s.eachFailed
		if s.file != nil && (torn != "" || looksDamaged) { // the scan may just have run into preallocated space
			if t, ok, err := checkPreallocatedTail(s.file, s.size, s.end, s.own); ok || err != nil {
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

// scanBlock parses the chunks in the first n bytes of s.block. If it finds a torn tail, it returns a description of it.
func (s *scanner) scanBlock(n int) (torn string, err error) {
	// A scan may begin in the middle of its first block, at s.end.
	for p := int(max(0, s.end-s.base)); p < n; { // p is the offset of the next chunk in the block
		rest := s.block[p:n]
		at := s.base + int64(p)
		if len(rest) <= slackSize && allZero(rest) { // padding
			return "", nil
		}
		if len(rest) < headerSize {
			if n == blockSize { // the block is complete, so the file does not end here
				return "", corruptionf(at, "the padding at the end of the block is not zero")
			}
			return "the file ends in the middle of a record header", nil
		}
		if allZero(rest[:headerSize]) {
			return s.checkZeroTail(rest, at)
		}

		size := headerSize + chunkLength(rest)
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

// scanChunk verifies a complete chunk at offset at, and calls s.each if the chunk ends a record.
// atBlockEnd says that the chunk fills the rest of its block.
func (s *scanner) scanChunk(c []byte, at int64, atBlockEnd bool) error {
	kind := c[typeOffset]
	switch {
	case !validChunkType(kind):
		return corruptionf(at, "invalid record fragment type %d", kind)
	case !checksumMatches(c):
		return corruptionf(at, "record checksum mismatch")
	case !s.inRecord && !beginsRecord(kind):
		return corruptionf(at, "the first fragment of a record is missing")
	case s.inRecord && beginsRecord(kind):
		return corruptionf(at, "the last fragment of the previous record is missing")
	case !endsRecord(kind) && !atBlockEnd:
		return corruptionf(at, "a record fragment ends before the end of its block")
	}

	if s.keepData {
		if len(s.data)+len(c) > maxRecordSize {
			return corruptionf(at, "the record exceeds the maximum length")
		}
		s.data = append(s.data, c[headerSize:]...)
	}
	s.inRecord = !endsRecord(kind)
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

// checkZeroTail handles a chunk header that is all zeros. It is a torn tail if the rest of the file is zero too, and damage
// otherwise.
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

// checkTruncatedChunk handles a chunk that extends past the available bytes, to offset end in its block. It is a torn tail,
// unless there is evidence that the chunk's header is damaged (TANLOG3).
func (s *scanner) checkTruncatedChunk(rest []byte, at int64, end int) (string, error) {
	if end > blockSize {
		return "", corruptionf(at, "a record fragment is longer than its block")
	}
	if kind := rest[typeOffset]; !validChunkType(kind) {
		return "", corruptionf(at, "invalid record fragment type %d", kind)
	}
	if lengthAltered(rest) {
		return "", corruptionf(at, "the record length does not match its contents")
	}
	if offset, ok := findChunk(rest[1:], s.own); ok { // rest[1:] skips this chunk's own start
		return "", corruptionf(at, "a record extends past the end of the file, but a complete record starts at offset %d",
			at+1+int64(offset))
	}
	return "the file ends in the middle of a record", nil
}

// lengthAltered reports whether the chunk's checksum matches for a length other than the one in its header. That means that the
// chunk is complete, and its length field is damaged. It tries only the length of the available data, and the lengths that
// differ from the stated one in one of their two bytes, because each further attempt could match by accident.
func lengthAltered(c []byte) bool {
	stated := chunkLength(c)
	for n := range len(c) - headerSize + 1 {
		oneByteDiffers := n>>8 == stated>>8 || n&0xff == stated&0xff
		usesAllData := headerSize+n == len(c)
		if (oneByteDiffers || usesAllData) && checksumMatches(c[:headerSize+n]) {
			return true
		}
	}
	return false
}

// A Recognizer reports whether a record is one of the file's own, as opposed to data that is embedded in a record. Only a
// journal needs one. Its records contain records of the logs, in the same format. After a torn write, those would look like
// valid records that follow an invalid one, which counts as damage.
type Recognizer func(record []byte) bool

// findChunk returns the first offset in b at which a chunk with a valid checksum begins. b ends with a block or with the file. With
// own, only a chunk that begins one of the file's own records counts.
func findChunk(b []byte, own Recognizer) (int, bool) {
	for p := 0; p+headerSize <= len(b); p++ {
		kind := b[p+typeOffset]
		end := p + headerSize + chunkLength(b[p:])
		if !validChunkType(kind) || end > len(b) || !checksumMatches(b[p:end]) {
			continue
		}

		switch {
		case own == nil:
			return p, true
		case kind == firstChunk && end == len(b): // own cannot judge a record that continues in the next block
			return p, true
		case kind == fullChunk && own(b[p+headerSize:end]):
			return p, true
		}
	}
	return 0, false
}

// allZero reports whether b, which must not be longer than a block, contains only zeros.
func allZero(b []byte) bool { return bytes.Equal(b, zeros[:len(b)]) }
