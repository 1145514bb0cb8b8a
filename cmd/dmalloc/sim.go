package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/internal/lab/sim"
)

// A history is one simulated run of a cluster, which its seed determines. Its story is the list of its events, as text.

// replayCommand returns the command line that replays one history and prints its events.
func replayCommand(c sim.Config) string {
	s := fmt.Sprintf("dmalloc sim --story --seed %d", c.Seed)
	options := []struct {
		flag  string
		value uint64
	}{
		{"salt", c.Salt},
		{"clients", uint64(c.Clients)},
		{"ops", uint64(c.Ops)},
	}
	for _, o := range options {
		if o.value != 0 {
			s += fmt.Sprintf(" --%s %d", o.flag, o.value)
		}
	}
	if c.Without != 0 {
		s += fmt.Sprintf(" --without %q", c.Without)
	}
	return s
}

// warnIgnored warns about the given flags that do not apply to a mode. An error would break the scripts that pass them.
func warnIgnored(cmd *cobra.Command, mode string, flags ...string) {
	for _, name := range flags {
		if cmd.Flags().Changed(name) {
			fmt.Fprintf(os.Stderr, "dmalloc: warning: --%s has no effect with %s; omit one of the two\n", name, mode)
		}
	}
}

// simFlags are the flags of `dmalloc sim`.
type simFlags struct {
	from    uint64 // the first seed
	count   uint64
	workers int
	without string // the faults to disable; with --liars, a rule of the protocol
	clients int
	ops     int
	salt    uint64 // identifies a minimized history, together with the seed
	story   bool
	liars   bool
	output  string
}

// simCommand runs deterministic simulations of the cluster's pure core, in this process and without a network.
func simCommand() *cobra.Command {
	var f simFlags
	cmd := &cobra.Command{
		Use:   "sim",
		Short: "run deterministic simulations of a cluster and check the results",
		Long: `Run deterministic simulations of a cluster, and check each resulting history.

The core logic of companies, the directory, registers and clients runs in one goroutine, without processes, sockets or
disks. A seed controls every event. Messages are lost, duplicated and delayed, leaders are deposed, and leases are
granted, revoked and left to expire. Nodes crash, pause, lose their disks, join, leave and are replaced. A failing
history is minimized and printed step by step. The same seed always produces the same history; use --seed N --story to
print it.

With --liars, sim tests signed registers instead: f of the 3f+1 replicas and one client are Byzantine. --without then
disables one rule of the protocol, and the printed history shows how they exploit its absence.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}

	fl := cmd.Flags()
	fl.Uint64Var(&f.from, "seed", 0, "first seed to simulate")
	fl.Uint64Var(&f.count, "count", 2000, "number of histories to simulate")
	fl.IntVar(&f.workers, "workers", runtime.NumCPU(), "number of histories to simulate in parallel")
	fl.BoolVar(&f.story, "story", false, "simulate only the history of --seed and print its events")
	fl.BoolVar(&f.liars, "liars", false, "simulate signed registers with Byzantine replicas and a Byzantine client")
	fl.StringVar(&f.without, "without", "", "faults to disable, separated by commas; with --liars, the protocol rule to disable")
	fl.IntVar(&f.clients, "clients", 0, "number of clients (0: chosen by the seed)")
	fl.IntVar(&f.ops, "ops", 0, "operations per client (0: chosen by the seed)")
	fl.Uint64Var(&f.salt, "salt", 0, "identifier of a minimized history; copy it from the command that sim prints")
	fl.StringVarP(&f.output, "output", "o", "table", "output format: table or json")
	return cmd
}

// run validates the flags, and runs the kind of simulation that they select.
func (f *simFlags) run(cmd *cobra.Command) error {
	if f.output != "table" && f.output != "json" {
		return usage("invalid output format %s: expected table or json", f.output)
	}
	if f.story {
		warnIgnored(cmd, "--story, which simulates one history", "count", "workers")
		if f.output == "json" {
			warnIgnored(cmd, "--story, which prints text", "output")
		}
	}
	if f.liars {
		warnIgnored(cmd, "--liars, where the seed alone selects a history", "clients", "ops", "salt")
		return f.runLiars(cmd.Context())
	}

	faults, err := sim.ParseFaults(f.without)
	if err != nil {
		return exit{exitUsage, err}
	}
	if f.clients < 0 || f.ops < 0 {
		return usage("--clients and --ops cannot be negative; omit them to let the seed choose")
	}
	cfg := sim.Config{
		Seed:    f.from,
		Salt:    f.salt,
		Clients: f.clients,
		Ops:     f.ops,
		Without: faults,
		Tell:    f.story, // record the story
	}

	debug.SetGCPercent(800) // a history's memory is short-lived; collecting it costs a third of the time
	if f.story {
		return printStory(cfg)
	}
	return f.runMany(cmd.Context(), cfg)
}

// printStory simulates one history, and prints its events.
func printStory(cfg sim.Config) error {
	r := sim.Run(cfg)
	for _, line := range r.Story {
		fmt.Println(line)
	}
	fmt.Println(r)
	if r.Failed() {
		return exit{exitFailed, r.Err}
	}
	return nil
}

// runMany simulates --count histories, and prints a summary. If one fails, it also prints that one's events.
func (f *simFlags) runMany(ctx context.Context, cfg sim.Config) error {
	begin := time.Now()
	show := newProgress(os.Stderr, f.output == "json")
	total, err := sim.Many(ctx, cfg, f.count, f.workers, func(t sim.Totals) {
		show.say(fmt.Sprintf("%d of %d histories, %d operations", t.Histories, f.count, t.Operations))
	})
	show.done()

	verdict := "pass"
	if total.Failed != nil {
		verdict = "fail"
	}
	seconds := time.Since(begin).Seconds()
	if f.output == "json" {
		b, _ := json.Marshal(map[string]any{
			"cmd":        "sim",
			"ok":         total.Failed == nil,
			"verdict":    verdict,
			"from":       f.from,
			"histories":  total.Histories,
			"operations": total.Operations,
			"unknown":    total.Unknown,
			"events":     total.Events,
			"hash":       fmt.Sprintf("%016x", total.Hash),
			"seconds":    seconds,
		})
		fmt.Println(string(b))
	} else {
		fmt.Printf("%s: %d histories from seed %d, %d operations (%d with unknown outcome), %d events in %.1f s; trace %016x\n",
			verdict, total.Histories, f.from, total.Operations, total.Unknown, total.Events, seconds, total.Hash)
	}

	if failed := total.Failed; failed != nil {
		for _, line := range failed.Story {
			fmt.Fprintln(os.Stderr, line)
		}
		err = fmt.Errorf("seed %d failed: %v; to reproduce it, run: %s", failed.Config.Seed, failed.Err, replayCommand(failed.Config))
	}
	if err != nil {
		return exit{exitFailed, err}
	}
	return nil
}
