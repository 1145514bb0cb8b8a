package format

import (
	"bufio"
	"io"
)

// CSVWriter writes all CSV of the shell. It keeps users' text from acting as a formula in a spreadsheet or as a control
// sequence in a terminal (REPL4). It does its own quoting, because encoding/csv cannot be told to quote a cell.
type CSVWriter struct{ *bufio.Writer }

// NewCSVWriter returns a buffered writer. The caller must flush it.
func NewCSVWriter(w io.Writer) CSVWriter { return CSVWriter{bufio.NewWriter(w)} }

// Row writes one record.
func (w CSVWriter) Row(cells ...string) error {
	w.cells(cells)
	return w.WriteByte('\n') // a bufio.Writer keeps its first error
}

func (w CSVWriter) cells(cells []string) {
	for i, cell := range cells {
		if i > 0 {
			_ = w.WriteByte(',')
		}
		_, _ = w.WriteString(CSVCell(cell))
	}
}

// SpooledRow writes a record that consists of cells, and of one more cell that may be too large for memory. last holds that
// cell, as base64 in double quotes.
func (w CSVWriter) SpooledRow(cells []string, last *Spool) error {
	w.cells(append(cells, "")) // the empty cell produces the comma before the last one
	if err := last.CopyTo(&base64Cell{w: w.Writer}); err != nil {
		return err
	}
	return w.WriteByte('\n')
}

// base64Cell passes on base64 that is already in double quotes. If the base64 begins with +, which a spreadsheet would take for
// a formula, it inserts an apostrophe before it.
type base64Cell struct {
	w       *bufio.Writer
	written int // bytes so far; counted only up to 2, the opening quote and the first digit
}

func (c *base64Cell) Write(p []byte) (int, error) {
	n := 0
	for c.written < 2 && n < len(p) {
		if p[n] == '+' {
			_ = c.w.WriteByte('\'')
		}
		_ = c.w.WriteByte(p[n])
		c.written++
		n++
	}

	rest, err := c.w.Write(p[n:])
	return n + rest, err
}
