package compare

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"time"

	"dmalloc/cmd/dmalloc-bench/internal/httpload"
	"dmalloc/cmd/dmalloc-bench/internal/peer"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
)

// This file writes a report as two Markdown pages. Their fixed texts, such as pageIntro, and their lists of sections are in
// sections.go. In an Outcome, Ours and Theirs are the tasks on dmalloc and on the baseline, and Us and Them are their results.

// DetailsFile is where Details belongs, relative to the directory of the main page.
const DetailsFile = "micro-benchmarks.md"

// Page writes docs/reference/performance.md: the results that matter to users. chart is the name of the file beside the
// page that holds the result of Chart, or empty if there is none. Neither page shows targets; Table does.
func (r *Report) Page(w io.Writer, chart string) error {
	b := bufio.NewWriter(w)
	fmt.Fprintf(b, pageIntro, plural.Count(r.Replicas, "replica"), plural.Count(r.Machine.Cores, "core"))
	if busy := r.Machine.Busy(); busy != "" {
		fmt.Fprintf(b, "\n**Warning:** %s.\n", busy)
	}
	if r.hasOldEtcd() {
		fmt.Fprintf(b, "\n**Warning:** %s.\n", oldEtcd)
	}

	if chart != "" {
		fmt.Fprintf(b, "\n![A bar chart of the ratios in the following table](%s)\n", url.PathEscape(chart))
	}
	results(b, r.outcomes(headlineRows())) // the rows of the chart
	b.WriteString(legend)

	if rows := r.networkTable(); rows != nil {
		b.WriteString(networkIntro)
		Markdown(b, rows)
	}

	r.sections(b, userSections)
	r.environment(b)
	fmt.Fprintf(b, method, r.Rounds, strings.Join(Groups, ","))
	return b.Flush()
}

// Details writes DetailsFile: the micro-benchmarks, the method in detail, and the parameters of every row.
func (r *Report) Details(w io.Writer) error {
	b := bufio.NewWriter(w)
	b.WriteString(detailsIntro)
	r.sections(b, microSections)
	fmt.Fprintf(b, detailedMethod, fewRounds)
	r.parameters(b)
	return b.Flush()
}

// parameters writes the table of workload parameters. Rows whose tasks have the same parameters share one line of it.
func (r *Report) parameters(b *bufio.Writer) {
	rows := [][]string{{"benchmarks", "dmalloc", "baseline"}}
	for _, o := range r.Outcomes {
		if o.Group == Network { // networkIntro describes them
			continue
		}

		ours, theirs := o.Ours.shape(), "-"
		if o.hasBaseline() {
			theirs = o.Theirs.shape()
		}
		if theirs == ours {
			theirs = "the same"
		}

		sameLoads := func(row []string) bool { return row[1] == ours && row[2] == theirs }
		if i := slices.IndexFunc(rows, sameLoads); i >= 0 {
			rows[i][0] += ", `" + o.Name + "`"
		} else {
			rows = append(rows, []string{"`" + o.Name + "`", ours, theirs})
		}
	}
	b.WriteString(parametersIntro)
	Markdown(b, rows)
}

// hasBaseline reports whether a row is compared with a real measurement. The other rows are compared with Second, a fixed time of
// one second. That serves only to state a target, and the pages show no targets.
func (r *Row) hasBaseline() bool { return r.Theirs.Work != Second }

// outcomes returns the outcomes of the rows in a space-separated list, in that order. It skips rows that the report lacks.
func (r *Report) outcomes(names string) (some []*Outcome) {
	for _, name := range strings.Fields(names) {
		if i := slices.IndexFunc(r.Outcomes, func(o Outcome) bool { return o.Name == name }); i >= 0 {
			some = append(some, &r.Outcomes[i])
		}
	}
	return some
}

// sections writes each section that has a row in the report.
func (r *Report) sections(b *bufio.Writer, all []section) {
	for _, s := range all {
		if some := r.outcomes(s.rows); len(some) > 0 {
			fmt.Fprintf(b, "\n## %s\n\n%s\n", s.title, s.intro)
			results(b, some)
		}
	}
}

// results writes a Markdown table of outcomes, or nothing if there are none.
func results(b *bufio.Writer, some []*Outcome) {
	if len(some) == 0 {
		return
	}
	rows := [][]string{{"benchmark", "workload", "compared with", "dmalloc", "baseline", "ratio (range)"}}
	for _, o := range some {
		against := o.Against
		ours, theirs := "-", "-"
		if len(o.Us) > 0 {
			ours = grouped(medianOf(o.Us)) + " " + string(o.Unit)
			theirs = grouped(medianOf(o.Them)) + " " + string(o.Unit)
		}
		if !o.hasBaseline() {
			against, theirs = "-", "-"
		}
		rows = append(rows, []string{"`" + o.Name + "`", o.Work, against, ours, theirs, o.ratioText()})
	}
	Markdown(b, rows)
}

