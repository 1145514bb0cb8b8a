package admin

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/command/listing"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// clusterVerbs returns the commands that show the cluster's nodes and companies, and the one that moves their leaders.
func clusterVerbs() []repl.Verb {
	return []repl.Verb{
		{
			Name:    "nodes",
			Forms:   []string{""},
			Run:     nodes,
			Effects: []repl.Effect{repl.NoChange},
			Does:    "list the nodes and their states",
			More: "Each row shows a node's process ID, addresses and memory use. The column \"leads\" lists the companies " +
				"that the node leads, and \"owns\" lists those of which it stores a replica. The columns \"detector\" and " +
				"\"for\" show the state that the other nodes' failure detectors report for it, and for how long. In a " +
				"narrow terminal they appear below the table, and \"http\" may show only the port.",
			Examples: []string{"nodes"},
		},
		memoryVerb(),
		statusVerb(),
		topVerb(),
		{
			Name:    "companies",
			Forms:   []string{""},
			Run:     repl.Partial(companies),
			Effects: []repl.Effect{repl.NoChange},
			Does:    "list companies with owners, leader and usage",
			More: "A company is a shard of the heap, replicated by one Raft group. It covers the addresses from base to " +
				"limit, and its owners are the nodes that store its replicas. After a restore or a recovery, terms are " +
				"shown as GENERATION:TERM, such as 1:2.",
			Examples: []string{"companies", "comp"},
		},
		leadVerb(),
		graphVerb(),
	}
}

// nodes is the command `nodes`.
func nodes(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	nodes, err := s.Options.Heap.Nodes(c.Ctx)
	if err != nil {
		return repl.Result{}, err
	}
	nodes = slices.Clone(format.NonNil(nodes))

	r := repl.Result{
		Columns: []string{"node", "state", "detector", "for", "pid", "address", "http", "memory", "cache", "leads", "owns"},
		Right:   []bool{true, false, false, true, true, false, false, true, true},
		Empty:   "no nodes",
		Narrow:  narrowNodes,
		Show:    format.Sizes(message.RoughSize, "memory", "cache"),
	}
	for i := range nodes {
		n := &nodes[i]
		n.Leads = format.NonNil(n.Leads)
		n.Owns = format.NonNil(n.Owns)
		r.Rows = append(r.Rows, nodeRow(n))
	}

	if slices.ContainsFunc(nodes, func(n client.Node) bool { return n.Zone != "" }) {
		r.Columns = append(r.Columns, "zone")
		for i, n := range nodes {
			r.Rows[i] = append(r.Rows[i], n.Zone)
		}
	}
	r.Fields = []repl.Field{{"nodes", nodes}}

	if slices.ContainsFunc(nodes, func(n client.Node) bool { return n.State != "alive" }) {
		if companies, err := s.Heap.Companies(c.Ctx); err == nil { // the note is optional
			r.Note = strings.Join(shortageNotes(companies...), "; ")
			if s.ForPeople() {
				r.Note = strings.Join(briefShortageNotes(companies), "\n")
			}
		}
	}
	for _, n := range nodes {
		if n.Refusal != "" {
			r.Note = strings.TrimPrefix(r.Note+"\n"+refusalText(n), "\n")
		}
	}
	return r, nil
}

// refusalText says why a node has refused to run from its files.
func refusalText(n client.Node) string {
	return fmt.Sprintf("node %s cannot start: %s", n.ID, format.Escape(n.Refusal, false))
}

// nodeRow returns the cells of a node in the table of `nodes`. A cell whose value is unknown or zero is empty.
func nodeRow(n *client.Node) []string {
	var detectedFor, pid, memory, cache string
	if n.Detector != "" {
		elapsed := time.Duration(n.DetectorMS) * time.Millisecond
		detectedFor = elapsed.Round(100 * time.Millisecond).String()
	}
	if n.Pid > 0 {
		pid = strconv.Itoa(n.Pid)
	}
	if n.Memory > 0 {
		memory = format.Plain(n.Memory)
	}
	if n.Cache > 0 {
		cache = format.Plain(n.Cache)
	}

	return []string{
		n.ID.String(),
		n.State,
		n.Detector,
		detectedFor,
		pid,
		n.Address,
		n.HTTP,
		memory,
		cache,
		format.List(n.Leads),
		format.List(n.Owns),
	}
}

// Indexes of columns in the table of `companies`.
const (
	baseColumn        = 1
	limitColumn       = 2
	usedColumn        = 7
	capacityColumn    = 8
	allocationsColumn = 9
)

// companies is the command `companies`.
func companies(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	companies, err := s.Heap.Companies(c.Ctx)
	if err != nil {
		return repl.Result{}, err
	}
	companies = slices.Clone(format.NonNil(companies))

	r := repl.Result{
		Columns: []string{"company", "base", "limit", "owners", "alive", "leader", "term", "used", "capacity", "allocations"},
		Right:   []bool{true, false, false, false, true, true, true, true, true, true},
		Empty:   "no companies",
		Narrow:  narrowCompanies,
		Show:    s.OnTerminal(format.Sizes(message.RoughSize, "used", "capacity")),
	}
	for i := range companies {
		x := &companies[i]
		x.Owners = format.NonNil(x.Owners)
		row := []string{
			x.ID.String(),
			x.Base.String(),
			x.Limit.String(),
			format.List(x.Owners),
			strconv.Itoa(x.Alive),
			format.Leader(x.Leader),
			format.Plain(x.Term),
			format.Plain(x.Used),
			format.Plain(x.Capacity),
			format.Plain(x.Allocations),
		}
		if x.Leader == nil {
			listing.From(c.Ctx).MarkStale(x.ID)
		}
		if x.Alive == 0 && s.Output == "table" { // no owner can report the usage
			row[usedColumn] = "?"
			row[allocationsColumn] = "?"
		}
		if x.ID == 0 { // company 0 is the directory, which stores no part of the heap
			row[baseColumn] = "directory"
			row[limitColumn] = ""
			row[usedColumn] = ""
			row[capacityColumn] = ""
			row[allocationsColumn] = ""
		}
		r.Rows = append(r.Rows, row)
	}

	d := s.QuickDirectory(c)
	notes, separator := companyNotes(companies), "; "
	if s.ForPeople() {
		notes, separator = briefCompanyNotes(companies, d), "\n"
	}
	if report, err := s.Heap.Status(c.Ctx); err == nil && len(report.Partition) > 0 { // the note is optional
		notes = append(notes, strings.Join(report.Partition, "; ")+"; run `status` to see which companies are available")
	}
	var masterField []repl.Field
	if d != nil {
		if id, ok := d.ActiveMaster(); ok {
			notes = append(notes, fmt.Sprintf("node %s is the master: it leads every company that it owns", id))
			masterField = []repl.Field{{"master", id}}
		}
	}
	r.Note = strings.Join(notes, separator)

	// Scripts iterate over the companies of the heap, so the directory has a separate field.
	i := slices.IndexFunc(companies, func(x client.Company) bool { return x.ID == 0 })
	if i < 0 {
		r.Fields = append([]repl.Field{{"companies", companies}}, masterField...)
		return r, nil
	}
	directory := companies[i]
	heapCompanies := format.NonNil(slices.Delete(companies, i, i+1))
	r.Fields = append([]repl.Field{{"companies", heapCompanies}, {"directory", directory}}, masterField...)
	return r, nil
}
