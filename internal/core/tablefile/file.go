package tablefile

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"strings"
	"time"

	"dmalloc/internal/core/table"
	"dmalloc/message"
)

// The file formats.
const (
	CSV       = "csv"
	JSONLines = "jsonl"
)

// MaxRow is the size limit of one row of a file, in bytes. The largest value can grow to about half of it as text.
const MaxRow = 16 << 20

// Schema is the key type and the value type of a table.
type Schema struct {
	Key  table.Key
	Type *table.Type
}

// Row is one key of a table, encoded as it is stored. The value of a document is its JSON.
type Row struct {
	Key, Value []byte
	Deadline   int64 // in Unix milliseconds; 0 if the key does not expire

	Line, Column int // where Read found the key; Column is 0 in JSON Lines
}

// Options says what a file does not say about itself.
type Options struct {
	Key      []string // the columns or members that hold the key
	Encoding string   // such as windows-1252; a byte-order mark takes precedence
	Decimal  string   // the decimal mark: Point or Comma
}

// Check refuses unknown option values.
func (o Options) Check() error {
	if o.Decimal != "" && o.Decimal != Point && o.Decimal != Comma {
		return invalid("invalid decimal mark %s: expected %s or %s", message.Quote(o.Decimal), Point, Comma)
	}
	_, err := lookUpEncoding(o.Encoding)
	return err
}

// Question is the error of a file that can be read in more than one way (TABLEFILE3).
type Question struct {
	Problem string   // names the line and the value
	Option  string   // the option that resolves it: "decimal" or "encoding"
	Choices []Choice // likely values of the option
	Evident string   // the choice that the rest of the file proves, or ""
}

// Choice is a possible answer to a Question.
type Choice struct {
	Value   string // of the option
	Meaning string // what the text in question then means
}

func (q *Question) Error() string {
	all := make([]string, len(q.Choices))
	for i, c := range q.Choices {
		all[i] = fmt.Sprintf("%s for %s", c.Value, c.Meaning)
	}
	return fmt.Sprintf("%s; set the option %q to %s", q.Problem, q.Option, strings.Join(all, ", or "))
}

// Unwrap gives a Question the code InvalidArgument.
func (q *Question) Unwrap() error { return invalid("%s", q.Error()) }

// Answer returns o with the option of the question set to value.
func (q *Question) Answer(o Options, value string) Options {
	if q.Option == "decimal" {
		o.Decimal = value
	} else {
		o.Encoding = value
	}
	return o
}

// Read calls f with each row of a file, which it recognizes as CSV or JSON Lines. It stops at the first error. The rows are valid
// only if it returns nil, because a later row can cast doubt on an earlier one. notes tell the user how the file was understood.
func Read(r io.Reader, s Schema, o Options, f func(Row) error) (notes []string, err error) {
	in, err := open(r, o)
	switch {
	case err != nil || in.empty:
		return nil, err
	case in.format == JSONLines:
		return nil, readJSONLines(in, s, o, f)
	case s.Type.IsDocument():
		return nil, invalid("line 1: expected a JSON object; documents can be imported only from JSON Lines, with one document on each line")
	}
	return readCSV(in, s, o, f)
}

// Writer writes rows to a file.
type Writer struct {
	out     *bufio.Writer
	schema  Schema
	columns []column // nil for JSON Lines
	line    []byte
}

// NewWriter starts a file. deadlines says whether any row will have a deadline, for which CSV needs a column.
func NewWriter(w io.Writer, format string, s Schema, deadlines bool) (*Writer, error) {
	format, err := FormatFor(format, s)
	if err != nil {
		return nil, err
	}
	x := &Writer{out: bufio.NewWriterSize(w, sampleSize), schema: s}
	if format == JSONLines {
		return x, nil
	}
	if x.columns = columnsOf(s); !deadlines {
		x.columns = x.columns[:len(x.columns)-1]
	}
	_, err = x.out.Write(appendHeader(nil, x.columns))
	return x, err
}

// FormatFor validates a format. The default is CSV for a table, and JSON Lines for a namespace.
func FormatFor(format string, s Schema) (string, error) {
	switch documents := s.Type.IsDocument(); {
	case format != "" && format != CSV && format != JSONLines:
		return "", invalid("invalid format %s: expected %s or %s", message.Quote(format), CSV, JSONLines)
	case documents && format == CSV:
		return "", invalid("documents cannot be exported as CSV; use the format %s", JSONLines)
	case documents || format == JSONLines:
		return JSONLines, nil
	}
	return CSV, nil
}

// Write adds a row. The value of a document is its stored form.
func (w *Writer) Write(r Row) (err error) {
	if w.columns == nil {
		w.line, err = appendJSONLine(w.line[:0], w.schema, r)
	} else {
		w.line, err = appendRecord(w.line[:0], w.schema, w.columns, r)
	}
	if err == nil {
		_, err = w.out.Write(w.line)
	}
	return err
}

// Flush ends the file.
func (w *Writer) Flush() error { return w.out.Flush() }

func invalid(format string, args ...any) error {
	return message.Errorf(message.InvalidArgument, format, args...)
}

// Position formats a place in a file for an error message. column is 0 if it is unknown.
func Position(line, column int) string {
	if column == 0 {
		return fmt.Sprintf("line %d", line)
	}
	return fmt.Sprintf("line %d, column %d", line, column)
}

// complete checks the sizes of a row, and derives or verifies the key of a content-addressed value.
func (r *Row) complete(s Schema) error {
	const keyLimit = message.MaxKey - message.TableID - 1
	if len(r.Value) > message.MaxValue {
		return invalid("%s: the value is %d bytes, but the limit is %d", Position(r.Line, 0), len(r.Value), message.MaxValue)
	}
	if len(r.Key) > keyLimit {
		return invalid("%s: the key is %d bytes long, but the limit is %d", Position(r.Line, r.Column), len(r.Key), keyLimit)
	}
	if s.Key.Content {
		sum := sha256.Sum256(r.Value)
		if r.Key != nil && !bytes.Equal(r.Key, sum[:]) {
			return invalid("%s: the value's SHA-256 is %x, which does not match its key; to import a changed value, leave its key empty", Position(r.Line, r.Column), sum)
		}
		r.Key = sum[:]
	}
	return nil
}

func appendDeadline(b []byte, ms int64) []byte {
	return time.UnixMilli(ms).UTC().AppendFormat(b, "2006-01-02T15:04:05.000Z")
}

// parseDeadline requires a time zone, because the file may come from anywhere.
func parseDeadline(s string) (int64, error) {
	t, err := time.ParseInLocation(time.RFC3339, strings.Replace(strings.ToUpper(strings.TrimSpace(s)), " ", "T", 1), time.UTC)
	if err != nil {
		return 0, invalid("invalid deadline %s: expected a time with its zone, such as 2030-01-31T12:00:00Z", message.Quote(s))
	}
	return max(t.UnixMilli(), 1), nil
}
