package text

import (
	"bufio"
	"bytes"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"dmalloc/message"
)

// ErrZeroBytes refuses a text that begins as UTF-16 without a byte-order mark does.
var ErrZeroBytes = message.Errorf(message.InvalidArgument,
	"the text has zero bytes, as in UTF-16 without a byte-order mark, UTF-32 or binary data; save it as UTF-8")

var errIncomplete = message.Errorf(message.InvalidArgument,
	"the text is UTF-16, but contains an incomplete character or U+FFFD; save it as UTF-8")

// Decode converts a whole text to UTF-8 without a BOM. It does not copy a text that begins with ASCII. With an error, it returns the
// part that it has decoded.
func Decode(b []byte) ([]byte, error) {
	if len(b) > 0 && b[0] < utf8.RuneSelf && !beginsWithZeros(b) {
		return b, nil
	}
	return io.ReadAll(NewReader(bytes.NewReader(b)))
}

// NewReader returns a reader of r's text as UTF-8 without a BOM.
func NewReader(r io.Reader) io.Reader { return NewReaderOr(r, transform.Nop) }

// NewReaderOr is NewReader with the decoder for a text that has no BOM.
func NewReaderOr(r io.Reader, unmarked transform.Transformer) io.Reader {
	return &reader{raw: bufio.NewReader(r), unmarked: unmarked}
}

// reader chooses its decoder at the first Read, so that creating it never blocks.
type reader struct {
	raw      *bufio.Reader
	unmarked transform.Transformer
	decoded  io.Reader
	err      error // from open
}

func (r *reader) Read(p []byte) (int, error) {
	if r.decoded == nil && r.err == nil {
		r.decoded, r.err = r.open()
	}
	if r.err != nil {
		return 0, r.err
	}
	return r.decoded.Read(p)
}

func (r *reader) open() (io.Reader, error) {
	if _, err := r.raw.Peek(1); err != nil {
		return nil, err
	}
	head, _ := r.raw.Peek(r.raw.Buffered())
	isUTF8 := r.unmarked == transform.Nop
	switch {
	case isUTF8 && beginsWithZeros(head):
		return nil, ErrZeroBytes
	case isUTF8 && head[0] < utf8.RuneSelf: // BOMOverride would wait for three bytes, and return the text in small pieces (TEXT3)
		return r.raw, nil
	}

	decoder := unicode.BOMOverride(r.unmarked)
	if mark, _ := r.raw.Peek(2); string(mark) == "\xff\xfe" || string(mark) == "\xfe\xff" {
		decoder = transform.Chain(decoder, refuseReplacement{})
	}
	return transform.NewReader(r.raw, decoder), nil
}

// beginsWithZeros reports whether two of the first four bytes are zero. One may be a stray byte, which the parser reports.
func beginsWithZeros(b []byte) bool { return bytes.Count(b[:min(len(b), 4)], []byte{0}) >= 2 }

// refuseReplacement fails at U+FFFD, with which a decoder replaces what it cannot decode (TEXT2).
type refuseReplacement struct{ transform.NopResetter }

func (refuseReplacement) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	good, _, found := bytes.Cut(src, []byte("\ufffd"))
	nDst, nSrc, err = transform.Nop.Transform(dst, good, atEOF)
	if err == nil && found {
		err = errIncomplete
	}
	return nDst, nSrc, err
}
