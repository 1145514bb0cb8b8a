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
	unknown      encoding = iota // more bytes are needed
	plain                        // UTF-8 or unrecognized, which passes through unchanged
	littleEndian                 // UTF-16
	bigEndian                    // UTF-16
	wide                         // UTF-32, which no common program writes by default
)

// marks lists the byte-order marks (BOMs). The first match wins, so the mark of little-endian UTF-32 must come before that of
// UTF-16, which is a prefix of it.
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
	// may be a stray zero byte, so it takes two, unless the text is too short for that. The zero comes first in big-endian text
	// (at is 0), and second in little-endian text.
	short := len(b) < 4
	for at, means := range []encoding{bigEndian, littleEndian} {
		pairs := asciiPairs(b, at)
		switch {
		case pairs >= 2, pairs == 1 && short && last:
			return means, 0
		case pairs == 1 && short:
			return unknown, 0
		}
	}
	return plain, 0
}

// asciiPairs counts the leading byte pairs, up to two, that have a zero at index at and an ASCII text character in the other byte.
func asciiPairs(b []byte, at int) (pairs int) {
	for len(b) >= 2 && pairs < 2 && b[at] == 0 && isASCIIText(b[1-at]) {
		b = b[2:]
		pairs++
	}
	return pairs
}

func isASCIIText(c byte) bool {
	printable := c >= ' ' && c < 0x7f
	return printable || c == '\n' || c == '\r' || c == '\t'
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

// reader converts the text of another reader to UTF-8.
type reader struct {
	from     io.Reader
	encoding encoding // unknown until enough bytes have been read
	raw      []byte   // read, and not decoded yet
	out      []byte   // decoded, and not handed out yet
	err      error    // a read or decoding error
}

func (r *reader) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	for len(r.out) == 0 && r.err == nil {
		if r.encoding == plain { // the buffered beginning has been returned, and the rest needs no conversion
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
	r.raw = append(r.raw, b[:n]...)
	r.err = err
	if r.encoding == unknown {
		var mark int
		r.encoding, mark = detect(r.raw, err != nil) // after an error, including io.EOF, no more bytes will come
		if r.encoding == unknown {
			return
		}
		r.raw = r.raw[mark:]
	}

	switch r.encoding {
	case plain:
		r.out = r.raw
		r.raw = nil
	case wide:
		r.raw = nil
		r.err = message.Errorf(message.InvalidArgument, "the text is encoded in UTF-32; save it as UTF-8")
	default:
		r.decode()
	}
}

// decode converts the buffered UTF-16 to UTF-8, and keeps an incomplete character at the end for later.
func (r *reader) decode() {
	r.out = r.out[:0]
	for len(r.raw) >= 2 {
		c := r.unit(0)
		size := 2
		if utf16.IsSurrogate(c) {
			if len(r.raw) < 4 && r.err == nil { // wait for the other half of the pair
				return
			}
			if len(r.raw) >= 4 {
				c = utf16.DecodeRune(c, r.unit(2))
				size = 4
			}
			if size == 2 || c == utf8.RuneError { // the other half of the pair is missing or invalid
				r.err = incompleteCharacterError()
				return
			}
		}
		r.out = utf8.AppendRune(r.out, c)
		r.raw = r.raw[size:]
	}
	if len(r.raw) > 0 && errors.Is(r.err, io.EOF) {
		r.err = incompleteCharacterError()
	}
}

// unit returns the UTF-16 code unit at an offset in raw.
func (r *reader) unit(at int) rune {
	if r.encoding == bigEndian {
		return rune(r.raw[at])<<8 | rune(r.raw[at+1])
	}
	return rune(r.raw[at+1])<<8 | rune(r.raw[at])
}

func incompleteCharacterError() error {
	return message.Errorf(message.InvalidArgument,
		"the text looks like UTF-16, but contains an incomplete character; save it as UTF-8")
}
