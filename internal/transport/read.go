package transport

import (
	"bufio"
	"encoding/binary"
	"io"
	"sync"
)

// maxPooledFrame is the size of the largest frame that is read into a pooled buffer. Few frames are larger, because a Raft log
// entry is at most half this size.
const maxPooledFrame = 8 << 20

// frameBuffers holds buffers for long frames that are not retained after dispatch. Without it, the followers of a company with a
// large log would produce garbage as fast as they replicate.
var frameBuffers = sync.Pool{New: func() any { return new([]byte) }}

// readFrame reads a frame of at most maxSize bytes into its own buffer. If usePool is set, a long frame uses a pooled buffer,
// which frame.recycle returns to the pool.
func readFrame(r *bufio.Reader, maxSize int, usePool bool) (frame, error) {
	head, err := r.Peek(lengthSize)
	if err != nil {
		return frame{}, err
	}
	n := binary.LittleEndian.Uint32(head)
	if n < headerSize || uint64(n) > uint64(maxSize) {
		return frame{}, malformed("frame length %d is outside the range %d..%d", n, headerSize, maxSize)
	}
	if _, err := r.Discard(lengthSize); err != nil {
		return frame{}, err
	}

	if !usePool || n < minZeroCopy || n > maxPooledFrame { // minZeroCopy, 16 KiB, is where a frame counts as long
		b, err := readBody(r, int(n), nil)
		if err != nil {
			return frame{}, err
		}
		return parseFrame(b)
	}

	body := frameBuffers.Get().(*[]byte)
	*body, err = readBody(r, int(n), *body)
	if err != nil {
		return frame{}, err
	}
	f, err := parseFrame(*body)
	f.pooled = body
	return f, err
}

// nextFrame is like readFrame, but parses a short frame in place if r has buffered all of it. Such a frame is transient: it is
// valid only until the next read. This saves an allocation for most frames, which are short and are consumed at once.
func nextFrame(r *bufio.Reader, maxSize int, usePool bool) (frame, error) {
	head, err := r.Peek(lengthSize)
	if err != nil {
		return frame{}, err
	}
	n := int64(binary.LittleEndian.Uint32(head))
	short := n >= headerSize && n < minZeroCopy && n <= int64(maxSize)
	if !short || int64(r.Buffered()) < lengthSize+n {
		return readFrame(r, maxSize, usePool) // which also rejects an invalid length
	}

	b, err := r.Peek(lengthSize + int(n))
	if err != nil {
		return frame{}, err
	}
	if _, err := r.Discard(len(b)); err != nil {
		return frame{}, err
	}
	f, err := parseFrame(b[lengthSize:len(b):len(b)])
	f.transient = true
	return f, err
}

// recycle returns the frame's buffer to the pool, if it came from there. Nothing may reference the buffer afterward.
func (f *frame) recycle() {
	if f.pooled != nil {
		frameBuffers.Put(f.pooled)
		*f = frame{}
	}
}

// readBody reads n bytes, into buf if its capacity suffices. Otherwise it grows a buffer as the bytes arrive, instead of
// trusting the declared length (TRANSPORT1).
func readBody(r io.Reader, n int, buf []byte) ([]byte, error) {
	const initialSize = 2 << 20
	var b []byte
	if n <= cap(buf) {
		b = buf[:n]
	} else {
		b = make([]byte, min(n, initialSize))
	}
	if got, err := io.ReadFull(r, b); err != nil {
		if plantedTorn && got >= headerSize { // only in a test of a planted bug
			return b, nil
		}
		return nil, err
	}

	for len(b) < n {
		filled := len(b)
		larger := make([]byte, min(n, 4*filled))
		copy(larger, b)
		if _, err := io.ReadFull(r, larger[filled:]); err != nil {
			return nil, err
		}
		b = larger
	}
	return b, nil
}
