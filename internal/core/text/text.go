package text

import (
	"bytes"
	"errors"
	"io"
	"unicode/utf16"
	"unicode/utf8"

	"dmalloc/message"
)

// encoding is how a text was saved.
type encoding int

const (
	unknown encoding = iota // more bytes are needed
	plain                   // UTF-8 or unrecognized, which passes through unchanged
	littleEndian
	bigEndian
	wide // UTF-32, which no common program writes by default
)

// marks lists the BOMs. Each comes before any that is a prefix of it.
var marks = []struct {
	bytes []byte
	means encoding
}{
	{[]byte{0xef, 0xbb, 0xbf}, plain},
	{[]byte{0xff, 0xfe, 0, 0}, wide},
	{[]byte{0, 0, 0xfe, 0xff}, wide},
	{[]byte{0xff, 0xfe}, littleEndian},
	{[]byte{0xfe, 0xff}, bigEndian},
}

// detect returns the encoding of a text that starts with b, and the length of its BOM. last means that b is the whole text.
func detect(b []byte, last bool) (encoding, int) {
	for _, m := range marks {
		if bytes.HasPrefix(b, m.bytes) {
			return m.means, len(m.bytes)
		}
		if !last && bytes.HasPrefix(m.bytes, b) {
			return unknown, 0
		}
	}
	// UTF-16 without a BOM is recognizable because text starts with ASCII characters, whose other byte is 0. A single such pair
	// may be a stray zero byte.
	for at, means := range []encoding{bigEndian, littleEndian} {
		switch pairs := zeros(b, at); {
		case pairs >= 2 || pairs == 1 && last && len(b) < 4:
			return means, 0
		case pairs == 1 && !last && len(b) < 4:
			return unknown, 0
		}
	}
	return plain, 0
}

// zeros counts the leading byte pairs, up to two, that have a zero at index at and an ASCII text character in the other byte.
func zeros(b []byte, at int) (pairs int) {
	for len(b) >= 2 && pairs < 2 && b[at] == 0 && ordinary(b[1-at]) {
		b, pairs = b[2:], pairs+1
	}
	return pairs
}

func ordinary(c byte) bool {
	return c >= ' ' && c < 0x7f || c == '\n' || c == '\r' || c == '\t'
}

// Decode converts a whole text to UTF-8 without a BOM. It does not copy UTF-8 input.
func Decode(b []byte) ([]byte, error) {
	e, mark := detect(b, true)
	if e == plain {
		return b[mark:], nil
	}
	return io.ReadAll(NewReader(bytes.NewReader(b)))
}

// NewReader returns a reader of r's text as UTF-8 without a BOM.
func NewReader(r io.Reader) io.Reader { return &reader{from: r} }

type reader struct {
	from io.Reader
	is   encoding
	raw  []byte // read, and not decoded yet
	out  []byte // decoded, and not handed out yet
	err  error  // a read or decoding error
}

func (r *reader) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	for len(r.out) == 0 && r.err == nil {
		if r.is == plain {
			return r.from.Read(p)
		}
		r.fill()
	}
	if len(r.out) > 0 {
		n := copy(p, r.out)
		r.out = r.out[n:]
		return n, nil
	}
	return 0, r.err
}

// fill reads once and decodes what can be decoded.
func (r *reader) fill() {
	var b [4096]byte
	n, err := r.from.Read(b[:])
	r.raw, r.err = append(r.raw, b[:n]...), err
	if r.is == unknown {
		var mark int
		if r.is, mark = detect(r.raw, err != nil); r.is == unknown {
			return
		}
		r.raw = r.raw[mark:]
	}
	switch r.is {
	case plain:
		r.out, r.raw = r.raw, nil
	case wide:
		r.raw, r.err = nil, message.Errorf(message.InvalidArgument, "the text is encoded in UTF-32; save it as UTF-8")
	default:
		r.decode()
	}
}

// decode converts the buffered UTF-16 to UTF-8, and keeps an incomplete character at the end for later.
func (r *reader) decode() {
	r.out = r.out[:0]
	for len(r.raw) >= 2 {
		c, size := r.unit(0), 2
		if utf16.IsSurrogate(c) {
			if len(r.raw) < 4 && r.err == nil {
				return
			}
			if len(r.raw) >= 4 {
				c, size = utf16.DecodeRune(c, r.unit(2)), 4
			}
			if size == 2 || c == utf8.RuneError {
				r.err = broken()
				return
			}
		}
		r.out = utf8.AppendRune(r.out, c)
		r.raw = r.raw[size:]
	}
	if len(r.raw) > 0 && errors.Is(r.err, io.EOF) {
		r.err = broken()
	}
}

// unit returns the UTF-16 code unit at an offset in raw.
func (r *reader) unit(at int) rune {
	if r.is == bigEndian {
		return rune(r.raw[at])<<8 | rune(r.raw[at+1])
	}
	return rune(r.raw[at+1])<<8 | rune(r.raw[at])
}

func broken() error {
	return message.Errorf(message.InvalidArgument, "the text looks like UTF-16, but contains an incomplete character; save it as UTF-8")
}
