package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/cmd/dmalloc-bench/internal/harness"
	"dmalloc/cmd/dmalloc-bench/internal/scale"
	"dmalloc/cmd/internal/flags"
	"dmalloc/repl"
)

// `dmalloc-bench scale` runs sweeps, which its help calls rows. A sweep varies one parameter, such as the number of clients or of nodes,
// and a point is one value of that parameter.

// scaleFlags are the flags of `dmalloc-bench scale`.
type scaleFlags struct {
	rows     []string
	maxValue int // --most: points with a greater value are skipped
	keys     uint64
	heap     uint64
	rounds   int
	length   time.Duration // --for
	warmup   time.Duration
	limit    time.Duration
	write    string
	output   string
	quiet    bool
}

// scaleCommand measures how a cluster scales.
func scaleCommand() *cobra.Command {
	f := scaleFlags{}
	cmd := &cobra.Command{
		Use:   "scale",
		Short: "measure scaling with clients, companies, nodes, allocations, replicas and data",
		Long: `Measure how dmalloc scales, by starting a series of clusters on this machine.

Client processes write and read 16 bytes, or allocate and free. Each workload runs twice: with many operations in
flight to measure throughput, and with one to measure latency. The tables also show the nodes' CPU time and network
frames per operation, the operations per log entry, and the cost of an idle cluster. If a measurement fails, the table
reports the failure and the other measurements continue.

Rows:
` + scaleRows() + `
A full run takes about ten minutes. Use --rows to select rows, and --most to skip points too large for the machine.

With --keys or --heap, measure operations on much data instead. Three nodes load the data, and then go through a
restart, a wiped node's catch-up, node add, verify, a snapshot, a backup and restore, an export and a drop, while a
client writes steadily. A run with a tenth of the data comes first, and the table shows each cost with its growth from
that run. CPU time and bytes are totals for all nodes, and include the background work after the step. Memory is the
peak of the largest node. The command fails if a step fails, or if a request of the writer fails outside the restore.
A heap needs about 6 times its size in memory and 16 times on disk, in $TMPDIR.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, stop := untilStopped(cmd)
			defer stop()
			return f.run(ctx, os.Stdout)
		},
	}

	fl := cmd.Flags()
	fl.StringSliceVar(&f.rows, "rows", nil, "measure only these rows: "+strings.Join(scale.Names(), ", "))
	fl.IntVar(&f.maxValue, "most", math.MaxInt, "skip points whose value is greater than this")
	fl.Uint64Var(&f.keys, "keys", 0, "measure operations on a table with this many keys of 100 bytes")
	fl.Var((*flags.Size)(&f.heap), "heap", "measure operations on a heap of this size")
	fl.IntVar(&f.rounds, "rounds", 3, "number of times to measure each point")
	fl.DurationVar(&f.length, "for", time.Second, "duration of each measurement")
	fl.DurationVar(&f.warmup, "warmup", 300*time.Millisecond, "warm-up time before each measurement, excluded from the results")
	fl.DurationVar(&f.limit, "limit", 30*time.Minute, "do not start another point after this much time")
	flags.PathVar(fl, &f.write, "write", "",
		"also write "+scale.PageFile+" and its plots, or "+scale.SizePageFile+", to this directory")
	fl.StringVarP(&f.output, "output", "o", "table", "output format: table, or json (one line per row)")
	fl.BoolVarP(&f.quiet, "quiet", "q", false, "do not print progress")
	fl.Lookup("most").DefValue = "0" // hides the default in the help
	return cmd
}

// scaleRows returns the list of rows for the help text.
func scaleRows() string {
	var b strings.Builder
	for _, s := range scale.Sweeps() {
		var values []string
		for _, p := range s.Points {
			values = append(values, strconv.Itoa(p.Value))
		}
		fmt.Fprintf(&b, "  %-12s %s: %s\n", s.Name, s.Title, strings.Join(values, ", "))
	}
	return b.String()
}

// check validates the flags and returns the selected sweeps.
func (f *scaleFlags) check() ([]scale.Sweep, error) {
	if err := checkRounds(f.rounds, f.length, f.warmup); err != nil {
		return nil, err
	}
	switch {
	case f.limit <= 0:
		return nil, usage("invalid --limit %v: it must be positive", f.limit)
	case f.output != "table" && f.output != "json":
		return nil, usage("invalid output format %s: expected table or json", f.output)
	}
	if f.write != "" {
		if s, err := os.Stat(f.write); err != nil || !s.IsDir() {
			return nil, usage("invalid --write %s: expected an existing directory for the page and its plots", f.write)
		}
	}

	sweeps, err := scale.Select(scale.Sweeps(), f.rows, f.maxValue)
	if err != nil {
		return nil, exit{exitUsage, err}
	}
	return sweeps, nil
}

// commandLine returns the command line of this process, for a report.
func commandLine() string {
	return strings.Join(append([]string{"dmalloc-bench"}, os.Args[1:]...), " ")
}

// run measures the selected sweeps, and prints the report.
func (f *scaleFlags) run(ctx context.Context, out io.Writer) error {
	sweeps, err := f.check()
	if err != nil {
		return err
	}
	if f.keys > 0 || f.heap > 0 {
		return f.runSizes(ctx, out)
	}

	measured, err := findSubject(ctx)
	if err != nil {
		return err
	}
	begin := time.Now()
	r := scale.Report{
		Date:    begin,
		Version: measured.version,
		Machine: measured.machine,
		Command: commandLine(),
		Rounds:  f.rounds,
		Length:  f.length,
		Warmup:  f.warmup,
	}
	if !f.quiet {
		measured.warnIfBusy()
	}

	s := &harness.Scaling{Warmup: f.warmup, Length: f.length, Programs: measured.Programs}
	defer s.Close()
	plan := scale.Plan{Rounds: f.rounds, Until: begin.Add(f.limit), Progress: f.printProgress}
	r.Results, err = scale.Run(ctx, s, sweeps, plan)
	r.Took = time.Since(begin)
	if err != nil { // print what was measured, but do not replace the page with it
		return exit{exitFailed, errors.Join(fmt.Errorf("benchmark aborted: %w", err), f.print(&r, out))}
	}

	if err := f.print(&r, out); err != nil {
		return exit{exitFailed, err}
	}
	if err := f.writePage(&r); err != nil {
		return exit{exitFailed, err}
	}

	var failed []string
	for i := range r.Results {
		failed = append(failed, r.Results[i].Failures()...)
	}
	if len(failed) > 0 {
		return exit{exitFailed, fmt.Errorf("%s; %d of %d measurements failed", failed[0], len(failed), len(r.Results))}
	}
	return nil
}

func (f *scaleFlags) print(r *scale.Report, out io.Writer) error {
	if f.output == "json" {
		return r.JSON(out)
	}
	return r.Table(out)
}

// writePage writes the page and its plots if --write was given.
func (f *scaleFlags) writePage(r *scale.Report) error {
	if f.write == "" {
		return nil
	}
	writePlot := func(name string, svg []byte) error {
		return replaceWithBytes(filepath.Join(f.write, name), svg)
	}
	if err := r.Pictures(writePlot); err != nil {
		return err
	}
	return repl.ReplaceFile(filepath.Join(f.write, scale.PageFile), r.Page)
}

// printProgress prints the outcome of one point to standard error.
func (f *scaleFlags) printProgress(r *scale.Result) {
	if f.quiet {
		return
	}
	failures := r.Failures()
	for _, text := range failures {
		fmt.Fprintln(os.Stderr, "dmalloc-bench: "+text)
	}
	if len(failures) == 0 {
		fmt.Fprintf(os.Stderr, "measured %s %d\n", r.Sweep.Name, r.Point.Value)
	}
}
