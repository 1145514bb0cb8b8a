package image

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"

	"dmalloc/message"
)

// A snapshot file (see file.go) has a header, and then frames that each consist of a 4-byte length, the content and a 4-byte
// running checksum. An empty frame ends the file. The frames' content is a byte that marks the file as full or incremental, the
// name of the base if it has one, and then the chunks, which may cross the boundaries of frames.
//
// The reading methods record the first failure in f.err, and do nothing after it. Their callers therefore check it only at the
// end.

// FileReader reads the output of a FileWriter, and rejects any other input. Every chunk that it returns has passed the checksum.
// In a full file, it has also been checked to follow the chunks that it depends on. It uses 32 bytes of memory per chunk.
type FileReader struct {
	r     io.Reader
	buf   []byte // the current frame, with its length and checksum
	frame []byte // its unread content
	sum   uint32 // the checksum of everything that has been read
	read  uint64 // the number of bytes read from the file
	short bool   // a frame was not full, so only the end may follow
	ended bool   // the final, empty frame has been read
	body  []byte // the buffer for the body of the last chunk
	seen  Names  // the chunks that have been read
	base  *Name  // nil for a full file
	last  Name   // the last chunk that was read
	err   error  // the first error
}

// NewFileReader reads the file's header. If r is not a snapshot file, the error says what it seems to be.
func NewFileReader(r io.Reader) (*FileReader, error) {
	f := &FileReader{r: r, buf: make([]byte, 4+frameBytes+4), seen: Names{}}
	n, err := io.ReadFull(r, f.buf[:len(fileMagic)+1]) // the magic text and the version byte
	f.read = uint64(n)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, unreadable(err)
	}

	head := f.buf[:n]
	if n < len(fileMagic)+1 || string(head[:n-1]) != fileMagic {
		rest, _ := io.ReadFull(r, f.buf[n:n+256]) // more bytes help to identify the format
		return nil, notASnapshot(f.buf[:n+rest])
	}
	if v := head[n-1]; v != fileVersion {
		return nil, message.Errorf(message.Unsupported, "the snapshot file has format version %d, but this dmalloc reads version %d; use a newer version of dmalloc", v, fileVersion)
	}

	f.sum = crc32.Update(0, castagnoli, head)
	incremental := f.byte() // 0 or 1
	if incremental == 1 {
		f.base = new(Name)
		f.bytes(f.base[:])
	}
	if f.err == nil && incremental > 1 {
		f.err = corrupt("the snapshot file's header marks it as neither full nor incremental")
	}
	return f, f.err
}

// unreadable converts an error of the underlying reader to a *message.Error, unless it is one.
func unreadable(err error) error {
	if _, ok := errors.AsType[*message.Error](err); ok {
		return err
	}
	return message.Errorf(message.InvalidArgument, "cannot read the snapshot file: %v", err)
}

// Base returns the root whose chunks an incremental file omits, or nil for a full file.
func (f *FileReader) Base() *Name { return f.base }

// Pieces returns the number of chunks read.
func (f *FileReader) Pieces() int { return len(f.seen) }

// Bytes returns the number of bytes read.
func (f *FileReader) Bytes() uint64 { return f.read }

// Root returns the name of the last chunk read. After io.EOF, that is the file's root.
func (f *FileReader) Root() Name { return f.last }

// nextFrame reads a frame and verifies its checksum. It records a failure in f.err.
func (f *FileReader) nextFrame() {
	f.frame = nil
	if f.err != nil {
		return
	}

	if !f.fill(f.buf[:4]) {
		return
	}
	n := binary.LittleEndian.Uint32(f.buf)
	followsShortFrame := f.short && n > 0
	if n > frameBytes || followsShortFrame {
		more, _ := io.ReadFull(f.r, f.buf[4:]) // for the diagnosis
		f.err = f.damaged(f.buf[:4+more])
		return
	}

	// Read the content, and the checksum after it.
	if !f.fill(f.buf[4 : 4+n+4]) {
		return
	}
	f.sum = crc32.Update(f.sum, castagnoli, f.buf[:4+n])
	if f.sum != binary.LittleEndian.Uint32(f.buf[4+n:]) {
		f.err = f.damaged(f.buf[4 : 4+n])
		return
	}

	f.frame = f.buf[4 : 4+n]
	f.short = n < frameBytes
	f.ended = n == 0
}

