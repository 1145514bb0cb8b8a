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
	Quoting   string
	Padded    bool // spaces around a cell are not part of it
}

// Scanner splits lines into cells. encoding/csv cannot turn quoting off, bound a row, or tell which cells were quoted.
type Scanner struct {
	Dialect
	In    *bufio.Reader
	Limit int // of a row, in bytes

	Line int    // the number of the last line that was read
	crlf bool   // that line ended with CR and LF
	long []byte // a line that exceeds the buffer of In

	Start, size int // the first line of the current row, and its bytes so far
	text        []byte
	Cells       []string
	Spans       []Span // one for each cell
}

// Span is how a cell was written.
type Span struct {
	end, Line int
	Quoted    bool
	Bare      bool // it contains a quote but is not quoted
	Trimmed   bool // it has lost the spaces around it
	Escaped   bool // it had backslash escapes
	Null      bool // it was \N, and is now empty
	CRLF      bool // it has lost the CR of a line end
}

// quoteError is a cell that its dialect cannot explain.
type quoteError struct {
	line, column int
	problem      string
	backslash    bool // a backslash precedes the quote that seemed to close the cell
}

func (e *quoteError) Error() string {
	return fmt.Sprintf("line %d, column %d: %s", e.line, e.column, e.problem)
}

// NextLine returns the first line of a row, without its end. It is valid until the next call.
func (s *Scanner) NextLine() ([]byte, error) {
	s.Start, s.size = s.Line+1, 0
	return s.readLine()
}

func (s *Scanner) readLine() ([]byte, error) {
	line, err := s.In.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		for s.long = append(s.long[:0], line...); errors.Is(err, bufio.ErrBufferFull) && s.size+len(s.long) <= s.Limit; {
			line, err = s.In.ReadSlice('\n')
			s.long = append(s.long, line...)
		}
		line = s.long
	}
	if s.size += len(line); s.size > s.Limit {
		return nil, ErrTooLong
	}
	if err != nil && (len(line) == 0 || !errors.Is(err, io.EOF)) {
		return nil, err
	}
	s.Line++
	line, s.crlf = bytes.CutSuffix(bytes.TrimSuffix(line, []byte("\n")), []byte("\r"))
	return line, nil
}

// Split sets Cells to the row that begins with line.
func (s *Scanner) Split(line []byte) (err error) {
	s.text, s.Spans = s.text[:0], s.Spans[:0]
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
			line, c.Trimmed = bytes.TrimLeft(line, " "), true
		}
		if s.Quoting == Escapes {
			line, err = s.unescape(line, &c)
		} else if c.Quoted = s.Quoting != None && len(line) > 0 && line[0] == quote; c.Quoted {
			line, err = s.unquote(line[1:], quote, &c)
		}
		if err != nil {
			return err
		}
		var cell []byte
		cell, line, more = bytes.Cut(line, []byte{s.Delimiter})
		switch {
		case c.Quoted && len(cell) > 0:
			return &quoteError{c.Line, len(s.Spans) + 1, "the quoted cell is not closed, or text follows its closing quote", bytes.HasSuffix(s.text, []byte(`\`))}
		case s.Quoting != None && bytes.IndexByte(cell, quote) >= 0:
			if c.Bare = true; bytes.TrimLeft(cell, " ")[0] == quote && bytes.Count(cell, []byte{quote})%2 == 1 {
				return &quoteError{c.Line, len(s.Spans) + 1, "a space precedes the quote that opens the cell", false}
			}
		}
		if s.Padded && bytes.HasSuffix(cell, []byte(" ")) {
			cell, c.Trimmed = bytes.TrimRight(cell, " "), true
		}
		s.text = append(s.text, cell...)
		c.end = len(s.text)
		s.Spans = append(s.Spans, c)
	}
	text, from := string(s.text), 0
	s.Cells = s.Cells[:0]
	for _, c := range s.Spans {
		s.Cells, from = append(s.Cells, text[from:c.end]), c.end
	}
	return nil
}

// unquote appends a quoted cell to text, and returns what follows it on its last line.
func (s *Scanner) unquote(line []byte, quote byte, c *Span) (rest []byte, err error) {
	special := string(rune(quote))
	if s.Quoting == backslashQuotes {
		special += `\`
	}
	for {
		i := bytes.IndexAny(line, special)
		if i < 0 {
			s.text, c.CRLF = append(append(s.text, line...), '\n'), c.CRLF || s.crlf
			if line, err = s.readLine(); errors.Is(err, io.EOF) {
				return nil, &quoteError{c.Line, len(s.Spans) + 1, "the quoted cell is not closed", false}
			} else if err != nil {
				return nil, err
			}
			continue
		}
		s.text, line = append(s.text, line[:i]...), line[i:]
		switch {
		case len(line) > 1 && (line[1] == quote || line[0] == '\\' && line[1] == '\\'):
			s.text, line = append(s.text, line[1]), line[2:]
		case line[0] == quote:
			return line[1:], nil
		default:
			s.text, line = append(s.text, '\\'), line[1:]
		}
	}
}

// unescape appends a cell with backslash escapes to text, and returns what follows it on its last line.
func (s *Scanner) unescape(line []byte, c *Span) (rest []byte, err error) {
	if rest, ok := bytes.CutPrefix(line, []byte(`\N`)); ok && (len(rest) == 0 || rest[0] == s.Delimiter) {
		c.Null = true
		return rest, nil
	}
	unknown := func() error {
		return &quoteError{s.Line, len(s.Spans) + 1, "a backslash does not begin a known escape", false}
	}
	for len(line) > 0 && line[0] != s.Delimiter {
		if line[0] != '\\' {
			s.text, line = append(s.text, line[0]), line[1:]
			continue
		}
		if c.Escaped = true; len(line) == 1 { // MySQL escapes the line end itself
			s.text = append(s.text, '\n')
			if line, err = s.readLine(); errors.Is(err, io.EOF) {
				return nil, unknown()
			} else if err != nil {
				return nil, err
			}
		} else if i := strings.IndexByte(`bfnrtv0\`, line[1]); i >= 0 {
			s.text, line = append(s.text, "\b\f\n\r\t\v\x00\\"[i]), line[2:]
		} else if line[1] == s.Delimiter {
			s.text, line = append(s.text, s.Delimiter), line[2:]
		} else {
			return nil, unknown()
		}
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
	return invalid(`%s; write a quote inside a quoted cell as two quotes, or set the option "quote" to none if quotes are ordinary characters`, e)
}

// TrimBlankEnd leaves out the blank cells at the end of a row.
func TrimBlankEnd(cells []string) []string {
	for len(cells) > 0 && IsBlank(cells[len(cells)-1]) {
		cells = cells[:len(cells)-1]
	}
	return cells
}
