package tablefile

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"strings"
	"time"

	"dmalloc/internal/core/tables"
	"dmalloc/internal/core/tables/csvtext"
	"dmalloc/message"
)

// The file formats.
const (
	CSV       = "csv"
	JSONLines = "jsonl"
)

// MaxRow is the size limit of one row of a file, in bytes. The largest value can grow to about half of it as text.
const MaxRow = 16 << 20

// keyLimit is the size limit of an encoded key. A stored key also has the table's ID and one byte for the key space.
const keyLimit = message.MaxKey - message.TableID - 1

// Schema is the key type and the value type of a table.
type Schema struct {
	Key  tables.Key
	Type *tables.Type
}

// Row is one key of a table, encoded as it is stored. The value of a document is its JSON.
type Row struct {
	Key, Value []byte
	Deadline   int64 // in Unix milliseconds; 0 if the key does not expire

	Line, Column int // where Read found the key; Column is 0 in JSON Lines
}

// Source returns a reader from the beginning of a file. It is called once for each pass. doing describes the pass for progress
// reports, as in "checking the file".
type Source func(doing string) io.Reader

// File is a CSV or JSON Lines file that is being imported. Each of its methods reads it from the beginning.
type File struct {
	source  Source
	options Options         // Infer fills in Key and Expires
	start   *input          // from the pass of Open; it has the format and a sample of the file's beginning
	header  *csvtext.Header // the one that Infer has found
	notes   []string        // for the Report, from the passes before Read
}

// Open recognizes the format of a file.
func Open(source Source, o Options) (*File, error) {
	if err := o.Check(); err != nil {
		return nil, err
	}

	// Read a sample of the beginning. Double it while it has too few rows to tell a header from data.
	o.sampleSize = sampleSize
	in, err := open(source, "reading the file", o)
	for err == nil && in.format == CSV && in.needsLargerSample(o) {
		o.sampleSize *= 2
		in, err = open(source, "reading the file", o)
	}
	if err != nil {
		return nil, err
	}

	if in.format == JSONLines && (o.Null != nil || o.Comment != "") {
		return nil, invalid(`the file is JSON Lines, but the option "null" and the option "comment" apply only to CSV`)
	}
	return &File{source: source, options: o, start: in}, nil
}

// Read calls each with each row, and stops at the first error. The rows are valid only if it returns nil, because a later row can
// cast doubt on an earlier one.
func (f *File) Read(s Schema, each func(Row) error) (Report, error) {
	if err := checkKeyOption(s, f.options.Key); err != nil {
		return Report{}, err
	}
	switch {
	case f.start.empty:
		return Report{}, nil
	case f.start.format == JSONLines:
		return f.readJSONLines(s, each)
	case s.Type.IsDocument():
		return Report{}, invalid("line 1: expected a JSON object; " +
			"documents can be imported only from JSON Lines, with one document on each line")
	}
	return f.readCSV(s, each)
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

	x.columns = columnsOf(s)
	// The last column is that of the deadlines. Leave it out unless it is needed.
	if !deadlines && !lastFieldLooksLikeDeadline(x.columns) {
		x.columns = x.columns[:len(x.columns)-1]
	}
	_, err = x.out.Write(appendHeader(nil, x.columns))
	return x, err
}

// lastFieldLooksLikeDeadline reports whether the value's last field is called expires, so that Infer would mistake it for the
// deadlines if it were the file's last column. The Writer then keeps the real column of deadlines after it, although that column
// is empty. The last of columns must be the deadline, so the last field is the one before it.
func lastFieldLooksLikeDeadline(columns []column) bool {
	last := columns[len(columns)-2]
	if last.role != field || !exportedDeadline.MatchString(last.name) {
		return false
	}
	return strings.HasPrefix(roughly(columns[0].name), keyName) // Infer does so only in an export, which begins with the key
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
	if len(r.Value) > message.MaxValue {
		return invalid("%s: the value is %d bytes, but the limit is %d", Position(r.Line, 0), len(r.Value), message.MaxValue)
	}
	if len(r.Key) > keyLimit {
		return invalid("%s: the key is %d bytes long, but the limit is %d", Position(r.Line, r.Column), len(r.Key), keyLimit)
	}
	if s.Key.Content {
		sum := sha256.Sum256(r.Value)
		if r.Key != nil && !bytes.Equal(r.Key, sum[:]) {
			return invalid("%s: the value's SHA-256 is %x, which does not match its key; "+
				"to import a changed value, leave its key empty", Position(r.Line, r.Column), sum)
		}
		r.Key = sum[:]
	}
	return nil
}

const deadlineLayout = "2006-01-02T15:04:05.000Z"

func appendDeadline(b []byte, ms int64) []byte {
	return time.UnixMilli(ms).UTC().AppendFormat(b, deadlineLayout)
}

// isExportedDeadline reports whether s is a time exactly as a Writer writes it.
func isExportedDeadline(s string) bool {
	if len(s) != len(deadlineLayout) {
		return false
	}
	_, err := time.ParseInLocation(deadlineLayout, s, time.UTC)
	return err == nil
}

// parseDeadline returns a time in Unix milliseconds. It requires a time zone, because the file may come from anywhere.
func parseDeadline(s string) (int64, error) {
	normalized := strings.ToUpper(strings.TrimSpace(s))
	normalized = strings.Replace(normalized, " ", "T", 1)
	t, err := time.ParseInLocation(time.RFC3339, normalized, time.UTC)
	if err != nil {
		return 0, invalid("invalid deadline %s: expected a time with its zone, such as 2030-01-31T12:00:00Z", message.Quote(s))
	}
	return max(t.UnixMilli(), 1), nil // 0 would mean no deadline
}