// fill reads all of p from the file, and reports whether it could. It records a failure in f.err.
func (f *FileReader) fill(p []byte) bool {
	n, err := io.ReadFull(f.r, p)
	f.read += uint64(n)
	switch {
	case err == nil:
		return true
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		f.err = corrupt("the snapshot file is truncated: it ends unexpectedly after %s; copy or save it again", message.SizeText(f.read))
	default:
		f.err = unreadable(err)
	}
	return false
}

// bytes fills p from the content of the frames.
func (f *FileReader) bytes(p []byte) {
	for len(p) > 0 && f.err == nil {
		if len(f.frame) == 0 {
			f.nextFrame()
			if f.ended && f.err == nil {
				f.err = corrupt("the snapshot file ends in the middle of a chunk")
			}
			continue
		}
		n := copy(p, f.frame)
		p = p[n:]
		f.frame = f.frame[n:]
	}
}

func (f *FileReader) byte() byte {
	var b [1]byte
	f.bytes(b[:])
	return b[0]
}

// Next returns the next chunk, whose body is valid until the next call. It returns io.EOF at the end of a complete file. In the
// file, a chunk is a byte with its kind, its length, and its body.
func (f *FileReader) Next() (Name, Piece, error) {
	if f.err == nil && len(f.frame) == 0 {
		f.nextFrame()
	}
	if f.err == nil && f.ended {
		f.err = f.end() // io.EOF if the file is complete; the reads below then do nothing, and it is returned like any error
	}

	kind := Kind(f.byte())
	size := f.size()
	if f.err != nil {
		return Name{}, Piece{}, f.err
	}

	if cap(f.body) < size {
		f.body = make([]byte, size, MaxBody)
	}
	p := Piece{kind, f.body[:size]}
	f.bytes(p.Body)
	if f.err == nil {
		f.err = f.checkOrder(p)
	}
	return f.last, p, f.err // checkOrder has set f.last to the name of p
}

// size reads the length of a chunk, which is a varint of at most 4 bytes.
func (f *FileReader) size() int {
	size, shift := uint64(0), 0
	for {
		b := f.byte()
		size |= uint64(b&0x7f) << shift
		if b < 0x80 || f.err != nil {
			break
		}
		shift += 7
		if shift > 21 { // four bytes of 7 bits each have been read
			break
		}
	}
	if f.err == nil && size > MaxBody {
		f.err = corrupt("a chunk in the snapshot file declares %d bytes, but the limit is %d", size, MaxBody)
	}
	return int(min(size, MaxBody))
}

// checkOrder verifies that a chunk appears only once, and after the chunks that it refers to. It then records the chunk as read.
func (f *FileReader) checkOrder(p Piece) error {
	names, err := p.Names()
	if err != nil {
		return err
	}

	n := p.Name()
	if _, duplicate := f.seen[n]; duplicate {
		return corrupt("chunk %s appears twice in the snapshot file", n)
	}
	if f.base == nil { // in an incremental file, a child may be in the base
		for _, child := range names {
			if _, ok := f.seen[child]; !ok {
				return corrupt("chunk %s in the snapshot file refers to chunk %s, which does not precede it", n, child)
			}
		}
	}
	f.seen[n] = struct{}{}
	f.last = n
	return nil
}

// end verifies that the file had a chunk, and that no data follows the final frame. If so, it returns io.EOF.
func (f *FileReader) end() error {
	if len(f.seen) == 0 {
		return corrupt("the snapshot file contains no snapshot")
	}
	n, err := io.ReadFull(f.r, f.buf[:1])
	if n > 0 {
		return corrupt("unexpected data after the end of the snapshot file, at byte %d; two files may have been concatenated", f.read)
	}
	if !errors.Is(err, io.EOF) {
		return unreadable(err)
	}
	return io.EOF
}
