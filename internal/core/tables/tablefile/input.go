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

// lookUpEncoding returns the encoding that the option Encoding names. It returns nil for UTF-8 and for an empty name. Package
// text then detects whether the file is UTF-8 or UTF-16.
func lookUpEncoding(name string) (encoding.Encoding, error) {
	if name == "" {
		return nil, nil
	}
	e, err := htmlindex.Get(name)
	if err != nil || e == encoding.Replacement {
		return nil, invalid("unknown encoding %s: "+
			"expected a name such as utf-8, windows-1252, windows-1251, macintosh, shift_jis or gbk", message.Quote(name))
	}
	if e == unicode.UTF8 {
		return nil, nil
	}
	return e, nil
}

// open starts a pass over a file. It decodes the text, takes a sample, and recognizes the line ends and the format.
func open(source Source, doing string, o Options) (*input, error) {
	legacy, err := lookUpEncoding(o.Encoding)
	if err != nil {
		return nil, err
	}

	r := source(doing)
	raw := bufio.NewReader(r)
	head, err := raw.Peek(4)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if err := CheckSignature(head); err != nil {
		return nil, err
	}

	// Decode the text to UTF-8. A byte-order mark takes precedence over the option Encoding.
	in := &input{source: source, format: CSV}
	r = text.NewReader(raw) // the default, which detects UTF-8 or UTF-16
	if legacy != nil && !hasByteOrderMark(string(head)) {
		r = legacy.NewDecoder().Reader(raw)
		in.encoding = o.Encoding
	}
	in.Reader = bufio.NewReaderSize(r, o.sampleSize)

	sample, err := in.Peek(o.sampleSize)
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

func hasByteOrderMark(head string) bool {
	return strings.HasPrefix(head, "\ufeff") || strings.HasPrefix(head, "\xff\xfe") || strings.HasPrefix(head, "\xfe\xff")
}

// checkText refuses text that was not decoded correctly. Decoders of legacy encodings mark such places with U+FFFD.
func (in *input) checkText(s string, line, column int) error {
	if in.encoding != "" && strings.ContainsRune(s, utf8.RuneError) {
		return invalid("%s: the text is not valid in the encoding %s; name another encoding, or save the file as UTF-8",
			Position(line, column), in.encoding)
	}
	if utf8.ValidString(s) {
		return nil
	}

	// Offer each common encoding that can decode the whole file, with what it makes of the first invalid word.
	word := firstInvalidWord(s)
	q := &Question{
		Problem: Position(line, column) + ": the text is not valid UTF-8, so the file has another encoding " +
			"(if none of these looks right, name another, such as shift_jis, gbk, big5 or euc-kr)",
		Option: "encoding",
	}

	used, err := usedBytes(in.source("looking for the encoding")) // the distinct bytes of the whole file
	if err != nil {
		return err
	}
	for _, name := range []string{"windows-1252", "windows-1250", "windows-1251", "macintosh"} {
		e, _ := htmlindex.Get(name)
		all, _ := e.NewDecoder().String(used)
		if !strings.ContainsRune(all, utf8.RuneError) { // always true for macintosh, which has every byte
			decoded, _ := e.NewDecoder().String(word)
			q.Choices = append(q.Choices, Choice{name, message.Quote(decoded)})
		}
	}
	return q
}

// firstInvalidWord returns the word around the first byte of s that is not valid UTF-8.
func firstInvalidWord(s string) string {
	const context = 20 // the most bytes on each side
	rest := strings.TrimLeftFunc(s, func(r rune) bool { return r != utf8.RuneError })
	at := len(s) - len(rest)
	from := max(at-context, strings.LastIndexAny(s[:at], " ,;\t\"")+1)
	word := s[from:min(len(s), at+context)]
	if end := strings.IndexAny(word, " ,;\t\"\r\n"); end > 0 {
		word = word[:end]
	}
	return word
}

// usedBytes returns each byte that occurs in r once. A single-byte encoding can decode r if it can decode them.
func usedBytes(r io.Reader) (string, error) {
	var seen [256]bool
	var used []byte
	buffered := bufio.NewReaderSize(r, sampleSize)
	for {
		c, err := buffered.ReadByte()
		if errors.Is(err, io.EOF) {
			return string(used), nil
		}
		if err != nil {
			return "", err
		}
		if !seen[c] {
			seen[c] = true
			used = append(used, c)
		}
	}
}

func rowTooLong(line int) error {
	return invalid("line %d: the row is longer than the limit of %s; check it for a missing closing quote",
		line, message.SizeText(MaxRow))
}
