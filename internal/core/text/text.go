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
	plain                   // UTF-8, or whatever else: it is passed on as it is
	littleEndian
	bigEndian
	wide // UTF-32, which nothing that people use writes by default
)

// marks are the byte-order marks, the longer ones before those that they begin with.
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

// detect tells the encoding from the first bytes, and how many of them are the mark. last says that no more will come.
func detect(b []byte, last bool) (encoding, int) {
	for _, m := range marks {
		if bytes.HasPrefix(b, m.bytes) {
			return m.means, len(m.bytes)
		}
		if !last && bytes.HasPrefix(m.bytes, b) {
			return unknown, 0
		}
	}
	// Without a mark, UTF-16 gives itself away: text begins with letters, signs or blanks, whose other byte is 0. One such
	// pair may be a stray zero byte.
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

// zeros counts the pairs at the beginning, of at most two, that are an ordinary character beside a zero byte, which is at a place.
func zeros(b []byte, at int) (pairs int) {
	for len(b) >= 2 && pairs < 2 && b[at] == 0 && ordinary(b[1-at]) {
		b, pairs = b[2:], pairs+1
	}
	return pairs
}

func ordinary(c byte) bool {
	return c >= ' ' && c < 0x7f || c == '\n' || c == '\r' || c == '\t'
}

// Decode gives a whole text as UTF-8 without a mark. UTF-8 is not copied.
func Decode(b []byte) ([]byte, error) {
	e, mark := detect(b, true)
	if e == plain {
		return b[mark:], nil
	}
	return io.ReadAll(NewReader(bytes.NewReader(b)))
}

// NewReader gives the text of r as UTF-8 without a mark.
func NewReader(r io.Reader) io.Reader { return &reader{from: r} }

type reader struct {
	from io.Reader
	is   encoding
	raw  []byte // read, and not decoded yet
	out  []byte // decoded, and not handed out yet
	err  error  // of from, or of the text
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

// decode turns whole units of UTF-16 into UTF-8. What is cut off at the end waits for more.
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

// unit is the 16 bits at a place of what was read.
func (r *reader) unit(at int) rune {
	if r.is == bigEndian {
		return rune(r.raw[at])<<8 | rune(r.raw[at+1])
	}
	return rune(r.raw[at+1])<<8 | rune(r.raw[at])
}

func broken() error {
	return message.Errorf(message.InvalidArgument, "the text looks like UTF-16, but contains an incomplete character; save it as UTF-8")
}
