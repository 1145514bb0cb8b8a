package admin

import (
	"cmp"
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/plural"
	tty "dmalloc/internal/core/terminal"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

func statusVerb() repl.Verb {
	return repl.Verb{
		Name:    "status",
		Forms:   []string{""},
		Run:     clusterStatus,
		Effects: []repl.Effect{repl.NoChange},
		Does:    "report cluster health and which nodes to revive",
		More: "The first line summarizes the cluster's health. The settings follow, and then every node and company that " +
			"has a problem. The shell queries each node directly, so the command works without a majority and takes at " +
			"most one second.",
		Examples: []string{"status"},
	}
}

// clusterStatus is `status`. It succeeds whatever the health of the cluster is.
func clusterStatus(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	r, err := s.Heap.Status(c.Ctx)
	if err != nil {
		return repl.Result{}, err
	}
	text := tty.Fold(statusText(r), s.Console.Width())
	if s.ForPeople() {
		text = screenStatusText(r, s.Console.Width(), s.ScreenRows())
	}
	result := repl.Result{
		Text:    text,
		Columns: []string{"what", "id", "state", "missing", "revive", "why"},
		Rows:    statusRows(r),
		Fields: []repl.Field{
			{"verdict", r.Verdict},
			{"state", r.State},
			{"revive", format.NonNil(r.Revive)},
			{"exact", r.Exact},
			{"cluster", r.Cluster},
			{"nodes", format.NonNil(r.Nodes)},
			{"companies", format.NonNil(r.Companies)},
			{"registers", r.Registers},
			{"warnings", format.NonNil(r.Warnings)},
			{"faults", format.NonNil(r.Faults)},
			{"backup", r.Backup},
		},
	}
	if r.Partial != "" {
		result.Fields = append(result.Fields, repl.Field{"partial", r.Partial})
	}
	if len(r.Repairs) > 0 {
		result.Fields = append(result.Fields, repl.Field{"repairs", r.Repairs})
	}
	return result, nil
}

// statusText formats a report: the verdict, the settings, and then the problems.
func statusText(r health.Report) string {
	var b strings.Builder
	writeVerdict(&b, r, r.Verdict)
	writeSettings(&b, r, r.Cluster.ToleranceText())
	writeUnhealthy(&b, r)
	fmt.Fprintln(&b, healthyCount(r.Nodes, r.Companies), "(the directory is company 0)")
	writeWarnings(&b, r.Warnings)
	writeFaults(&b, r.Faults)
	return b.String()
}

func writeVerdict(b *strings.Builder, r health.Report, verdict string) {
	if r.Partial != "" {
		fmt.Fprintln(b, format.Escape(r.Partial, false))
	}
	fmt.Fprintf(b, "%s\n\n", format.Escape(verdict, false))
}

func writeWarnings(b *strings.Builder, warnings []string) {
	for _, text := range warnings {
		fmt.Fprintf(b, "warning: %s\n", format.Escape(text, false))
	}
}

func writeFaults(b *strings.Builder, faults []health.Fault) {
	for _, f := range faults {
		fmt.Fprintf(b, "injected fault: %s%s; run `%s` to end it\n", format.Escape(f.Fault, false), format.TimeLeft(f), f.Ends())
	}
}

func writeIdentity(b *strings.Builder, c health.Cluster) {
	versions := cmp.Or(strings.Join(c.Versions, ", "), "unknown")
	fmt.Fprintf(b, "cluster %s: %d of %s reachable, version %s\n",
		format.Escape(c.ID, false), c.Answering, plural.Count(c.Nodes, "node"), format.Escape(versions, false))
}

// writeSettings writes the cluster's identity and settings, and the state of its snapshots and backups.
func writeSettings(b *strings.Builder, r health.Report, tolerance string) {
	c := r.Cluster
	writeIdentity(b, c)
	fmt.Fprintf(b, "replication: %s per company%s, acks %s\n",
		plural.Count(c.Replicas, "owner"), replicasText(r), format.Escape(c.Acks, false))
	fmt.Fprintf(b, "%s\n", format.Escape(tolerance, false))
	fmt.Fprintf(b, "memory per node: %s of heap, up to %s of cache%s%s\n",
		memoryText(c), message.SizeText(c.Cache), writeBackText(c.WriteBack), preallocationText(c.Runs))
	fmt.Fprintf(b, "dead nodes are %s\n", replacedText(c.ReplaceAfterMS))

	if c.Master != nil {
		fmt.Fprintf(b, "node %s is the master: it leads every company that it owns\n", *c.Master)
	}
	if c.Snapshots > 0 {
		latest := time.UnixMilli(c.SnapshotMS).Format(time.DateTime)
		fmt.Fprintf(b, "%s of the heap; the latest was taken at %s\n", plural.Count(c.Snapshots, "snapshot"), latest)
	}
	b.WriteString(r.Backup.Text())
}

// writeUnhealthy writes a table of the nodes, companies and registers that have problems.
func writeUnhealthy(b *strings.Builder, r health.Report) {
	w := tabwriter.NewWriter(b, 0, 0, 2, ' ', 0)
	for _, n := range r.Nodes {
		if problems := nodeProblems(n); problems != "" {
			fmt.Fprintf(w, "node %s\t%s\t%s\n", n.ID, n.State, problems)
		}
	}
	for _, x := range r.Companies {
		if x.State != health.Healthy {
			fmt.Fprintf(w, "company %s\t%s\towners %s: %s\n", x.ID, x.State, format.List(x.Owners), format.Escape(x.Why, false))
		}
	}
	for _, p := range registerProblems(r.Registers) {
		fmt.Fprintf(w, "registers\t%s\t%s\n", p.state, p.why)
	}
	_ = w.Flush() // a strings.Builder cannot fail
}

// problem is the state of something that is not healthy, and the details.
type problem struct{ state, why string }

const registersMoving = "moving"

// registerProblems returns nothing if the registers are healthy or unused.
func registerProblems(r health.Registers) (all []problem) {
	// NoneSeen means that no reachable node stores a register, so the cluster probably does not use any.
	if r.NoneSeen && r.Unavailable > 0 {
		all = append(all, problem{"unknown", "the reachable nodes store none; any that were written have no quorum"})
	} else if r.State != health.Healthy && !r.NoneSeen {
		why := fmt.Sprintf("%s: %d without a quorum, %d under-replicated; missing nodes: %s",
			plural.Count(r.Shards, "shard"), r.Unavailable, r.Degraded, format.List(r.Down))
		all = append(all, problem{string(r.State), why})
	}
	if r.Moving && !r.Unused() {
		all = append(all, problem{registersMoving, fmt.Sprintf("to other nodes (epoch %d)", r.Epoch)})
	}
	return all
}

// healthyCount counts the nodes and companies that have no problem.
func healthyCount(allNodes []health.Node, allCompanies []health.Company) string {
	var nodes, companies int
	for _, n := range allNodes {
		if nodeProblems(n) == "" {
			nodes++
		}
	}
	for _, x := range allCompanies {
		if x.State == health.Healthy {
			companies++
		}
	}
	return fmt.Sprintf("%d of %s and %d of %d companies are healthy",
		nodes, plural.Count(len(allNodes), "node"), companies, len(allCompanies))
}

// nodeProblems describes the problems of a node, or returns "" if it is healthy.
func nodeProblems(n health.Node) string {
	var problems []string
	switch {
	case n.Answers: // it is reachable
	case n.State == "starting":
		return "still opening its files; wait for it"
	case n.Refusal != "":
		return "cannot start: " + format.Escape(n.Refusal, false)
	case n.State == "silent":
		problems = append(problems, "running but unreachable (partitioned or overloaded)")
	default:
		problems = append(problems, "unreachable")
	}

	if n.Detector == "suspect" || n.Detector == "dead" {
		if n.Answers {
			problems = append(problems, "reported as "+n.Detector+" by "+format.NodesText(n.DetectedBy))
		} else {
			problems = append(problems, "the failure detector reports it as "+n.Detector)
		}
	}
	if n.CatchingUp {
		problems = append(problems, "catching up, or waiting for a leader")
	}
	return strings.Join(problems, "; ")
}

// statusRows returns a report as rows, for CSV output.
func statusRows(r health.Report) (rows [][]string) {
	rows = append(rows, []string{"cluster", r.Cluster.ID, string(r.State), "", alternativesText(r.Revive), r.Verdict})
	for _, n := range r.Nodes {
		rows = append(rows, []string{"node", n.ID.String(), n.State, "", "", nodeProblems(n)})
	}
	for _, x := range r.Companies {
		rows = append(rows, []string{
			"company",
			x.ID.String(),
			string(x.State),
			format.List(x.Missing),
			alternativesText(x.Revive),
			x.Why,
		})
	}
	rows = append(rows, []string{
		"registers",
		"",
		string(r.Registers.State),
		format.List(r.Registers.Down),
		alternativesText(r.Registers.Revive),
		"",
	})

	if r.Partial != "" {
		rows = append(rows, []string{"warning", "", "", "", "", r.Partial})
	}
	for _, text := range r.Warnings {
		rows = append(rows, []string{"warning", "", "", "", "", text})
	}
	for _, f := range r.Faults {
		id := ""
		if f.ID != 0 {
			id = format.Plain(f.ID)
		}
		rows = append(rows, []string{"fault", id, "", "", "", f.Fault + format.TimeLeft(f)})
	}
	return rows
}

// alternativesText formats alternative sets of nodes. For example, "0,1|0,2" means nodes 0 and 1, or nodes 0 and 2.
func alternativesText(all [][]message.NodeID) string {
	words := make([]string, len(all))
	for i, set := range all {
		words[i] = format.List(set)
	}
	return strings.Join(words, "|")
}

// replicasText describes the replication of registers, if they are signed or in use.
func replicasText(r health.Report) string {
	switch {
	case r.Cluster.Signed:
		return fmt.Sprintf(", %d signing replicas per register", r.Cluster.RegisterReplicas)
	case r.Registers.NoneSeen:
		return ""
	}
	return ", " + plural.Count(r.Cluster.RegisterReplicas, "replica") + " per register"
}

// memoryText gives the nodes' --memory, or its range.
func memoryText(c health.Cluster) string {
	if c.MaxMemory == 0 {
		return message.SizeText(c.Memory)
	}
	return message.SizeText(c.Memory) + " to " + message.SizeText(c.MaxMemory)
}

// replacedText describes when a dead node is replaced.
func replacedText(ms int64) string {
	if ms < 0 {
		return "never replaced"
	}
	return "replaced after " + (time.Duration(ms) * time.Millisecond).String()
}

// preallocationText says how many small blocks a node reserves for itself.
func preallocationText(blocks int) string {
	if blocks == 0 {
		return ""
	}
	return fmt.Sprintf("; %s preallocated at a time", plural.Count(blocks, "small block"))
}

// writeBackText marks a cluster whose nodes may cache writes.
func writeBackText(writeBack bool) string {
	if writeBack {
		return " (write-back)"
	}
	return ""
}
