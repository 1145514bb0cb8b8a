package repl

import (
	"io"
	"strings"

	tty "dmalloc/internal/core/terminal"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// Listing describes how to print a list of unbounded length.
type Listing[T any] struct {
	Name    string // of one item; the JSON field is its plural
	Columns []string
	Right   []bool
	Row     func(T) []string
	Show    func(column, cell string) string // formats a cell of the table; may be nil
	Paint   func(column, cell string) string // colors a cell of the table; nil means Shell.Paint
	Key     func() []string                  // explains the marks in the rows so far, above a table that needs paging; may be nil
}

// Stream prints a list, and returns the number of its items. each produces the list by calling do for every item. A table or CSV is
// printed as the items arrive. JSON must begin with the command's status, so it is collected in a spool and returned in r (REPL6).
func Stream[T any](s *Shell, l Listing[T], each func(do func(T) error) error) (r Result, n int, err error) {
	var add func(T) error // prints one item
	var end func() error  // completes the output
	switch s.Output {
	case "json":
		sp := &format.Spool{}
		r.Fields = []Field{{l.Name + "s", sp}}
		defer func() {
			if err != nil {
				sp.Close()
			}
		}()
		if _, err := io.WriteString(sp, "["); err != nil {
			return Result{}, 0, err
		}
		add = func(x T) error {
			if n > 0 {
				if _, err := io.WriteString(sp, ","); err != nil {
					return err
				}
			}
			_, err := sp.Write(format.JSON(x))
			return err
		}
		end = func() error {
			_, err := io.WriteString(sp, "]")
			return err
		}

	case "csv":
		w := format.NewCSVWriter(s.Console)
		if err := w.Row(l.Columns...); err != nil {
			return Result{}, 0, err
		}
		r.Printed = true
		add = func(x T) error { return w.Row(l.Row(x)...) }
		end = w.Flush

	default:
		t := &streamedTable{columns: l.Columns, right: l.Right, show: l.Show, paint: l.Paint, key: l.Key, sh: s}
		if t.paint == nil {
			t.paint = s.Paint
		}
		r.Printed = true
		add = func(x T) error { return t.add(l.Row(x)) }
		end = func() error {
			err := t.end()
			s.Console.Flush()
			return err
		}
	}

	err = each(func(x T) error {
		if err := add(x); err != nil {
			return err
		}
		n++
		return nil
	})
	endErr := end()
	if err == nil {
		err = endErr
	}
	if err != nil {
		return Result{}, n, err
	}
	return r, n, nil
}

// streamedTable is a table of unknown length. The first page determines the column widths. On a terminal, a later row
// that would not fit begins a new first page, with its own header and widths.
type streamedTable struct {
	sh      *Shell
	columns []string
	right   []bool
	show    func(column, cell string) string
	paint   func(column, cell string) string
	key     func() []string
	width   int        // of the terminal when the first page was printed, or 0
	rows    [][]string // the first page, until it is printed
	widths  []int      // of the columns; nil until then
}

func (g *streamedTable) add(row []string) error {
	format.ShowCells(row, g.columns, g.show)
	if g.widths != nil && g.fits(row) {
		return format.WriteRow(g.sh.Console, row, g.widths, g.right)
	}

	g.widths = nil
	g.rows = append(g.rows, row)
	if len(g.rows) == PageRows {
		return g.printFirstPage()
	}
	return nil
}

// fits reports whether a row fits the terminal in the columns of the first page.
func (g *streamedTable) fits(row []string) bool {
	if g.width == 0 {
		return true
	}
	widths := format.Widths(g.columns, [][]string{row})
	for j := range widths {
		widths[j] = max(widths[j], g.widths[j])
	}
	return format.Overhang(widths, g.width) <= 0
}

func (g *streamedTable) printFirstPage() error {
	g.width = g.sh.Console.Width()
	g.widths = format.Widths(g.columns, g.rows)
	rows := g.rows
	g.rows = nil
	if err := g.printKey(len(rows)); err != nil {
		return err
	}
	return format.WriteTable(g.sh.Console, g.columns, rows, g.right, g.width, g.paint)
}

// printKey prints the key above a number of rows, if the notes below them would not be on the first screen.
func (g *streamedTable) printKey(rows int) error {
	if g.key == nil {
		return nil
	}

	const otherRows = 4 // the header, the totals, a wrapped note, and the pager's prompt
	lines := g.key()
	_, height := terminalSize(g.sh.Options.Out)
	if len(lines) == 0 || height == 0 || rows+len(lines)+otherRows <= height {
		return nil
	}
	_, err := io.WriteString(g.sh.Console, tty.Fold(strings.Join(lines, "\n"), g.width)+"\n")
	return err
}

func (g *streamedTable) end() error {
	if g.widths == nil && len(g.rows) > 0 {
		return g.printFirstPage()
	}
	return nil
}

// SizeColumn returns a Result.Show function that formats the column "size" with units on a terminal.
func (s *Shell) SizeColumn() func(column, cell string) string {
	return s.OnTerminal(format.Sizes(message.SizeText, "size"))
}

// OnTerminal returns show if the output is a terminal, and otherwise nil, so that a size stays one word for scripts.
func (s *Shell) OnTerminal(show func(column, cell string) string) func(column, cell string) string {
	if s.Console.outIsTerminal {
		return show
	}
	return nil
}

// ForPeople reports whether results go to a terminal as text or tables. Only then may a command show more, or less, than a script gets.
func (s *Shell) ForPeople() bool {
	return s.Output == "table" && s.Console.Width() > 0
}

// PageRows is how many rows of a listing are requested at once.
const PageRows = 1000
