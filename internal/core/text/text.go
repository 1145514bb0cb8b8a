package text

import (
	"bytes"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"dmalloc/message"
)

// ErrZeroByte refuses a text that begins as UTF-16 without a byte-order mark does.
var ErrZeroByte = message.Errorf(message.InvalidArgument,
	"the text begins with a zero byte, as in UTF-16 without a byte-order mark, UTF-32 or binary data; save it as UTF-8")

var errIncomplete = message.Errorf(message.InvalidArgument,
	"the text is UTF-16, but contains an incomplete character or U+FFFD; save it as UTF-8")

// Decode converts a whole text to UTF-8 without a BOM. It does not copy a text that has no BOM. With an error, it returns the part
// that it has decoded.
func Decode(b []byte) ([]byte, error) {
	if len(b) > 0 && b[0] < utf8.RuneSelf {
		return b, checkBeginning(b, 0)
	}
	return io.ReadAll(NewReader(bytes.NewReader(b)))
}

// NewReader returns a reader of r's text as UTF-8 without a BOM.
func NewReader(r io.Reader) io.Reader { return NewReaderOr(r, transform.Nop) }

// NewReaderOr is NewReader with the decoder for a text that has no BOM.
func NewReaderOr(r io.Reader, unmarked transform.Transformer) io.Reader {
	return transform.NewReader(r, &strict{Transformer: unicode.BOMOverride(unmarked)})
}

// strict adds TEXT2 and TEXT3 to BOMOverride, which replaces what it cannot decode, and waits for three bytes.
type strict struct {
	transform.Transformer
	isUTF16 bool
	written int // bytes of UTF-8 so far
}

func (s *strict) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	if s.written == 0 && len(src) > 0 {
		s.isUTF16 = s.isUTF16 || bytes.HasPrefix(src, []byte{0xff, 0xfe}) || bytes.HasPrefix(src, []byte{0xfe, 0xff})
		isShortLine := len(src) < 3 && bytes.HasSuffix(src, []byte("\n"))
		atEOF = atEOF || (isShortLine && !s.isUTF16)
	}
	nDst, nSrc, err = s.Transformer.Transform(dst, src, atEOF)

	if refusal := checkBeginning(dst[:nDst], s.written); refusal != nil {
		return 0, 0, refusal
	}
	s.written += nDst
	if s.isUTF16 {
		if at := bytes.IndexRune(dst[:nDst], utf8.RuneError); at >= 0 {
			return at, nSrc, errIncomplete
		}
	}
	return nDst, nSrc, err
}

// checkBeginning refuses a zero among the first two bytes of a text. b is the part at an offset.
func checkBeginning(b []byte, offset int) error {
	if offset < 2 && bytes.IndexByte(b[:min(len(b), 2-offset)], 0) >= 0 {
		return ErrZeroByte
	}
	return nil
}
