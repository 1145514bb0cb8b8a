package repl

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// Field is one member of a JSON result. A *format.Spool value holds JSON that is already encoded. Field is an alias so that vet
// accepts literals without keys in other packages.
type Field = struct {
	Name  string
	Value any
}

// Result is the outcome of a command, for all three output formats. The comment on a field begins with the formats that use it.
type Result struct {
	Fields      []Field                          // JSON: the members between "ok" and "ms"
	Text        string                           // table: printed instead of the columns, with control characters escaped unless Styled
	Styled      bool                             // Text contains colors, so the command has escaped all user data in it
	Columns     []string                         // CSV, and the table without Text; if empty, made from Fields
	Right       []bool                           // the columns that are right-aligned
	Rows        [][]string                       // plain text; control characters are escaped on output
	Show        func(column, cell string) string // table: formats a cell; may be nil
	Narrow      []func(*format.Layout)           // table: steps that make it fit a narrow terminal
	Footer      []string                         // table: lines below the rows
	Literal     bool                             // table: the user named the columns, so shownCell does not interpret their names
	Note        string                           // table and CSV: a message for standard error
	Empty       string                           // table: the message if there are no rows
	Printed     bool                             // the command has already streamed its rows
	PrintedJSON bool                             // it has also printed its own JSON objects
	Failure     *message.Error                   // the result is printed, but the command counts as failed

	line int // the number of the script's line, which is reported with Failure; 0 if there is none
}

// shownText returns Text, escaped for a terminal (REPL4).
func (r Result) shownText() string {
	if r.Styled {
		return r.Text
	}
	return format.Escape(r.Text, true) // keeps newlines and tabs
}

// shownCell returns a cell as a table shows it. A term, log index, version or revision combines a generation and a number in one
// integer. It is shown as GENERATION:NUMBER, or as the plain number in generation 0.
func (r Result) shownCell(column, cell string) string {
	if n, err := strconv.ParseUint(cell, 10, 64); err == nil && !r.Literal {
		switch column {
		case "term":
			if n == 0 { // terms begin at 1, so no leader has reported one
				return "?"
			}
			return message.TermText(n)
		case "index", "version", "rev":
			return message.IndexText(n)
		}
	}
	if r.Show != nil {
		return r.Show(column, cell)
	}
	return cell
}

// termLegend explains the first term in the table that is shown with a generation. It returns "" if there is none.
func (r Result) termLegend() string {
	j := slices.Index(r.Columns, "term")
	if j < 0 || r.Literal || r.Text != "" {
		return ""
	}
	for _, row := range r.Rows {
		if generation, term, ok := strings.Cut(r.shownCell("term", row[j]), ":"); ok {
			return fmt.Sprintf("%[1]s:%[2]s means term %[2]s of generation %[1]s; see `h generation`", generation, term)
		}
	}
	return ""
}

// Escape escapes control characters for a terminal, as the shell does in its own messages (REPL4). It keeps newlines and tabs.
func Escape(text string) string { return format.Escape(text, true) }

// milliseconds converts a duration to milliseconds with two decimals.
func milliseconds(d time.Duration) float64 {
	return math.Round(float64(d)/float64(time.Millisecond)*100) / 100
}

// WriteJSON prints the one line of a command that has a result, which may include a failure (REPL1).
func WriteJSON(w io.Writer, cmd string, r Result, took time.Duration) error {
	if r.PrintedJSON {
		return nil
	}

	if _, err := fmt.Fprintf(w, `{"cmd":%s,"ok":%t`, format.JSON(cmd), r.Failure == nil); err != nil {
		return err
	}

	if r.Failure != nil {
		r.Fields = append([]Field{{"error", failureOf(r.Failure, r.line)}}, r.Fields...)
	}
	for _, f := range r.Fields {
		if _, err := fmt.Fprintf(w, ",%s:", format.JSON(f.Name)); err != nil {
			return err
		}
		if s, ok := f.Value.(*format.Spool); ok {
			if err := s.CopyTo(w); err != nil {
				return err
			}
		} else if _, err := w.Write(format.JSON(f.Value)); err != nil {
			return err
		}
	}

	_, err := fmt.Fprintf(w, ",\"ms\":%s}\n", format.JSON(milliseconds(took)))
	return err
}

// failure is an error as JSON shows it.
type failure struct {
	Code    string `json:"code"`
	Message string `json:"message"`
	Line    int    `json:"line,omitempty"` // of a script
}

func failureOf(e *message.Error, line int) failure {
	oneLine := strings.NewReplacer("\n  ", "; ", "\n", "; ")
	return failure{Code: e.Code.String(), Message: oneLine.Replace(e.Error()), Line: line}
}

// WriteErrorJSON prints the one line of a command that failed (REPL1).
func WriteErrorJSON(w io.Writer, cmd string, e *message.Error, took time.Duration) error {
	return writeErrorJSON(w, cmd, e, 0, took) // 0 omits the line number
}

func writeErrorJSON(w io.Writer, cmd string, e *message.Error, line int, took time.Duration) error {
	_, err := fmt.Fprintf(w, "{\"cmd\":%s,\"ok\":false,\"error\":%s,\"ms\":%s}\n",
		format.JSON(cmd), format.JSON(failureOf(e, line)), format.JSON(milliseconds(took)))
	return err
}

// ExactField returns a 64-bit number as a decimal string, because JavaScript and jq round JSON numbers above 2^53. It goes at the
// end of a result, in addition to the numeric field.
func ExactField(name string, n uint64) Field { return Field{name, strconv.FormatUint(n, 10)} }

// writeResult prints the rows of r, after as many of its narrowing steps as the terminal requires.
func (s *Shell) writeResult(r Result) error {
	width := s.Console.Width()
	l := &format.Layout{Columns: r.Columns, Right: r.Right, Rows: r.Rows, Footer: r.Footer}
	for _, row := range l.Rows {
		format.ShowCells(row, l.Columns, r.shownCell)
	}

	for _, step := range r.Narrow {
		if format.Overhang(format.Widths(l.Columns, l.Rows), width) > 0 {
			step(l)
		}
	}

	for ; l != nil; l = l.Next { // a narrowing step may have split the table into several
		if err := format.WriteTable(s.Console, l.Columns, l.Rows, l.Right, width, s.Paint); err != nil {
			return err
		}

		below := ""
		for _, line := range l.Footer {
			below += format.Wrap(format.Escape(line, false), width) + "\n"
		}
		if l.Next != nil {
			below += "\n"
		}
		if _, err := io.WriteString(s.Console, below); err != nil {
			return err
		}
	}
	return nil
}

// writeCSV prints a result as a header and rows. Without columns, its fields make one row.
func writeCSV(out io.Writer, r Result) error {
	columns, rows := r.Columns, r.Rows
	var data *format.Spool // the last cell of the row, if it is too large for memory
	if len(columns) == 0 {
		var row []string
		for i, f := range r.Fields {
			columns = append(columns, f.Name)
			if sp, ok := f.Value.(*format.Spool); ok && i == len(r.Fields)-1 {
				data = sp
			} else {
				row = append(row, format.Plain(f.Value))
			}
		}
		rows = [][]string{row}
	}
	if len(columns) == 0 {
		return nil
	}

	w := format.NewCSVWriter(out)
	if err := w.Row(columns...); err != nil {
		return err
	}
	for _, row := range rows {
		var err error
		if data != nil {
			err = w.SpooledRow(row, data)
		} else {
			err = w.Row(row...)
		}
		if err != nil {
			return err
		}
	}
	return w.Flush()
}
