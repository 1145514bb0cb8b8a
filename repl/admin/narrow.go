package admin

import (
	"slices"
	"strings"
	"time"

	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// narrowNodes are the steps that narrow the table of `nodes`, in the order in which they are tried.
var narrowNodes = []func(*format.Layout){
	// Move the failure detectors' reports below the table, and also the cache if it is the same on all nodes.
	func(l *format.Layout) {
		reports := l.Remove("detector")
		for i, cell := range l.Remove("for") {
			if d, err := message.ParseDuration(cell); err == nil {
				reports[i] += " for " + d.Round(time.Second).String() // whole seconds, so that more nodes share a line
			}
		}
		l.GroupNodes("the failure detectors have reported %s as %s", reports)
		if l.Uniform("cache") {
			l.ToFooter(" ", "cache")
		}
	},
	// Show only the port of an HTTP address that is on the same host as the node's address.
	func(l *format.Layout) {
		address := slices.Index(l.Columns, "address")
		l.Edit("http", "http", func(i int, cell string) string {
			colon := strings.LastIndexByte(cell, ':')
			sameHost := colon > 0 && strings.HasPrefix(l.Rows[i][address], cell[:colon+1])
			if sameHost {
				return cell[colon:]
			}
			return cell
		})
	},
	(*format.Layout).Shorten,
}

// narrowCompanies are the steps that narrow the table of `companies`, in the order in which they are tried.
var narrowCompanies = []func(*format.Layout){
	func(l *format.Layout) { // replace the column "limit" with a footnote
		l.Remove("limit")
		l.Footer = append(l.Footer, "each company covers "+message.SizeText(message.WindowSize)+" of addresses, starting at its base")
	},
	func(l *format.Layout) { // merge "used" and "capacity", and abbreviate
		l.Shorten()
		capacity := l.Remove("capacity")
		l.Edit("used", "used/capacity", func(i int, cell string) string { return strings.Trim(cell+"/"+capacity[i], "/") })
		l.Edit("allocations", "allocs", func(_ int, cell string) string { return cell })
	},
	func(l *format.Layout) { l.Columns[0] = "id" },
}

// narrowMemory are the steps that narrow the table of `memory`, in the order in which they are tried.
var narrowMemory = []func(*format.Layout){
	func(l *format.Layout) { l.ToFooter(", ", "limit", "heap_limit", "cache_limit") },
	(*format.Layout).Shorten,
	func(l *format.Layout) {
		varies := func(column string) bool { return !l.Uniform(column) }
		uniform := slices.DeleteFunc(slices.Clone(l.Columns[2:]), varies) // "node" and "resident" always stay
		l.ToFooter(", ", uniform...)
	},
}

// narrowStats are the steps that narrow the table of `stats`, in the order in which they are tried.
// Counters have the longest names and no latencies, so they get a table of their own.
var narrowStats = []func(*format.Layout){func(l *format.Layout) {
	const node, name, count, p50 = 0, 2, 3, 4 // columns of the wide table

	counters := &format.Layout{Columns: []string{"node", "counter", "value"}, Right: []bool{true, false, true}}
	l.Rows = slices.DeleteFunc(l.Rows, func(row []string) bool {
		isCounter := row[p50] == ""
		if isCounter {
			counters.Rows = append(counters.Rows, []string{row[node], row[name], row[count]})
		}
		return isCounter
	})

	if len(l.Rows) == 0 {
		*l = *counters
	} else if len(counters.Rows) > 0 {
		l.Next = counters
	}
}}
