package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/cmd/dmalloc-bench/internal/compare"
	"dmalloc/cmd/dmalloc-bench/internal/harness"
	"dmalloc/cmd/dmalloc-bench/internal/peer"
	"dmalloc/cmd/internal/flags"
	"dmalloc/internal/launcher"
	"dmalloc/repl"
)

// `dmalloc-bench compare` measures dmalloc against other systems, which it calls peers. A row is one line of its report: one workload,
// run on dmalloc and on one peer. A round measures each row once.

const maxMeasurement = 20 * time.Second // limit of --for; a lease lasts slightly longer

// compareFlags are the flags of `dmalloc-bench compare`.
type compareFlags struct {
	rounds   int
	length   time.Duration // --for
	warmup   time.Duration
	rows     []string
	peers    []string
	output   string
	replicas int
	size     flags.Size
	snapSize flags.Size
	write    string
	plan     bool
	quiet    bool

	roundTrips []time.Duration
	sync       time.Duration
}

// compareCommand compares dmalloc with other systems.
func compareCommand() *cobra.Command {
	f := compareFlags{
		size:       1 << 30,
		snapSize:   256 << 20,
		roundTrips: []time.Duration{time.Millisecond, 30 * time.Millisecond, 150 * time.Millisecond},
		sync:       2 * time.Millisecond,
	}
	cmd := &cobra.Command{
		Use:   "compare",
		Short: "compare dmalloc with etcd, Redis, Dragonboat, restic, borg, disk and network",
		Long: `Compare dmalloc with other systems on this machine.

The command starts a cluster and then each of the other systems in turn, with the same number of replicas and the same
durability, on free loopback ports and with files in a temporary directory. Client processes run the same workload
against both systems alternately, for several rounds. The table shows the median, minimum and maximum ratio. Systems
that are not installed are skipped and marked as such. If a row fails, the other rows are still measured and written,
and the exit status is 1. All processes stop when the command exits, even if it is killed.

The rows of "--peers network" compare table puts and gets with etcd's, with TLS and with the delays of --round-trip and
--sync. Either option selects these rows, unless --peers is given. They require Linux 5.19, and no privileges.

` + f.rowList(),
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, stop := untilStopped(cmd)
			defer stop()

			changed := cmd.Flags().Changed
			if f.peers == nil && (changed("round-trip") || changed("sync")) {
				f.peers = []string{compare.Network}
			}
			return f.run(ctx, os.Stdout)
		},
	}

	fl := cmd.Flags()
	fl.IntVar(&f.rounds, "rounds", 5, "number of times to measure each row")
	fl.DurationVar(&f.length, "for", 2*time.Second, "duration of each measurement")
	fl.DurationVar(&f.warmup, "warmup", 300*time.Millisecond, "warm-up time before each measurement, excluded from the results")
	fl.StringSliceVar(&f.rows, "rows", nil, "measure only these rows")
	fl.StringSliceVar(&f.peers, "peers", nil, "measure only the rows for these peers: "+strings.Join(compare.Groups, ", "))
	fl.StringVarP(&f.output, "output", "o", "table", "output format: table, csv or json")
	fl.IntVar(&f.replicas, "replicas", 3, "number of replicas in each system")
	fl.DurationSliceVar(&f.roundTrips, "round-trip", f.roundTrips, "round-trip times between the nodes in the network rows")
	fl.DurationVar(&f.sync, "sync", f.sync, "time added to every disk sync in the network rows")
	fl.Var(&f.size, "size", "size of the data in the file transfer and paging rows")
	fl.Var(&f.snapSize, "snap-size", "size of the heap in the snapshot rows")
	flags.PathVar(fl, &f.write, "write", "",
		"also write the report as Markdown to this file, and a chart beside it; for docs/reference/performance.md, micro-benchmarks go to "+compare.DetailsFile)
	fl.BoolVar(&f.plan, "plan", false, "list the rows and their targets without measuring; --write also describes the method")
	fl.BoolVarP(&f.quiet, "quiet", "q", false, "do not print progress")
	return cmd
}

