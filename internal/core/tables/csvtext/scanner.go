package csvtext

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
)

// MaxCells bounds the memory of a row. It is the width of an Excel sheet.
const MaxCells = 16384

// ErrTooLong is the error of a row that exceeds the limit of a Scanner.
var ErrTooLong = errors.New("the row is too long")

// Dialect is how the lines of a file divide into cells.
type Dialect struct {
	Delimiter byte
	Quoting   string // a value of the option Quote, such as DoubleQuotes, Escapes or None
	Padded    bool   // spaces around a cell are not part of it
}

// Scanner splits lines into cells. encoding/csv cannot turn quoting off, bound a row, or tell which cells were quoted. For each
// row, the caller calls NextLine, and passes the line to Split unless it wants to skip it.
type Scanner struct {
	Dialect
	In    *bufio.Reader
	Limit int // the largest size of a row, in bytes

	Line int    // the number of the last line that was read
	crlf bool   // that line ended with CR and LF
	long []byte // a line that exceeds the buffer of In

	// The current row. NextLine begins it, and Split fills in its cells.
	Start int    // its first line
	size  int    // the bytes of its lines so far, which Limit bounds
	text  []byte // the contents of its cells, one after the other
	Cells []string
	Spans []Span // one for each cell
}

// Span is how a cell was written.
type Span struct {
	end     int // the offset in Scanner.text at which the cell ends
	Line    int // the line on which the cell begins
	Quoted  bool
	Bare    bool // it contains a quote but is not quoted
	Trimmed bool // the spaces around it were removed
	Escaped bool // it had backslash escapes
	Null    bool // it was \N, and is now empty
	CRLF    bool // it spans lines, and a CRLF inside it became LF
}

// quoteError is the error for a cell whose quotes or escapes are invalid in the dialect.
type quoteError struct {
	line, column int
	problem      string
	backslash    bool // a backslash precedes the quote that seemed to close the cell
}

// cellError returns the error for the cell that is being read, which is on the given line.
func (s *Scanner) cellError(line int, problem string) *quoteError {
	return &quoteError{line: line, column: len(s.Spans) + 1, problem: problem}
}

func (e *quoteError) Error() string {
	return fmt.Sprintf("line %d, column %d: %s", e.line, e.column, e.problem)
}

// NextLine returns the first line of a row, without its end. It is valid until the next call.
func (s *Scanner) NextLine() ([]byte, error) {
	s.Start = s.Line + 1
	s.size = 0
	return s.readLine()
}

// readLine returns the next line of the current row, without its end.
func (s *Scanner) readLine() ([]byte, error) {
	line, err := s.In.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) { // collect a long line in s.long
		s.long = append(s.long[:0], line...)
		for errors.Is(err, bufio.ErrBufferFull) && s.size+len(s.long) <= s.Limit {
			line, err = s.In.ReadSlice('\n')
			s.long = append(s.long, line...)
		}
		line = s.long
	}

	s.size += len(line)
	if s.size > s.Limit {
		return nil, ErrTooLong
	}
	lastLineUnterminated := err != nil && len(line) > 0 && errors.Is(err, io.EOF)
	if err != nil && !lastLineUnterminated {
		return nil, err
	}

	s.Line++
	line = bytes.TrimSuffix(line, []byte("\n"))
	line, s.crlf = bytes.CutSuffix(line, []byte("\r"))
	return line, nil
}

