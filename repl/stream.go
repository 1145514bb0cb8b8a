package repl

import (
	"io"

	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// listing says how things of which there may be many are printed.
type listing[T any] struct {
	name    string // of one; JSON's list has an s behind it
	columns []string
	right   []bool
	row     func(T) []string
	show    func(column, cell string) string // how a table shows a cell; nil: as it is
}

// stream prints the things that each gives, and says how many there were. As a table or CSV they are
// printed as they come; JSON waits in a spool (REPL6).
func stream[T any](s *Shell, l listing[T], each func(do func(T) error) error) (r result, n int, err error) {
	var add func(T) error
	var end func() error
	switch s.output {
	case "json":
		sp := &spool{}
		r.fields = []field{{l.name + "s", sp}}
		defer func() {
			if err != nil {
				sp.close()
			}
		}()
		if _, err := io.WriteString(sp, "["); err != nil {
			return result{}, 0, err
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
		end = func() error { _, err := io.WriteString(sp, "]"); return err }
	case "csv":
		w := newCSVWriter(s.con)
		if err := w.row(l.columns...); err != nil {
			return result{}, 0, err
		}
		r.printed = true
		add = func(x T) error { return w.row(l.row(x)...) }
		end = w.Flush
	default:
		t := &growing{columns: l.columns, right: l.right, show: l.show, sh: s}
		r.printed = true
		add = func(x T) error { return t.add(l.row(x)) }
		end = func() error { err := t.end(); s.con.flush(); return err }
	}
	err = each(func(x T) error {
		if err := add(x); err != nil {
			return err
		}
		n++
		return nil
	})
	if e := end(); err == nil {
		err = e
	}
	if err != nil {
		return result{}, n, err
	}
	return r, n, nil
}

// growing is a table whose length nobody knows: the first page decides how wide the columns are.
type growing struct {
	sh      *Shell
	columns []string
	right   []bool
	show    func(column, cell string) string
	rows    [][]string
	ws      []int
}

func (g *growing) add(row []string) error {
	format.ShowCells(row, g.columns, g.show)
	if g.ws != nil {
		return format.WriteRow(g.sh.con, row, g.ws, g.right)
	}
	g.rows = append(g.rows, row)
	if len(g.rows) == tablePage {
		return g.begin()
	}
	return nil
}

func (g *growing) begin() error {
	g.ws = format.Widths(g.columns, g.rows)
	rows := g.rows
	g.rows = nil
	return format.WriteTable(g.sh.con, g.columns, rows, g.right, g.sh.con.width(), g.sh.paint)
}

func (g *growing) end() error {
	if g.ws == nil && len(g.rows) > 0 {
		return g.begin()
	}
	return nil
}

// sizeColumn shows the column "size" as sizes, to a person.
func (s *Shell) sizeColumn() func(column, cell string) string {
	return s.toPerson(format.Sizes(message.SizeText, "size"))
}

// toPerson is how a table shows cells on a terminal. Elsewhere scripts cut it into columns, and a size stays one number.
func (s *Shell) toPerson(show func(column, cell string) string) func(column, cell string) string {
	if s.con.outTerm {
		return show
	}
	return nil
}

// tablePage is how many allocations are asked for at once.
const tablePage = 1000
