package tablefile

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"dmalloc/internal/core/text"
	"dmalloc/message"
)

// sampleSize is how much of a file's beginning decides its format, its delimiter and its header. If the rows are long, the sample
// grows up to maxSample, which holds two of the largest values. Each dialect that is tried makes copies of it.
const (
	sampleSize = 64 << 10
	maxSample  = 2 << 20
)

// input is one pass over a file. Its Reader returns the text as UTF-8, whatever the encoding of the file.
type input struct {
	*bufio.Reader
	source   Source
	sample   []byte // a copy of the beginning, with LF for each line end that is a CR
	whole    bool   // the sample is the whole file
	empty    bool   // the file has only white space
	format   string // CSV or JSONLines
	crEnds   bool   // lines end with a lone CR, which Reader translates
	encoding string // the legacy encoding that is being decoded, or ""
}

// signatures lists the magic numbers of binary formats that users mistake for CSV.
var signatures = []struct{ prefix, problem string }{
	{"PK\x03\x04", "the file is a spreadsheet workbook or a ZIP archive; save the sheet as CSV"},
	{"\xd0\xcf\x11\xe0", "the file is an Excel workbook; save the sheet as CSV"},
	{"\x1f\x8b", "the file is compressed with gzip; decompress it first"},
	{"\x28\xb5\x2f\xfd", "the file is compressed with zstd; decompress it first"},
}

// CheckSignature refuses a file whose first bytes show that it is not text.
func CheckSignature(head []byte) error {
	for _, s := range signatures {
		if bytes.HasPrefix(head, []byte(s.prefix)) {
			return invalid("%s", s.problem)
		}
	}
	return nil
}

var (
	jsonArray = regexp.MustCompile(`^\[\s*[{\]]`)
	// commentedJSON matches JSON after comments or a Markdown code fence. Such a file is invalid, but its error should be about
	// JSON, and not about a CSV header.
	commentedJSON = regexp.MustCompile("^((#|//|```).*\n\\s*)+{")
)

// lookUpEncoding returns a decoder for the option Encoding. It returns Nop for UTF-8, which is the default.
func lookUpEncoding(name string) (transform.Transformer, error) {
	if name == "" {
		return transform.Nop, nil
	}
	e, err := htmlindex.Get(name)
	if err != nil || e == encoding.Replacement {
		return nil, invalid("unknown encoding %s: "+
			"expected a name such as utf-8, windows-1252, windows-1251, macintosh, shift_jis or gbk", message.Quote(name))
	}
	if e == unicode.UTF8 {
		return transform.Nop, nil
	}
	return e.NewDecoder(), nil
}

// open starts a pass over a file. It decodes the text, takes a sample, and recognizes the line ends and the format.
func open(source Source, doing string, o Options) (*input, error) {
	unmarked, err := lookUpEncoding(o.Encoding)
	if err != nil {
		return nil, err
	}

	raw := bufio.NewReader(source(doing))
	head, err := raw.Peek(4)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if err := CheckSignature(head); err != nil {
		return nil, err
	}

	// Decode the text to UTF-8. A byte-order mark takes precedence over the option Encoding.
	in := &input{source: source, format: CSV}
	if unmarked != transform.Nop {
		in.encoding = o.Encoding
	}
	in.Reader = bufio.NewReaderSize(text.NewReaderOr(raw, unmarked), o.sampleSize)

	sample, err := in.Peek(o.sampleSize)
	if errors.Is(err, text.ErrZeroBytes) {
		return nil, errUnmarked(raw)
	}
	in.whole = errors.Is(err, io.EOF)
	if err != nil && !in.whole {
		return nil, err
	}
	in.sample = bytes.Clone(sample)
	if firstLineEndsWithCR(sample) {
		in.crEnds = true
		in.Reader = bufio.NewReaderSize(crReader{in.Reader}, sampleSize)
		in.sample = bytes.ReplaceAll(sample, []byte("\r"), []byte("\n"))
	}

	// Recognize the format by the first characters. The default is CSV.
	start := bytes.TrimSpace(sample)
	switch {
	case len(start) == 0:
		in.empty = in.whole
	case o.Delimiter != "" || o.Quote != "" || o.Header != "": // only CSV has these options
	case start[0] == '{' || commentedJSON.Match(start):
		in.format = JSONLines
	case jsonArray.Match(start):
		return nil, invalid("the file is a JSON array, but JSON Lines has one object on each line; convert it with jq -c '.[]'")
	}
	return in, nil
}

// firstLineEndsWithCR reports whether the first line end is a CR that is followed by something other than LF.
func firstLineEndsWithCR(sample []byte) bool {
	i := bytes.IndexAny(sample, "\r\n")
	if i < 0 || sample[i] != '\r' {
		return false
	}
	return i+1 < len(sample) && sample[i+1] != '\n'
}

// needsLargerSample reports whether the sample has too few rows to tell a header from data, and may grow.
func (in *input) needsLargerSample(o Options) bool {
	const enoughRows = 8
	if o.sampleSize < maxSample {
		return in.start().LacksRows(o.csv(), enoughRows)
	}
	// Beyond maxSample, grow only to see the first row, and only if there is a single delimiter to try.
	return o.sampleSize < MaxRow && o.Delimiter != "" && in.start().LacksRows(o.csv(), 1)
}

// crReader translates the line ends of old Macintosh files.
type crReader struct{ io.Reader }

func (r crReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	for i, c := range p[:n] {
		if c == '\r' {
			p[i] = '\n'
		}
	}
	return n, err
}

// checkText refuses text that was not decoded correctly. Decoders of legacy encodings mark such places with U+FFFD.
func (in *input) checkText(s string, line, column int) error {
	switch {
	case in.encoding != "" && strings.ContainsRune(s, utf8.RuneError):
		return invalid("%s: the text is not valid in the encoding %s; name another encoding, or save the file as UTF-8",
			Position(line, column), in.encoding)
	case !utf8.ValidString(s):
		return &Question{
			Problem: Position(line, column) + ": the text is not valid UTF-8; save the file as UTF-8, or name its encoding, such as one of the following",
			Option:  "encoding",
			Choices: []Choice{{"windows-1252", "Western European"}, {"windows-1251", "Cyrillic"}, {"shift_jis", "Japanese"}},
		}
	}
	return nil
}

// errUnmarked asks for the encoding of a file that text.ErrZeroBytes refuses.
func errUnmarked(raw *bufio.Reader) error {
	likely := Choice{"utf-16le", "little-endian UTF-16"}
	if first, _ := raw.ReadByte(); first == 0 {
		likely = Choice{"utf-16be", "big-endian UTF-16"}
	}
	return &Question{
		Problem: "the file has zero bytes, as UTF-16 without a byte-order mark does; save it as UTF-8, or name its encoding",
		Option:  "encoding",
		Choices: []Choice{likely},
	}
}

func rowTooLong(line int) error {
	return invalid("line %d: the row is longer than the limit of %s; check it for a missing closing quote",
		line, message.SizeText(MaxRow))
}
