package repl

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"dmalloc/message"
)

// layout is a table on its way to a terminal. A command whose table may be too wide lists steps that make it narrower
// without losing information. Pipes and files have no width, so scripts always get every column.
type layout struct {
	columns []string
	right   []bool
	rows    [][]string
	footer  []string // lines below the table
	next    *layout  // a second table
}

// writeResult prints the rows of r, after as many of its narrowing steps as the terminal requires.
func (s *Shell) writeResult(r result) error {
	width := s.con.width()
	l := &layout{columns: r.columns, right: r.right, rows: r.rows}
	for _, row := range l.rows {
		showCells(row, l.columns, r.shownCell)
	}
	for _, step := range r.narrow {
		if overhang(widths(l.columns, l.rows), width) > 0 {
			step(l)
		}
	}
	for ; l != nil; l = l.next {
		if err := writeTable(s.con, l.columns, l.rows, l.right, width, s.paint); err != nil {
			return err
		}
		below := ""
		for _, line := range l.footer {
			below += wrap(escape(line, false), width) + "\n"
		}
		if l.next != nil {
			below += "\n"
		}
		if _, err := io.WriteString(s.con, below); err != nil {
			return err
		}
	}
	return nil
}

// remove deletes a column and returns its cells.
func (l *layout) remove(column string) (cells []string) {
	j := slices.Index(l.columns, column)
	for i, row := range l.rows {
		cells, l.rows[i] = append(cells, row[j]), slices.Concat(row[:j], row[j+1:])
	}
	l.columns = slices.Concat(l.columns[:j], l.columns[j+1:])
	if j < len(l.right) {
		l.right = slices.Concat(l.right[:j], l.right[j+1:])
	}
	return cells
}

// edit changes the header and the cells of a column.
func (l *layout) edit(column, header string, change func(row int, cell string) string) {
	j := slices.Index(l.columns, column)
	l.columns[j] = header
	for i, row := range l.rows {
		row[j] = change(i, row[j])
	}
}

// uniform reports whether a column has the same cell in every row.
func (l *layout) uniform(column string) bool {
	j := slices.Index(l.columns, column)
	return !slices.ContainsFunc(l.rows, func(row []string) bool { return row[j] != l.rows[0][j] })
}

// toFooter moves columns of a table of nodes below it, with one line for all nodes that have the same values.
func (l *layout) toFooter(separator string, columns ...string) {
	values := make([]string, len(l.rows))
	for _, column := range columns {
		for i, cell := range l.remove(column) {
			if cell != "" {
				values[i] += separator + column + " " + cell
			}
		}
	}
	l.groupNodes("%s: %s", named(values, func(v string) string { return strings.TrimPrefix(v, separator) }))
}

// groupNodes adds a footer line for each distinct value. values has an element for each row, and format receives the
// nodes and their value.
func (l *layout) groupNodes(format string, values []string) {
	for first, v := range values {
		if v == "" || slices.Index(values, v) < first {
			continue
		}
		var ids []string
		for i, row := range l.rows {
			if values[i] == v {
				ids = append(ids, row[0])
			}
		}
		nodes := "nodes " + strings.Join(ids, ",")
		if len(ids) == 1 {
			nodes = "node " + ids[0]
		} else if len(ids) == len(l.rows) {
			nodes = "each node"
		}
		l.footer = append(l.footer, fmt.Sprintf(format, nodes, v))
	}
}

// shortUnits abbreviates the units of message.SizeText, as `top` does.
var shortUnits = strings.NewReplacer(" bytes", "B", " byte", "B", " KiB", "K", " MiB", "M", " GiB", "G", " TiB", "T")

// shorten abbreviates the sizes in every cell.
func (l *layout) shorten() {
	for _, column := range l.columns {
		l.edit(column, column, func(_ int, cell string) string { return shortUnits.Replace(cell) })
	}
}

// The narrowing steps of each command, in the order in which they are tried.
var (
	narrowWho = []func(*layout){func(l *layout) {
		if start, size := l.remove("allocation")[0], l.remove("size")[0]; start != "" {
			l.footer = append(l.footer, fmt.Sprintf("in the allocation of %s at %s", size, start))
		}
	}}

	narrowNodes = []func(*layout){
		func(l *layout) {
			reports := l.remove("detector")
			for i, cell := range l.remove("for") {
				if d, err := time.ParseDuration(cell); err == nil {
					reports[i] += " for " + d.Round(time.Second).String() // whole seconds, so that more nodes share a line
				}
			}
			l.groupNodes("the failure detectors have reported %s as %s", reports)
			if l.uniform("cache") {
				l.toFooter(" ", "cache")
			}
		},
		func(l *layout) {
			address := slices.Index(l.columns, "address")
			l.edit("http", "http", func(i int, cell string) string {
				if port := strings.LastIndexByte(cell, ':'); port > 0 && strings.HasPrefix(l.rows[i][address], cell[:port+1]) {
					return cell[port:] // on the same host as address
				}
				return cell
			})
		},
		(*layout).shorten,
	}

	narrowCompanies = []func(*layout){
		func(l *layout) {
			l.remove("limit")
			l.footer = append(l.footer, "each company covers "+message.SizeText(message.WindowSize)+" of addresses, starting at its base")
		},
		func(l *layout) {
			l.shorten()
			capacity := l.remove("capacity")
			l.edit("used", "used/capacity", func(i int, cell string) string { return strings.Trim(cell+"/"+capacity[i], "/") })
			l.edit("allocations", "allocs", func(_ int, cell string) string { return cell })
		},
		func(l *layout) { l.columns[0] = "id" },
	}

	narrowMemory = []func(*layout){
		func(l *layout) { l.toFooter(", ", "limit", "heap_limit", "cache_limit") },
		(*layout).shorten,
		func(l *layout) {
			l.toFooter(", ", slices.DeleteFunc(slices.Clone(l.columns[2:]), func(c string) bool { return !l.uniform(c) })...)
		},
	}

	narrowSnapshots = []func(*layout){
		func(l *layout) {
			l.edit("allocations", "allocs", func(_ int, cell string) string { return cell })
			for _, column := range []string{"size", "alone"} { // not shorten, which would also change the notes
				l.edit(column, column, func(_ int, cell string) string { return shortUnits.Replace(cell) })
			}
		},
		func(l *layout) {
			day, _, _ := strings.Cut(l.rows[0][1], " ")
			if !slices.ContainsFunc(l.rows, func(row []string) bool { return !strings.HasPrefix(row[1], day) }) {
				l.edit("taken", "taken", func(_ int, cell string) string { return cell[len(day)+1:] })
				l.footer = append(l.footer, "each snapshot was taken on "+day)
			}
		},
		func(l *layout) {
			if l.uniform("copies") {
				l.footer = append(l.footer, "each snapshot has "+l.remove("copies")[0]+" copies")
			}
		},
	}

	// Counters have the longest names and no latencies, so they get a table of their own.
	narrowStats = []func(*layout){func(l *layout) {
		counters := &layout{columns: []string{"node", "counter", "value"}, right: []bool{true, false, true}}
		l.rows = slices.DeleteFunc(l.rows, func(row []string) bool {
			if row[4] == "" {
				counters.rows = append(counters.rows, []string{row[0], row[2], row[3]})
			}
			return row[4] == ""
		})
		if len(l.rows) == 0 {
			*l = *counters
		} else if len(counters.rows) > 0 {
			l.next = counters
		}
	}}
)
