package hexdump

import (
	"bytes"
	"io"
	"strconv"

	"dmalloc/message"
)

// PerLine is how many bytes a line of a hex dump shows, unless the terminal is too narrow.
const PerLine = 16

// dumpBuffer is the number of bytes of output that a Writer buffers.
const dumpBuffer = 64 << 10

// Writer formats bytes as `hexdump -C` does, with heap addresses or offsets. Each line has hexadecimal and then text. A run of repeated
// lines becomes a single *, and the last line is the end address. Write flushes all complete lines before it returns.
type Writer struct {
	w        io.Writer
	at       message.Addr // the position of the next line
	offsets  bool         // at is an offset into the data, not an address
	perLine  int
	pending  []byte // the bytes of an incomplete line
	previous []byte // the previous line, whether printed or suppressed
	starred  bool   // the * for the current run of repeated lines has been printed
	out      []byte // buffered output, to avoid one system call per line
	err      error  // the first error from w, after which nothing more is written
}

// New returns a Writer for bytes that start at a heap address.
func New(w io.Writer, at message.Addr) *Writer { return &Writer{w: w, at: at, perLine: PerLine} }

// NewOffsets returns a Writer for bytes that have no heap address. Its lines begin with offsets.
func NewOffsets(w io.Writer) *Writer { return &Writer{w: w, offsets: true, perLine: PerLine} }

// Fit halves the bytes per line until a line fits in a terminal of the given width, and returns h. A width of 0 means no limit. Call it
// before Write.
func (h *Writer) Fit(width int) *Writer {
	for width > 0 && h.perLine > 1 {
		sample := Writer{at: h.at, offsets: h.offsets, perLine: h.perLine}
		sample.appendLine(make([]byte, h.perLine))
		if len(sample.out)-len("\n") <= width {
			break
		}
		h.perLine /= 2
	}
	return h
}

// appendPosition starts a line with its offset, or with its address in the format of message.Addr.
func (h *Writer) appendPosition() {
	if !h.offsets {
		h.out = strconv.AppendUint(append(h.out, "0x"...), uint64(h.at), 16)
		return
	}

	// Pad the offset with zeros to eight digits. 1<<28 is the smallest number with eight hexadecimal digits, and each shift removes one.
	for threshold := uint64(1) << 28; threshold > max(uint64(h.at), 1); threshold >>= 4 {
		h.out = append(h.out, '0')
	}
	h.out = strconv.AppendUint(h.out, uint64(h.at), 16)
}

// Write adds the next bytes of the dump.
func (h *Writer) Write(p []byte) (int, error) {
	n := len(p)
	// First complete the line that an earlier call has begun.
	if len(h.pending) > 0 {
		k := min(h.perLine-len(h.pending), len(p))
		h.pending = append(h.pending, p[:k]...)
		p = p[k:]
		if len(h.pending) < h.perLine {
			return n, h.err
		}
		h.addLine(h.pending)
		h.pending = h.pending[:0]
	}

	for ; len(p) >= h.perLine; p = p[h.perLine:] {
		h.addLine(p[:h.perLine])
	}
	h.pending = append(h.pending, p...)
	h.flush()
	return n, h.err
}

// End prints the last partial line and the end address.
func (h *Writer) End() error {
	if len(h.pending) > 0 {
		h.appendLine(h.pending)
		h.at += message.Addr(len(h.pending))
		h.pending = nil
	}
	h.appendPosition()
	h.out = append(h.out, '\n')
	h.flush()
	return h.err
}

// addLine prints a complete line, unless it repeats the previous one, and advances the position.
func (h *Writer) addLine(p []byte) {
	switch {
	case !bytes.Equal(p, h.previous):
		h.appendLine(p)
		h.previous = append(h.previous[:0], p...)
		h.starred = false
	case !h.starred:
		h.out = append(h.out, "*\n"...)
		h.starred = true
	}
	h.at += message.Addr(h.perLine)
}

// appendLine formats one line: the position, the bytes in hexadecimal, and the bytes as text.
func (h *Writer) appendLine(p []byte) {
	const digits = "0123456789abcdef"
	h.appendPosition()

	b := append(h.out, ' ')
	for i := range h.perLine {
		if i%8 == 0 {
			b = append(b, ' ')
		}
		if i < len(p) {
			b = append(b, digits[p[i]>>4], digits[p[i]&15], ' ')
		} else {
			b = append(b, "   "...)
		}
	}

	b = append(b, " |"...)
	for _, c := range p {
		if c < ' ' || c > '~' {
			c = '.'
		}
		b = append(b, c)
	}
	h.out = append(b, "|\n"...)
	if len(h.out) >= dumpBuffer {
		h.flush()
	}
}

// flush writes the buffered lines.
func (h *Writer) flush() {
	if h.err == nil && len(h.out) > 0 {
		_, h.err = h.w.Write(h.out)
	}
	h.out = h.out[:0]
}
