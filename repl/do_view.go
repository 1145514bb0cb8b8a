package repl

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

func viewVerbs() []verb {
	return []verb{
		{name: "sql", forms: []string{"QUERY"}, run: (*Shell).sql, effects: []effect{noChange},
			does:     "run a read-only query on this node's page table",
			more:     "The page table is a SQLite database on each node. It covers only the companies that this node owns or used to own; `t` lists the whole heap. Its tables are companies, owners, nodes, extents, spans, log, leases, watches and documents, and its views are allocations and blocks. `sql select sql from sqlite_master` prints their columns.",
			examples: []string{"sql select * from sqlite_master", "sql select address, mode, holder from leases", "sql select holder, count(*) from leases group by holder"}},
		{name: "log", forms: []string{"[COMPANY] [COUNT]"}, run: (*Shell).log, effects: []effect{noChange},
			does:     "list the recent operations of one or all companies",
			more:     "Without COMPANY, the list covers every company that this node knows. COUNT defaults to 20. The prefix S1 means that node 1 was the company's leader at the time.",
			examples: []string{"log", "log 1", "log 1 100"}},
		{name: "trace", forms: []string{"[on|off]"}, run: (*Shell).trace, effects: []effect{noChange},
			does:     "print every message that a command causes",
			more:     "Each line shows the time, the operation, source -> target, the final target, and the size.",
			examples: []string{"trace on", "trace off"}},
		sysdumpVerb(),
		{name: "stats", forms: []string{""}, run: (*Shell).stats, effects: []effect{noChange},
			does:     "show operation counts, latencies and counters",
			more:     "Latencies are in microseconds, for each operation and for each stage of a request. p50 is the median and p99 is the 99th percentile.",
			examples: []string{"stats"}},
	}
}

// sql runs a query that it does not understand.
func (s *Shell) sql(c *call) (result, error) {
	if strings.TrimSpace(c.tail) == "" {
		return result{}, c.usage("missing QUERY for `sql`")
	}
	found, err := s.adminHeap().SQL(c.ctx, c.tail)
	if err != nil && strings.Contains(err.Error(), "no such table") { // SQLite has no separate code for this
		err = message.Errorf(message.CodeOf(err), "%v; `sql` reads only the page table (see `h sql`); to read a key-value table, use `kv ls TABLE`", err)
	}
	if err != nil {
		return result{}, err
	}
	r := result{columns: found.Columns, literal: true, empty: "no rows"}
	r.fields = []field{{"columns", format.NonNil(found.Columns)}, {"rows", format.NonNil(found.Rows)}}
	if found.More {
		r.fields = append(r.fields, field{"more", true})
		r.note = fmt.Sprintf("only the first %d rows are shown; narrow the query for the rest", len(found.Rows))
	}
	r.right = make([]bool, len(found.Columns))
	for _, row := range found.Rows {
		cells := make([]string, len(found.Columns))
		for i := range min(len(cells), len(row)) {
			cells[i] = format.Plain(row[i])
			switch row[i].(type) {
			case int64, float64, uint64, int:
				r.right[i] = true
			}
		}
		r.rows = append(r.rows, cells)
	}
	return r, nil
}

// logDefault is how many operations are shown unless a count is given.
const logDefault, logMost = 20, 100_000

func (s *Shell) log(c *call) (result, error) {
	company, count, all := message.CompanyID(0), logDefault, true
	var err error
	if len(c.args) > 0 {
		all = false
		if company, err = parseCompany(c.args[0].text); err != nil {
			return result{}, err
		}
	}
	if len(c.args) > 1 {
		if count, err = parseCount(c.args[1].text); err != nil {
			return result{}, err
		}
		if count > logMost {
			return result{}, message.Errorf(message.InvalidArgument, "COUNT is %d, but the limit is %d", count, logMost)
		}
	}
	lines, err := s.adminHeap().Log(c.ctx, company, all, count)
	if err != nil {
		return result{}, err
	}
	type entry struct {
		message.LogLine
		Line string `json:"line"`
	}
	entries := make([]entry, len(lines))
	r := result{columns: []string{"company", "index", "operation", "size"}, right: []bool{true, true, false, true}, show: s.sizeColumn(), empty: "no operations yet"}
	for i, l := range lines {
		entries[i] = entry{l, l.String()}
		size := ""
		if l.Size > 0 {
			size = format.Plain(l.Size)
		}
		r.rows = append(r.rows, []string{l.Company.String(), format.Plain(l.Index), entries[i].Line, size})
	}
	r.fields = []field{{"log", entries}}
	return r, nil
}

func (s *Shell) trace(c *call) (result, error) {
	if len(c.args) > 0 {
		on, err := parseSwitch("trace", c.args[0].text)
		if err != nil {
			return result{}, err
		}
		s.tracing = on
	}
	return result{text: "trace " + format.OnOff(s.tracing) + "\n", fields: []field{{"trace", format.OnOff(s.tracing)}}}, nil
}

func parseSwitch(name, word string) (bool, error) {
	if err := oneOf(name, word, []string{"on", "off"}); err != nil {
		return false, err
	}
	return word == "on", nil
}

// stats shows each node's operations, the stages they pass, and its counters.
func (s *Shell) stats(c *call) (result, error) {
	nodes, err := s.adminHeap().Stats(c.ctx)
	if err != nil {
		return result{}, err
	}
	nodes = slices.Clone(format.NonNil(nodes))
	slices.SortStableFunc(nodes, func(a, b message.NodeStats) int { return cmp.Compare(a.Node, b.Node) })
	r := result{fields: []field{{"stats", nodes}}, columns: []string{"node", "kind", "name", "count", "p50_us", "p99_us", "max_us"},
		right: []bool{true, false, false, true, true, true, true}, narrow: narrowStats, empty: "no statistics yet"}
	for _, n := range nodes {
		latencies := func(kind string, of map[string]message.Latency) {
			for _, name := range slices.Sorted(maps.Keys(of)) {
				if l := of[name]; l.Count > 0 {
					r.rows = append(r.rows, []string{n.Node.String(), kind, name, format.Plain(l.Count), micro(l.P50), micro(l.P99), micro(l.Max)})
				}
			}
		}
		latencies("operation", n.Operations)
		latencies("stage", n.Stages)
		for _, x := range n.Counters {
			if x.Value > 0 {
				r.rows = append(r.rows, []string{n.Node.String(), "counter", x.Name, format.Plain(x.Value), "", "", ""})
			}
		}
		if percent, ok := oneRound(n.Counters); ok {
			r.rows = append(r.rows, []string{n.Node.String(), "share", "register_reads_one_round_percent", percent, "", "", ""})
		}
	}
	return r, nil
}

// oneRound is how many of a hundred reads of registers took one round only, because the quorum agreed; false
// where there were no reads.
func oneRound(counters []message.Counter) (percent string, ok bool) {
	var reads, fast uint64
	for _, x := range counters {
		switch x.Name {
		case "register_reads":
			reads = x.Value
		case "register_reads_one_round":
			fast = x.Value
		}
	}
	if reads == 0 {
		return "", false
	}
	return strconv.FormatFloat(100*float64(fast)/float64(reads), 'f', 1, 64), true
}

func micro(us float64) string { return strconv.FormatFloat(us, 'f', 1, 64) }
