package frame

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
)

// Max is the length of the data in every frame but the last two: the one with the rest of the data, and the empty one. It also bounds
// what a reader allocates.
const Max = 64 << 10

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Writer writes frames. Its first error is sticky.
type Writer struct {
	w       io.Writer
	buf     []byte // the open frame, after 4 bytes for its length
	sum     uint32 // the running checksum of all frames so far
	written int64
	err     error
}

// NewWriter returns a Writer that writes to w.
func NewWriter(w io.Writer) *Writer { return &Writer{w: w, buf: make([]byte, 4)} }

// Write adds p to the stream.
func (w *Writer) Write(p []byte) (total int, err error) {
	for total < len(p) && w.err == nil {
		n := min(4+Max-len(w.buf), len(p)-total)
		w.buf = append(w.buf, p[total:total+n]...)
		total += n
		if len(w.buf) == 4+Max {
			w.flush()
		}
	}
	return total, w.err
}

// flush completes the open frame with its length and checksum, and writes it.
func (w *Writer) flush() {
	if w.err != nil {
		return
	}

	binary.LittleEndian.PutUint32(w.buf, uint32(len(w.buf)-4))
	w.sum = crc32.Update(w.sum, castagnoli, w.buf)
	w.buf = binary.LittleEndian.AppendUint32(w.buf, w.sum)

	n, err := w.w.Write(w.buf)
	w.written += int64(n)
	w.err = err
	w.buf = w.buf[:4]
}

// End ends the stream, and returns its length including the framing.
func (w *Writer) End() (int64, error) {
	if len(w.buf) > 4 {
		w.flush()
	}
	w.flush() // the empty frame that marks the end
	return w.written, w.err
}

// Reader reads frames. It reads nothing past the end of the stream. After an error it must not be used again.
type Reader struct {
	r     io.Reader
	frame []byte // the unread part of the current frame
	buf   []byte // the whole current frame: length, data and checksum
	sum   uint32 // the running checksum of all frames so far
	ended bool   // the empty frame has been read
}

// NewReader returns a Reader that reads from r.
func NewReader(r io.Reader) *Reader { return &Reader{r: r, buf: make([]byte, 4)} }

// next reads and verifies the next frame.
func (r *Reader) next() error {
	if r.ended {
		return errors.New("unexpected end of data")
	}
	if _, err := io.ReadFull(r.r, r.buf[:4]); err != nil {
		return fmt.Errorf("truncated: %w", err)
	}
	n := binary.LittleEndian.Uint32(r.buf)
	if n > Max {
		return fmt.Errorf("a frame is %d bytes long, but the limit is %d", n, Max)
	}

	r.buf = slices.Grow(r.buf[:4], int(n)+4)[:4+n+4] // most streams are far smaller than a full frame
	if _, err := io.ReadFull(r.r, r.buf[4:]); err != nil {
		return fmt.Errorf("truncated: %w", err)
	}

	r.sum = crc32.Update(r.sum, castagnoli, r.buf[:4+n])
	if r.sum != binary.LittleEndian.Uint32(r.buf[4+n:]) {
		return errors.New("checksum mismatch")
	}
	r.frame = r.buf[4 : 4+n]
	r.ended = n == 0
	return nil
}

// Fill reads exactly len(p) bytes.
func (r *Reader) Fill(p []byte) error {
	for {
		n := copy(p, r.frame)
		p = p[n:]
		r.frame = r.frame[n:]
		if len(p) == 0 {
			return nil
		}
		if err := r.next(); err != nil {
			return err
		}
	}
}

// ReadByte reads one byte.
func (r *Reader) ReadByte() (byte, error) {
	for len(r.frame) == 0 {
		if err := r.next(); err != nil {
			return 0, err
		}
	}
	b := r.frame[0]
	r.frame = r.frame[1:]
	return b, nil
}

// End verifies that the stream ends here.
func (r *Reader) End() error {
	if len(r.frame) == 0 && !r.ended {
		if err := r.next(); err != nil {
			return err
		}
	}
	if !r.ended {
		return errors.New("unexpected data after the end")
	}
	return nil
}
