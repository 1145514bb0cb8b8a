package admin

import (
	"strings"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// viewVerbs returns the commands that show the cluster's internals.
func viewVerbs() []repl.Verb {
	return []repl.Verb{
		{
			Name:    "sql",
			Forms:   []string{"QUERY"},
			Run:     repl.Partial(sql),
			Effects: []repl.Effect{repl.NoChange},
			Long:    true,
			Does:    "run a read-only query on this node's page table",
			More: "The page table is a SQLite database on each node. It covers only the companies that this node owns or " +
				"used to own. If the result may therefore lack rows, `sql` prints it and fails; `on NODE sql` asks for one " +
				"node's part, and `t` lists the whole heap. Its tables are companies, owners, nodes, extents, spans, log, " +
				"leases, watches and documents, and its views are allocations and blocks. `sql select sql from " +
				"sqlite_master` prints their columns. The table leases includes the shared memory regions that programs " +
				"have mapped, with mapped = 1. The first query that needs the allocations loads them, and they are " +
				"unloaded after five minutes without a query. About 5 million fit.",
			Examples: []string{
				"sql select * from sqlite_master",
				"sql select address, mode, holder from leases",
				"sql select holder, count(*) from leases group by holder",
			},
		},
		{
			Name:    "log",
			Forms:   []string{"[COMPANY] [COUNT]"},
			Run:     showLog,
			Effects: []repl.Effect{repl.NoChange},
			Does:    "list the recent operations of one or all companies",
			More: "The operations come from each company's leader. If that is unreachable, a note says whose copy is shown. " +
				"COUNT defaults to 20. The prefix S1 means that node 1 was the company's leader at the time.",
			Examples: []string{"log", "log 1", "log 1 100"},
		},
		{
			Name:    "trace",
			Forms:   []string{"COMMAND", "[on|off]", "--last"},
			Run:     trace,
			Effects: []repl.Effect{repl.NoChange},
			Does:    "show what a command causes on all nodes",
			Each: []string{
				"run a command, and show its messages, syncs and votes",
				"turn the tracing of every command on or off",
				"show the last trace again, in full",
			},
			More: "Each line is an event that a node has recorded, in milliseconds since the command began. Causes come " +
				"before their effects. A trace omits polling, gossip, idle heartbeats and companies that the command did " +
				"not involve, and marks messages that an injected fault dropped. The nodes' events need the admin role. An " +
				"interactive shell shortens an election, a restart or a membership change to the main steps of one " +
				"company. `graph FILE trace` draws the last trace.",
			Examples: []string{"trace m 100", "trace kill 0", "trace --last", "trace on", "trace off"},
		},
		sysdumpVerb(),
		statsVerb(),
	}
}

// sql passes a query to the node without parsing it.
func sql(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	if strings.TrimSpace(c.Tail) == "" {
		return repl.Result{}, c.Usage("missing QUERY for `sql`")
	}

	found, err := s.Options.Heap.SQL(wait.WithProgress(c.Ctx, c.Progress.Set), c.Tail)
	if err != nil && strings.Contains(err.Error(), "no such table") { // SQLite has no separate code for this
		err = message.Errorf(message.CodeOf(err),
			"%v; `sql` reads only the page table (see `h sql`); to read a key-value table, use `kv ls TABLE`", err)
	}
	if err != nil {
		return repl.Result{}, err
	}

	r := repl.Result{Columns: found.Columns, Literal: true, Empty: "no rows"}
	r.Fields = []repl.Field{{"columns", format.NonNil(found.Columns)}, {"rows", format.NonNil(found.Rows)}}
	if found.More {
		r.Fields = append(r.Fields, repl.Field{"more", true})
		r.Failure = message.Errorf(message.OutOfBounds,
			"only the first %d rows are shown; narrow the query, or page through it with LIMIT and OFFSET", len(found.Rows))
	}

	missing, err := uncoveredCompanies(s, c)
	if err != nil {
		return repl.Result{}, err
	}
	if len(missing) > 0 {
		r.Fields = append(r.Fields, repl.Field{"missing_companies", missing})
		r.Empty = "" // "no rows" would be a guess
		r.Failure = message.Errorf(message.OutOfBounds,
			"the result is incomplete, because this node does not store %s; run `on NODE sql QUERY` for the part on one node, "+
				"or `t` and `companies` for the whole heap", format.CompaniesText(missing))
	}

	r.Right = make([]bool, len(found.Columns))
	for _, row := range found.Rows {
		cells := make([]string, len(found.Columns))
		for i := range min(len(cells), len(row)) {
			cells[i] = format.Plain(row[i])
			switch row[i].(type) {
			case int64, float64, uint64, int:
				r.Right[i] = true
			}
		}
		r.Rows = append(r.Rows, cells)
	}
	return r, nil
}

const (
	defaultLogCount = 20 // how many operations `log` shows unless a count is given
	maxLogCount     = 100_000
)

// showLog is the command `log`.
func showLog(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	var company message.CompanyID
	count := defaultLogCount
	all := true
	var err error
	if len(c.Args) > 0 {
		all = false
		if company, err = repl.ParseCompany(c.Args[0].Text); err != nil {
			return repl.Result{}, err
		}
	}
	if len(c.Args) > 1 {
		if count, err = repl.ParseCount(c.Args[1].Text); err != nil {
			return repl.Result{}, err
		}
		if count > maxLogCount {
			return repl.Result{}, message.Errorf(message.InvalidArgument, "COUNT is %d, but the limit is %d", count, maxLogCount)
		}
	}

	lines, err := s.Options.Heap.Log(c.Ctx, company, all, count)
	if err != nil {
		return repl.Result{}, err
	}

	type entry struct {
		message.LogLine
		Line string `json:"line"`
	}
	entries := make([]entry, len(lines))
	r := repl.Result{
		Columns: []string{"company", "index", "operation", "size"},
		Right:   []bool{true, true, false, true},
		Show:    s.SizeColumn(),
		Empty:   "no operations yet",
	}
	for i, l := range lines {
		entries[i] = entry{l, l.String()}
		// Table output calls this operation "prepare". JSON and CSV keep its original name, on which scripts may depend.
		if l.Operation == message.PREPARE.Spec().LogText && s.Output == "table" {
			l.Operation = "prepare"
		}
		size := ""
		if l.Size > 0 {
			size = format.Plain(l.Size)
		}
		r.Rows = append(r.Rows, []string{l.Company.String(), format.Plain(l.Index), l.String(), size})
	}
	r.Fields = []repl.Field{{"log", entries}}
	return r, nil
}

// trace handles the forms of `trace` that run no command.
func trace(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	if c.Flag("--last") {
		return s.ShowLastTrace()
	}
	if len(c.Args) > 0 {
		on, err := parseSwitch("trace", c.Args[0].Text)
		if err != nil {
			return repl.Result{}, err
		}
		s.Tracing = on
	}
	return repl.Result{
		Text:   "trace " + format.OnOff(s.Tracing) + "\n",
		Fields: []repl.Field{{"trace", format.OnOff(s.Tracing)}},
	}, nil
}

// parseSwitch parses "on" or "off". name identifies the setting in an error.
func parseSwitch(name, word string) (bool, error) {
	if err := repl.OneOf(name, word, []string{"on", "off"}); err != nil {
		return false, err
	}
	return word == "on", nil
}
