package format

import (
	"fmt"
	"slices"
	"strings"
)

// Layout is a table that is about to be printed. If the table is too wide for the terminal, a command can use these methods to
// make it narrower without losing information. Pipes and files have no width, so scripts always get every column.
type Layout struct {
	Columns []string
	Right   []bool // the columns that are right-aligned; may be shorter than Columns
	Rows    [][]string
	Footer  []string // lines below the table
	Next    *Layout  // a second table
}

// Remove deletes a column and returns its cells.
func (l *Layout) Remove(column string) (cells []string) {
	j := slices.Index(l.Columns, column)
	for i, row := range l.Rows {
		cells = append(cells, row[j])
		l.Rows[i] = slices.Concat(row[:j], row[j+1:])
	}
	l.Columns = slices.Concat(l.Columns[:j], l.Columns[j+1:])
	if j < len(l.Right) {
		l.Right = slices.Concat(l.Right[:j], l.Right[j+1:])
	}
	return cells
}

// Edit changes the header and the cells of a column.
func (l *Layout) Edit(column, header string, change func(row int, cell string) string) {
	j := slices.Index(l.Columns, column)
	l.Columns[j] = header
	for i, row := range l.Rows {
		row[j] = change(i, row[j])
	}
}

// Uniform reports whether a column has the same cell in every row.
func (l *Layout) Uniform(column string) bool {
	j := slices.Index(l.Columns, column)
	return !slices.ContainsFunc(l.Rows, func(row []string) bool { return row[j] != l.Rows[0][j] })
}

// ToFooter removes columns from a table that has a row for each node, and shows their values in the footer instead. Nodes that have
// the same values share a line. separator goes between the values on a line.
func (l *Layout) ToFooter(separator string, columns ...string) {
	values := make([]string, len(l.Rows))
	for _, column := range columns {
		for i, cell := range l.Remove(column) {
			if cell != "" {
				values[i] += separator + column + " " + cell
			}
		}
	}
	l.GroupNodes("%s: %s", Map(values, func(v string) string { return strings.TrimPrefix(v, separator) }))
}

// GroupNodes adds a footer line for each distinct value, such as "nodes 0,2: VALUE". values has an element for each row, and the first
// cell of a row must be its node's ID. format is a format string with two verbs, for the nodes and for their value.
func (l *Layout) GroupNodes(format string, values []string) {
	for first, v := range values {
		if v == "" || slices.Index(values, v) < first { // there is no value, or an earlier row has already covered it
			continue
		}

		var ids []string
		for i, row := range l.Rows {
			if values[i] == v {
				ids = append(ids, row[0])
			}
		}

		nodes := "nodes " + strings.Join(ids, ",")
		if len(ids) == 1 {
			nodes = "node " + ids[0]
		} else if len(ids) == len(l.Rows) {
			nodes = "each node"
		}
		l.Footer = append(l.Footer, fmt.Sprintf(format, nodes, v))
	}
}

// ShortUnits abbreviates the units of message.SizeText, as `top` does.
var ShortUnits = strings.NewReplacer(" bytes", "B", " byte", "B", " KiB", "K", " MiB", "M", " GiB", "G", " TiB", "T")

// Shorten abbreviates the sizes in every cell.
func (l *Layout) Shorten() {
	for _, column := range l.Columns {
		l.Edit(column, column, func(_ int, cell string) string { return ShortUnits.Replace(cell) })
	}
}
