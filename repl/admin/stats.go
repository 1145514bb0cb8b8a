package admin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"dmalloc/internal/command/listing"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// summaryRows keeps the summary of `stats`, with its header, its note and the prompts, on a screen of 24 lines.
const summaryRows = 18

func statsVerb() repl.Verb {
	return repl.Verb{
		Name:    "stats",
		Forms:   []string{"", "NODE", "all"},
		Run:     repl.Partial(stats),
		Effects: []repl.Effect{repl.NoChange},
		Does:    "show operation counts, latencies and counters",
		Each: []string{
			"summarize the clients' operations on one screen",
			"show all operations and counters of one node",
			"show all operations and counters of every node",
		},
		More: "Latencies are in microseconds, for each operation and for each stage of a request. p50 is the median and " +
			"p99 is the 99th percentile. The summary adds up the nodes' counts, and shows the latencies of the slowest " +
			"node. JSON and CSV always have the details.",
		Examples: []string{"stats", "stats 0", "stats all"},
	}
}

// stats is the command `stats`.
func stats(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	ctx := c.Ctx
	oneNode := len(c.Args) > 0 && c.Args[0].Text != "all"
	if oneNode {
		ctx = listing.Optional(ctx) // other nodes that are unreachable are then not reported as missing
	}
	nodes, err := s.Options.Heap.Stats(ctx)
	if err != nil {
		return repl.Result{}, err
	}
	nodes = slices.Clone(format.NonNil(nodes))
	slices.SortStableFunc(nodes, func(a, b message.NodeStats) int { return cmp.Compare(a.Node, b.Node) })

	switch {
	case len(c.Args) == 0 && s.Output == "table":
		return statsSummary(nodes), nil
	case oneNode:
		id, err := repl.ParseNode(c.Args[0].Text)
		if err != nil {
			return repl.Result{}, err
		}
		nodes = slices.DeleteFunc(nodes, func(n message.NodeStats) bool { return n.Node != id })
		if len(nodes) == 0 {
			return repl.Result{}, message.Errorf(message.Unavailable,
				"node %s is unreachable or does not exist; run `nodes` to list the nodes", id)
		}
	}
	return statsDetails(nodes), nil
}

// statsSummary shows the clients' most frequent operations and the stages of a request, for all nodes together.
func statsSummary(nodes []message.NodeStats) repl.Result {
	operations := map[string]message.Latency{}
	stages := map[string]message.Latency{}
	add := func(to map[string]message.Latency, name string, l message.Latency) {
		sum := to[name]
		if l.Count > 0 {
			to[name] = message.Latency{
				Count: sum.Count + l.Count,
				P50:   max(sum.P50, l.P50),
				P99:   max(sum.P99, l.P99),
				Max:   max(sum.Max, l.Max),
			}
		}
	}
	for _, n := range nodes {
		for op := message.Op(0); op.Valid(); op++ {
			if usesData(op) {
				add(operations, op.String(), n.Operations[op.String()])
			}
		}
		for name, l := range n.Stages {
			add(stages, name, l)
		}
	}

	r := repl.Result{
		Columns: []string{"kind", "name", "count", "p50_us", "p99_us", "max_us"},
		Right:   []bool{false, false, true, true, true, true},
		Empty:   "no statistics yet",
		Note: fmt.Sprintf("counts are the sum of %s, and latencies those of the slowest\n"+
			"run `stats NODE` or `stats all` for all operations and counters",
			plural.Count(len(nodes), "node")),
	}
	addBusiest := func(kind string, of map[string]message.Latency, limit int) {
		busiestFirst := func(a, b string) int {
			return cmp.Or(cmp.Compare(of[b].Count, of[a].Count), cmp.Compare(a, b))
		}
		names := slices.SortedFunc(maps.Keys(of), busiestFirst)
		for _, name := range names[:min(len(names), limit)] {
			r.Rows = append(r.Rows, latencyRow(kind, name, of[name]))
		}
	}
	stageRows := min(len(stages), summaryRows/2)
	addBusiest("operation", operations, summaryRows-stageRows)
	addBusiest("stage", stages, summaryRows-len(r.Rows))
	return r
}

// usesData reports whether clients send op to read or change data, as opposed to monitoring and the nodes' own traffic.
func usesData(op message.Op) bool {
	spec := op.Spec()
	if spec.From != message.FromAnyone {
		return false
	}
	readsRegister := op == message.REGGET || op == message.REGSHOW
	return spec.Target == message.ToCompany || spec.Access == message.ReadWrite || readsRegister
}

func latencyRow(kind, name string, l message.Latency) []string {
	return []string{kind, name, format.Plain(l.Count), micro(l.P50), micro(l.P99), micro(l.Max)}
}

// statsDetails shows each node's operations, the stages they pass, and its counters.
func statsDetails(nodes []message.NodeStats) repl.Result {
	r := repl.Result{
		Fields:  []repl.Field{{"stats", nodes}},
		Columns: []string{"node", "kind", "name", "count", "p50_us", "p99_us", "max_us"},
		Right:   []bool{true, false, false, true, true, true, true},
		Narrow:  narrowStats,
		Empty:   "no statistics yet",
	}
	for _, n := range nodes {
		latencies := func(kind string, of map[string]message.Latency) {
			for _, name := range slices.Sorted(maps.Keys(of)) {
				if l := of[name]; l.Count > 0 {
					r.Rows = append(r.Rows, append([]string{n.Node.String()}, latencyRow(kind, name, l)...))
				}
			}
		}
		latencies("operation", n.Operations)
		latencies("stage", n.Stages)

		for _, x := range n.Counters {
			if x.Value > 0 {
				r.Rows = append(r.Rows, []string{n.Node.String(), "counter", x.Name, format.Plain(x.Value), "", "", ""})
			}
		}
		if percent, ok := oneRound(n.Counters); ok {
			r.Rows = append(r.Rows, []string{n.Node.String(), "share", "register_reads_one_round_percent", percent, "", "", ""})
		}
	}
	return r
}

// oneRound returns the percentage of register reads that took one round because the quorum agreed, or false without reads.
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

// micro formats microseconds with one decimal.
func micro(us float64) string { return strconv.FormatFloat(us, 'f', 1, 64) }
