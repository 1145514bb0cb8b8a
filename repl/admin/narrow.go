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
	func(l *format.Layout) {
		address := slices.Index(l.Columns, "address")
		l.Edit("http", "http", func(i int, cell string) string {
			if port := strings.LastIndexByte(cell, ':'); port > 0 && strings.HasPrefix(l.Rows[i][address], cell[:port+1]) {
				return cell[port:] // on the same host as address
			}
			return cell
		})
	},
	(*format.Layout).Shorten,
}

// narrowCompanies are the steps that narrow the table of `companies`, in the order in which they are tried.
var narrowCompanies = []func(*format.Layout){
	func(l *format.Layout) {
		l.Remove("limit")
		l.Footer = append(l.Footer, "each company covers "+message.SizeText(message.WindowSize)+" of addresses, starting at its base")
	},
	func(l *format.Layout) {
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
		l.ToFooter(", ", slices.DeleteFunc(slices.Clone(l.Columns[2:]), func(c string) bool { return !l.Uniform(c) })...)
	},
}

// narrowStats are the steps that narrow the table of `stats`, in the order in which they are tried.
// Counters have the longest names and no latencies, so they get a table of their own.
var narrowStats = []func(*format.Layout){func(l *format.Layout) {
	counters := &format.Layout{Columns: []string{"node", "counter", "value"}, Right: []bool{true, false, true}}
	l.Rows = slices.DeleteFunc(l.Rows, func(row []string) bool {
		if row[4] == "" {
			counters.Rows = append(counters.Rows, []string{row[0], row[2], row[3]})
		}
		return row[4] == ""
	})
	if len(l.Rows) == 0 {
		*l = *counters
	} else if len(counters.Rows) > 0 {
		l.Next = counters
	}
}}