// allRows returns every row that can be selected, with the sizes and delays that the flags give.
func (f *compareFlags) allRows() []compare.Row {
	return append(compare.Rows(uint64(f.size), uint64(f.snapSize)), compare.NetworkRows(f.roundTrips, f.sync)...)
}

// rowList returns the list of rows for the help text.
func (f *compareFlags) rowList() string {
	var b strings.Builder
	b.WriteString("Rows:\n")
	for _, r := range f.allRows() {
		note := ""
		if r.Asked { // the row is measured only if --rows or --peers asks for it
			note = " (only on request)"
		}
		fmt.Fprintf(&b, "  %-22s  %s | %s%s\n", r.Name, r.Work, r.Against, note)
	}
	return b.String()
}

// checkRounds validates --rounds, --for and --warmup.
func checkRounds(rounds int, length, warmup time.Duration) error {
	switch {
	case rounds < 1:
		return usage("invalid --rounds %d: it must be at least 1", rounds)
	case length < 50*time.Millisecond || length > maxMeasurement:
		return usage("invalid --for %v: expected 50ms to %v", length, maxMeasurement)
	case warmup < 0 || warmup > maxMeasurement/4:
		return usage("invalid --warmup %v: expected 0s to %v", warmup, maxMeasurement/4)
	}
	return nil
}

// check validates the flags and returns the selected rows.
func (f *compareFlags) check() ([]compare.Row, error) {
	if err := checkRounds(f.rounds, f.length, f.warmup); err != nil {
		return nil, err
	}
	switch {
	case f.replicas < 1 || f.replicas > 9:
		return nil, usage("invalid --replicas %d: expected 1 to 9", f.replicas)
	case slices.Min(f.roundTrips) <= 0 || slices.Max(f.roundTrips) > time.Second:
		return nil, usage("invalid --round-trip %v: expected more than 0s, and at most 1s", f.roundTrips)
	case f.sync < 0 || f.sync > time.Second:
		return nil, usage("invalid --sync %v: expected 0s to 1s", f.sync)
	case f.size < 1<<20:
		return nil, usage("invalid --size %s: it must be at least 1MiB", &f.size)
	case f.snapSize < 1<<20:
		return nil, usage("invalid --snap-size %s: it must be at least 1MiB", &f.snapSize)
	case f.output != "table" && f.output != "csv" && f.output != "json":
		return nil, usage("invalid output format %s: expected table, csv or json", f.output)
	}
	parent, err := os.Stat(filepath.Dir(f.write))
	parentExists := err == nil && parent.IsDir()
	if f.write != "" && !parentExists {
		return nil, usage("invalid --write %s: expected a file in an existing directory", f.write)
	}

	rows, err := compare.Select(f.allRows(), f.rows, f.peers)
	if err != nil {
		return nil, exit{exitUsage, err}
	}
	return rows, nil
}

