package hexdump

import (
	"bytes"
	"io"
	"strconv"

	"dmalloc/message"
)

// PerLine is how many bytes a line of a hex dump shows.
const PerLine = 16

// dumpBuffer is how many bytes of text a dump gathers before it writes them.
const dumpBuffer = 64 << 10

// Writer writes bytes as `hexdump -C` does, with heap addresses (or offsets): hexadecimal, then text; lines that repeat
// the one before become a single *, and the end address closes the dump. Write writes all full lines before it returns.
type Writer struct {
	w       io.Writer
	at      message.Addr
	offsets bool   // at counts from the beginning of what is dumped, and is no address
	pending []byte // begins a line that is not yet full
	before  []byte // the last line printed or passed over
	starred bool
	out     []byte // lines to write: w may be a file, which would take each as a call of the system
	err     error
}

// New returns a Writer for bytes that start at a heap address.
func New(w io.Writer, at message.Addr) *Writer { return &Writer{w: w, at: at} }

// NewOffsets returns a Writer for bytes that have no heap address. Its lines begin with offsets.
func NewOffsets(w io.Writer) *Writer { return &Writer{w: w, offsets: true} }

// where begins a line with its address, as the address prints itself.
func (h *Writer) where() {
	if !h.offsets {
		h.out = strconv.AppendUint(append(h.out, "0x"...), uint64(h.at), 16)
		return
	}
	for least := uint64(1) << 28; least > max(uint64(h.at), 1); least >>= 4 {
		h.out = append(h.out, '0')
	}
	h.out = strconv.AppendUint(h.out, uint64(h.at), 16)
}

// Write adds the next bytes of the dump.
func (h *Writer) Write(p []byte) (int, error) {
	n := len(p)
	if len(h.pending) > 0 {
		k := min(PerLine-len(h.pending), len(p))
		h.pending = append(h.pending, p[:k]...)
		p = p[k:]
		if len(h.pending) < PerLine {
			return n, h.err
		}
		h.line(h.pending)
		h.pending = h.pending[:0]
	}
	for ; len(p) >= PerLine; p = p[PerLine:] {
		h.line(p[:PerLine])
	}
	h.pending = append(h.pending, p...)
	h.flush()
	return n, h.err
}

// End prints what is left, and where the dump ends.
func (h *Writer) End() error {
	if len(h.pending) > 0 {
		h.show(h.pending)
		h.at += message.Addr(len(h.pending))
		h.pending = nil
	}
	h.where()
	h.out = append(h.out, '\n')
	h.flush()
	return h.err
}

func (h *Writer) line(p []byte) {
	switch {
	case !bytes.Equal(p, h.before):
		h.show(p)
		h.before = append(h.before[:0], p...)
		h.starred = false
	case !h.starred:
		h.out = append(h.out, "*\n"...)
		h.starred = true
	}
	h.at += PerLine
}

func (h *Writer) show(p []byte) {
	const digits = "0123456789abcdef"
	h.where()
	b := append(h.out, ' ')
	for i := range PerLine {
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

// flush writes the lines that were gathered.
func (h *Writer) flush() {
	if h.err == nil && len(h.out) > 0 {
		_, h.err = h.w.Write(h.out)
	}
	h.out = h.out[:0]
}