// Split sets Cells and Spans to the row that begins with line. It reads further lines if a cell continues on them.
func (s *Scanner) Split(line []byte) (err error) {
	s.text = s.text[:0]
	s.Spans = s.Spans[:0]
	quote := byte('"')
	if s.Quoting == SingleQuotes {
		quote = '\''
	}

	for more := true; more; {
		if len(s.Spans) == MaxCells {
			return invalid("line %d: the row has more than %d cells", s.Start, MaxCells)
		}

		c := Span{Line: s.Line}
		if s.Padded && bytes.HasPrefix(line, []byte(" ")) {
			line = bytes.TrimLeft(line, " ")
			c.Trimmed = true
		}

		// Read the escaped or quoted part of the cell, which may continue on further lines.
		switch {
		case s.Quoting == Escapes:
			line, err = s.unescape(line, &c)
		case s.Quoting != None && len(line) > 0 && line[0] == quote:
			c.Quoted = true
			line, err = s.unquote(line[1:], quote, &c)
		}
		if err != nil {
			return err
		}

		// Read the rest of it, up to the delimiter.
		var cell []byte
		cell, line, more = bytes.Cut(line, []byte{s.Delimiter})
		switch {
		case c.Quoted && len(cell) > 0:
			err := s.cellError(c.Line, "the quoted cell is not closed, or text follows its closing quote")
			err.backslash = bytes.HasSuffix(s.text, []byte(`\`))
			return err
		case s.Quoting != None && bytes.IndexByte(cell, quote) >= 0:
			c.Bare = true
			// In a cell such as ` "a, b"`, the delimiter has split what was meant as one quoted cell, and left an odd quote.
			beginsWithQuote := bytes.TrimLeft(cell, " ")[0] == quote
			if beginsWithQuote && bytes.Count(cell, []byte{quote})%2 == 1 {
				return s.cellError(c.Line, "a space precedes the quote that opens the cell")
			}
		}
		if s.Padded && bytes.HasSuffix(cell, []byte(" ")) {
			cell = bytes.TrimRight(cell, " ")
			c.Trimmed = true
		}
		s.text = append(s.text, cell...)
		c.end = len(s.text)
		s.Spans = append(s.Spans, c)
	}

	// All cells share one allocation.
	text := string(s.text)
	from := 0
	s.Cells = s.Cells[:0]
	for _, c := range s.Spans {
		s.Cells = append(s.Cells, text[from:c.end])
		from = c.end
	}
	return nil
}

// unquote appends a quoted cell to s.text, and returns what follows it on its last line. line begins after the opening quote.
func (s *Scanner) unquote(line []byte, quote byte, c *Span) (rest []byte, err error) {
	special := string(rune(quote))
	if s.Quoting == backslashQuotes {
		special += `\`
	}

	for {
		i := bytes.IndexAny(line, special)
		if i < 0 { // the cell continues on the next line
			s.text = append(s.text, line...)
			s.text = append(s.text, '\n')
			c.CRLF = c.CRLF || s.crlf
			line, err = s.readLine()
			if errors.Is(err, io.EOF) {
				return nil, s.cellError(c.Line, "the quoted cell is not closed")
			}
			if err != nil {
				return nil, err
			}
			continue
		}

		s.text = append(s.text, line[:i]...)
		line = line[i:]
		escapedQuote := len(line) > 1 && line[1] == quote // "" or \"
		escapedBackslash := len(line) > 1 && line[0] == '\\' && line[1] == '\\'
		switch {
		case escapedQuote || escapedBackslash:
			s.text = append(s.text, line[1])
			line = line[2:]
		case line[0] == quote:
			return line[1:], nil
		default: // an ordinary backslash
			s.text = append(s.text, '\\')
			line = line[1:]
		}
	}
}

// unescape appends a cell with backslash escapes to s.text, and returns what follows it on its last line.
func (s *Scanner) unescape(line []byte, c *Span) (rest []byte, err error) {
	if rest, ok := bytes.CutPrefix(line, []byte(`\N`)); ok && (len(rest) == 0 || rest[0] == s.Delimiter) {
		c.Null = true
		return rest, nil
	}

	unknown := func() error {
		return s.cellError(s.Line, "a backslash does not begin a known escape")
	}
	for len(line) > 0 && line[0] != s.Delimiter {
		if line[0] != '\\' {
			s.text = append(s.text, line[0])
			line = line[1:]
			continue
		}

		c.Escaped = true
		if len(line) == 1 { // a backslash at the end of the line, which is how MySQL writes a newline in a cell
			s.text = append(s.text, '\n')
			line, err = s.readLine()
			if errors.Is(err, io.EOF) {
				return nil, unknown()
			}
			if err != nil {
				return nil, err
			}
			continue
		}

		const letters, meanings = `bfnrtv0\`, "\b\f\n\r\t\v\x00\\"
		switch i := strings.IndexByte(letters, line[1]); {
		case i >= 0:
			s.text = append(s.text, meanings[i])
		case line[1] == s.Delimiter:
			s.text = append(s.text, s.Delimiter)
		default:
			return nil, unknown()
		}
		line = line[2:]
	}
	return line, nil
}

// ExplainQuotes adds advice to an error of Split.
func ExplainQuotes(err error, quoting string) error {
	var e *quoteError
	switch {
	case !errors.As(err, &e):
		return err
	case quoting == Escapes:
		return invalid(`%s; write it twice, or set the option "quote" to none if backslashes are ordinary characters`, e)
	case e.backslash && quoting == DoubleQuotes:
		return invalid(`%s; set the option "quote" to backslash if \" stands for a quote inside a cell`, e)
	}
	return invalid(`%s; write a quote inside a quoted cell as two quotes, `+
		`or set the option "quote" to none if quotes are ordinary characters`, e)
}

// TrimBlankEnd leaves out the blank cells at the end of a row.
func TrimBlankEnd(cells []string) []string {
	for len(cells) > 0 && IsBlank(cells[len(cells)-1]) {
		cells = cells[:len(cells)-1]
	}
	return cells
}