// ratioText formats a row's ratio for a page.
func (o *Outcome) ratioText() string {
	switch {
	case len(o.Us) == 0:
		return "not measured: " + o.Skipped
	case !o.hasBaseline():
		return "-" + o.failureNotes()
	}
	x, word := o.inWords() // a factor of at least 1, and "faster", "slower", "less" or "more"
	return fmt.Sprintf("**%s× %s** (%s–%s)", grouped(x.Median), word, grouped(x.Min), grouped(x.Max)) + o.failureNotes()
}

// grouped formats v like Number, and adds thousands separators unless the result has a fraction.
func grouped(v float64) string {
	s := Number(v)
	if strings.Contains(s, ".") {
		return s
	}
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// Markdown writes an empty line and a table, whose header is the first row.
func Markdown(b *bufio.Writer, rows [][]string) {
	fmt.Fprintf(b, "\n| %s |\n|%s\n", strings.Join(rows[0], " | "), strings.Repeat(" --- |", len(rows[0])))
	for _, row := range rows[1:] {
		tableRow(b, row...)
	}
}

func tableRow(b *bufio.Writer, cells ...string) {
	for _, c := range cells {
		c = strings.ReplaceAll(c, "|", "\\|")
		c = strings.ReplaceAll(c, "\n", " ")
		fmt.Fprintf(b, "| %s ", c)
	}
	b.WriteString("|\n")
}

// environment writes the section on the machine, the versions of the other systems, and the schedule of the run.
func (r *Report) environment(b *bufio.Writer) {
	r.Machine.Environment(b, r.Version)
	var peers []string
	for _, o := range r.Outcomes {
		if o.Version == "" || o.Group == "dmalloc" { // the baseline has no server, or is dmalloc itself
			continue
		}
		product := cmp.Or(productOf[o.Server], o.Server) + " " + o.Version
		if !slices.Contains(peers, product) {
			peers = append(peers, product)
		}
	}
	if len(peers) > 0 {
		tableRow(b, "other systems", strings.Join(peers, ", "))
	}

	tableRow(b, "date", r.Date.UTC().Format(time.DateOnly))
	tableRow(b, "measurements", Schedule(r.Rounds, r.Length, r.Warmup))
}

// productOf maps the name of a server in package peer to its product name, where the two differ.
var productOf = map[string]string{
	peer.Raw:           "Dragonboat",
	peer.RawGroups:     "Dragonboat",
	peer.Redis:         "Redis",
	peer.RedisVolatile: "Redis",
	peer.PouchDB:       "PouchDB",
}

// Schedule describes how often and how long each measurement runs.
func Schedule(rounds int, length, warmup time.Duration) string {
	return fmt.Sprintf("%s, %v per measurement after %v of warm-up", plural.Count(rounds, "round"), length, warmup)
}

// shape describes the load of a task. The tables of results already name its system and its operation.
func (t Task) shape() string {
	if t.Peer == Mapped || t.Peer == Plain {
		return t.Work
	}

	switch t.Work {
	case Upload, Download, Receive:
		return fmt.Sprintf("%s, one process", message.SizeText(t.Size))
	case Failover:
		return "one client that knows all members, one write at a time"
	case Idle:
		return "all replica processes, starting 3 s after their last operation"
	case Start:
		return "from an empty directory until the cluster is usable"
	case peer.LockPair:
		return fmt.Sprintf("%s × %d in flight, each on a lock of its own",
			plural.Count(t.Connections, "connection"), t.InFlight/t.Connections)
	case peer.LockHandoff:
		return "two clients pass one lock back and forth"
	case peer.Event, peer.KeyEvent:
		return "one client makes a change every millisecond, and another watches"
	case peer.Crowd:
		return fmt.Sprintf("sequential changes, %d watchers in one process", t.InFlight)
	case peer.SyncFirst, peer.SyncNext:
		return "one process that stores the documents in files"
	case EventFailover:
		return t.Peer + ": one client makes changes and another watches, both on surviving nodes"
	case SnapFirst, SnapNext, SnapRemove:
		return message.SizeText(t.Size)
	case SnapWait:
		return fmt.Sprintf("back-to-back snapshots during writes, %s × %d in flight",
			plural.Count(t.Connections, "connection"), t.InFlight/t.Connections)
	case httpload.PythonPut:
		return fmt.Sprintf("%s, %s keys, one connection per server, used in turn", message.SizeText(t.Size), grouped(httpload.Keys))
	case httpload.Put, httpload.Get, httpload.KeyedPut, httpload.BasisPut:
		return fmt.Sprintf("%s, %s keys, one wrk process per server, %s in total", message.SizeText(t.Size),
			grouped(httpload.Keys), plural.Count(t.Connections, "connection"))
	case peer.BatchWrite, peer.BatchPut:
		return fmt.Sprintf("batches of %d × %s, over %s keys or allocations, %s × %d in flight", t.Batch, message.SizeText(t.Size),
			grouped(peer.BatchTargets), plural.Count(t.Connections, "connection"), t.InFlight/t.Connections)
	case Inside:
		return "one process with an embedded node, one goroutine per core"
	}

	perConnection := (t.InFlight + t.Connections - 1) / t.Connections // rounded up
	return fmt.Sprintf("%s, %s × %d in flight", message.SizeText(t.Size), plural.Count(t.Connections, "connection"), perConnection)
}