// run measures the selected rows, and prints the report.
func (f *compareFlags) run(ctx context.Context, out io.Writer) error {
	rows, err := f.check()
	if err != nil {
		return err
	}

	measured, err := findSubject(ctx)
	if err != nil {
		return err
	}
	r := compare.Report{
		Date:     time.Now(),
		Version:  measured.version,
		Machine:  measured.machine,
		Replicas: f.replicas,
		Rounds:   f.rounds,
		Length:   f.length,
		Warmup:   f.warmup,
	}
	if f.plan {
		r.Outcomes = compare.Plan(rows)
		return f.print(&r, out)
	}
	if !f.quiet {
		measured.warnIfBusy()
	}

	// c starts dmalloc and the peers for the rows, and End stops them.
	c, err := harness.Compare(harness.ComparisonConfig{
		Replicas: f.replicas,
		Size:     uint64(f.size),
		Held:     uint64(f.snapSize), // the bytes in the heap for the snapshot rows
		Warmup:   f.warmup,
		Length:   f.length,
		Version:  measured.version,
		Raft: peer.Raft{
			Tick:      launcher.DefaultTick,
			Election:  launcher.DefaultElection,
			Heartbeat: launcher.DefaultHeartbeat,
		},
		Programs: measured.Programs,
	})
	if err != nil {
		return exit{exitNoCluster, err}
	}
	defer c.End()

	r.Outcomes, err = compare.Run(ctx, c, rows, f.rounds, f.printProgress)
	if err != nil {
		f.write = "" // print the partial report, but keep print from replacing the file of --write with it
		return exit{exitFailed, errors.Join(fmt.Errorf("benchmark aborted: %w", err), f.print(&r, out))}
	}

	if err := f.print(&r, out); err != nil {
		return err
	}
	for i := range r.Outcomes {
		if o := &r.Outcomes[i]; o.Failed() {
			return exit{exitFailed, fmt.Errorf("%s: %s", o.Name, o.Verdict())}
		}
	}
	return nil
}

// writePages writes a report as Markdown. A report has two parts: the main page, and the details, which are the micro-benchmarks.
// In dmalloc's manual, which writePages recognizes by the names of the files, each part has a file of its own. Any other file gets
// both parts. The chart of NAME.md goes into NAME-summary.svg.
func writePages(file string, r *compare.Report) error {
	var chart string // the name of the chart's file, to which the page refers; "" if there is none
	var chartErr error
	stem, markdown := strings.CutSuffix(file, ".md")
	if svg := r.Chart(); markdown && svg != nil {
		chart = filepath.Base(stem + "-summary.svg")
		chartErr = replaceWithBytes(filepath.Join(filepath.Dir(file), chart), svg)
	}

	page := func(w io.Writer) error { return r.Page(w, chart) }
	details := filepath.Join(filepath.Dir(file), compare.DetailsFile)
	_, err := os.Stat(details)
	inManual := err == nil && filepath.Base(file) == "performance.md"
	if inManual {
		pageErr := repl.ReplaceFile(file, page)
		detailsErr := repl.ReplaceFile(details, r.Details)
		return errors.Join(chartErr, pageErr, detailsErr)
	}

	both := func(w io.Writer) error {
		pageErr := page(w)
		_, err := io.WriteString(w, "\n")
		return errors.Join(pageErr, err, r.Details(w))
	}
	return errors.Join(chartErr, repl.ReplaceFile(file, both))
}

// replaceWithBytes replaces the contents of a file atomically.
func replaceWithBytes(file string, contents []byte) error {
	return repl.ReplaceFile(file, func(w io.Writer) error {
		_, err := w.Write(contents)
		return err
	})
}

// print prints the report, and also writes it as Markdown if --write was given.
func (f *compareFlags) print(r *compare.Report, out io.Writer) error {
	formats := map[string]func(io.Writer) error{"table": r.Table, "csv": r.CSV, "json": r.JSON}
	if err := formats[f.output](out); err != nil {
		return exit{exitFailed, err}
	}
	if f.write != "" {
		if err := writePages(f.write, r); err != nil {
			return exit{exitFailed, err}
		}
	}
	return nil
}

// printProgress prints the result of one round of a row to standard error.
func (f *compareFlags) printProgress(o *compare.Outcome, round int) {
	if f.quiet {
		return
	}
	if len(o.Us) == 0 || o.Skipped != "" {
		fmt.Fprintf(os.Stderr, "round %d  %-22s  %s\n", round+1, o.Name, o.Verdict())
		return
	}

	// Us and Them have a sample for each round so far, of dmalloc and of the peer.
	us := o.Us[len(o.Us)-1]
	them := o.Them[len(o.Them)-1]
	fmt.Fprintf(os.Stderr, "round %d  %-22s  dmalloc %.6g, peer %.6g %s: %.3g\n",
		round+1, o.Name, us.Value, them.Value, o.Unit, us.Value/them.Value)
}
