package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/internal/cluster"
	"dmalloc/internal/lab/bench/compare"
	"dmalloc/internal/lab/bench/peer"
	"dmalloc/internal/lab/bench/rig"
	"dmalloc/repl"
)

const longest = 20 * time.Second // of a measurement: a lease lasts a little longer

// compareFlags are those of bench compare.
type compareFlags struct {
	rounds   int
	length   time.Duration
	warmup   time.Duration
	rows     []string
	peers    []string
	output   string
	replicas int
	size     size
	held     size
	write    string
	plan     bool
	quiet    bool
}

// benchCompareCommand measures a heap beside other systems.
func benchCompareCommand() *cobra.Command {
	f := compareFlags{size: 1 << 30, held: 256 << 20}
	cmd := &cobra.Command{
		Use:   "compare",
		Short: "measure a heap beside etcd, Redis, raw Dragonboat, restic, borg, the disk and the network",
		Long: `compare starts a heap on this machine and, one after the other, each system that it is compared with: with as many replicas, as
durable, on free ports of loopback, with files in a temporary directory. Client processes do the same work with both in turns, for
several rounds. The table has the median, the least and the greatest of the ratios. A system that is not installed is left out,
and its rows say so. However this command ends, everything that it started ends with it.

` + compareRows(),
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
			defer stop()
			return f.run(ctx, os.Stdout)
		},
	}
	fl := cmd.Flags()
	fl.IntVar(&f.rounds, "rounds", 5, "how often each row is measured")
	fl.DurationVar(&f.length, "for", 2*time.Second, "how long each measurement takes")
	fl.DurationVar(&f.warmup, "warmup", 300*time.Millisecond, "warm-up before each measurement, which does not count")
	fl.StringSliceVar(&f.rows, "rows", nil, "only the rows with these names")
	fl.StringSliceVar(&f.peers, "peers", nil, "only rows about these: "+strings.Join(compare.Groups, ", "))
	fl.StringVarP(&f.output, "output", "o", "table", "table, csv or json")
	fl.IntVar(&f.replicas, "replicas", 3, "replicas of each system")
	fl.Var(&f.size, "size", "bytes of the file that is written and read")
	fl.Var(&f.held, "snap-size", "bytes of the heap that snapshots are taken of")
	pathVar(fl, &f.write, "write", "", "also write the page docs/performance.md to this file")
	fl.BoolVar(&f.plan, "plan", false, "measure nothing: show the rows, their aims, and with --write how they are measured")
	fl.BoolVarP(&f.quiet, "quiet", "q", false, "say nothing while measuring")
	return cmd
}

// compareRows is the part of the help that lists them.
func compareRows() string {
	var b strings.Builder
	b.WriteString("Rows:\n")
	for _, r := range compare.Rows(1<<30, 256<<20) {
		asked := ""
		if r.Asked {
			asked = " (only if you ask for it)"
		}
		fmt.Fprintf(&b, "  %-22s  %s | %s%s\n", r.Name, r.Work, r.Against, asked)
	}
	return b.String()
}

// checkRounds judges how often and for how long is measured.
func checkRounds(rounds int, length, warmup time.Duration) error {
	switch {
	case rounds < 1:
		return usage("--rounds %d: measure at least once", rounds)
	case length < 50*time.Millisecond || length > longest:
		return usage("--for %v: a measurement takes 50ms to %v", length, longest)
	case warmup < 0 || warmup > longest/4:
		return usage("--warmup %v: use 0s to %v", warmup, longest/4)
	}
	return nil
}

// check judges the command line.
func (f *compareFlags) check() ([]compare.Row, error) {
	if err := checkRounds(f.rounds, f.length, f.warmup); err != nil {
		return nil, err
	}
	switch {
	case f.replicas < 1 || f.replicas > 9:
		return nil, usage("--replicas %d: use 1 to 9", f.replicas)
	case f.size < 1<<20:
		return nil, usage("--size %s: the file has at least 1MiB", &f.size)
	case f.held < 1<<20:
		return nil, usage("--snap-size %s: the heap has at least 1MiB", &f.held)
	case f.output != "table" && f.output != "csv" && f.output != "json":
		return nil, usage("-o %s: use table, csv or json", f.output)
	}
	rows, err := compare.Select(compare.Rows(uint64(f.size), uint64(f.held)), f.rows, f.peers)
	if err != nil {
		return nil, exit{exitUsage, err}
	}
	return rows, nil
}

func (f *compareFlags) run(ctx context.Context, out io.Writer) error {
	rows, err := f.check()
	if err != nil {
		return err
	}
	r := compare.Report{Date: time.Now(), Version: version(), Replicas: f.replicas, Rounds: f.rounds, Length: f.length, Warmup: f.warmup}
	if r.Machine, err = compare.Look(os.TempDir()); err != nil {
		return exit{exitFailed, fmt.Errorf("look at the machine: %w", err)}
	}
	if f.plan {
		r.Outcomes = compare.Plan(rows)
		return f.say(&r, out)
	}
	if busy := r.Machine.Busy(); busy != "" && !f.quiet {
		fmt.Fprintln(os.Stderr, "dmalloc: "+busy)
	}
	c, err := rig.Compare(rig.ComparisonConfig{Replicas: f.replicas, Size: uint64(f.size), Held: uint64(f.held), Warmup: f.warmup, Length: f.length, Version: version(),
		Raft: peer.Raft{Tick: cluster.DefaultTick, Election: cluster.DefaultElection, Heartbeat: cluster.DefaultHeartbeat}, Start: startMeasured})
	if err != nil {
		return notStarted(err)
	}
	defer c.End()
	r.Outcomes, err = compare.Run(ctx, c, rows, f.rounds, f.told)
	if err != nil {
		f.write = "" // the page is of whole comparisons
		return exit{exitFailed, errors.Join(fmt.Errorf("given up: %w", err), f.say(&r, out))}
	}
	if err := f.say(&r, out); err != nil {
		return err
	}
	for i := range r.Outcomes {
		if o := &r.Outcomes[i]; o.Failed() {
			return exit{exitFailed, fmt.Errorf("%s: %s", o.Name, o.Verdict())}
		}
	}
	return nil
}

// say prints the report, and writes the page if one is wanted.
func (f *compareFlags) say(r *compare.Report, out io.Writer) error {
	if err := map[string]func(io.Writer) error{"table": r.Table, "csv": r.CSV, "json": r.JSON}[f.output](out); err != nil {
		return exit{exitFailed, err}
	}
	if f.write != "" {
		if err := repl.ReplaceFile(f.write, r.Page); err != nil {
			return exit{exitFailed, err}
		}
	}
	return nil
}

// told says on standard error how far it is.
func (f *compareFlags) told(o *compare.Outcome, round int) {
	if f.quiet {
		return
	}
	if len(o.Us) == 0 || o.Skipped != "" {
		fmt.Fprintf(os.Stderr, "round %d  %-22s  %s\n", round+1, o.Name, o.Verdict())
		return
	}
	us, them := o.Us[len(o.Us)-1], o.Them[len(o.Them)-1]
	fmt.Fprintf(os.Stderr, "round %d  %-22s  dmalloc %.6g, peer %.6g %s: %.3g\n", round+1, o.Name, us.Value, them.Value, o.Unit, us.Value/them.Value)
}
