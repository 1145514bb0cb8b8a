package main

import (
	"encoding/json"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/internal/lab/sim"
)

// replayCommand returns the command line that replays one history and prints its events.
func replayCommand(c sim.Config) string {
	s := fmt.Sprintf("dmalloc sim --story --seed %d", c.Seed)
	for _, o := range []struct {
		flag  string
		value uint64
	}{{"salt", c.Salt}, {"clients", uint64(c.Clients)}, {"ops", uint64(c.Ops)}} {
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

// simCommand runs deterministic simulations of the cluster's pure core, in this process and without a network.
func simCommand() *cobra.Command {
	var (
		count, from uint64
		workers     int
		without     string
		clients     int
		ops         int
		salt        uint64
		story       bool
		lying       bool
		output      string
	)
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
		RunE: func(cmd *cobra.Command, args []string) error {
			if output != "table" && output != "json" {
				return usage("invalid output format %s: expected table or json", output)
			}
			if story {
				warnIgnored(cmd, "--story, which simulates one history", "count", "workers")
				if output == "json" {
					warnIgnored(cmd, "--story, which prints text", "output")
				}
			}
			if lying {
				warnIgnored(cmd, "--liars, where the seed alone selects a history", "clients", "ops", "salt")
				return simLiars(cmd.Context(), from, count, workers, without, story, output == "json")
			}
			faults, err := sim.ParseFaults(without)
			if err != nil {
				return exit{exitUsage, err}
			}
			if clients < 0 || ops < 0 {
				return usage("--clients and --ops cannot be negative; omit them to let the seed choose")
			}
			cfg := sim.Config{Seed: from, Salt: salt, Clients: clients, Ops: ops, Without: faults, Tell: story}
			debug.SetGCPercent(800) // a history's memory is short-lived; collecting it costs a third of the time
			if story {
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
			begin := time.Now()
			show := newProgress(os.Stderr, output == "json")
			total, err := sim.Many(cmd.Context(), cfg, count, workers, func(t sim.Totals) {
				show.say(fmt.Sprintf("%d of %d histories, %d operations", t.Histories, count, t.Operations))
			})
			show.done()
			verdict := "pass"
			if total.Failed != nil {
				verdict = "fail"
			}
			if output == "json" {
				b, _ := json.Marshal(map[string]any{"cmd": "sim", "ok": verdict == "pass", "verdict": verdict, "from": from, "histories": total.Histories, "operations": total.Operations,
					"unknown": total.Unknown, "events": total.Events, "hash": fmt.Sprintf("%016x", total.Hash), "seconds": time.Since(begin).Seconds()})
				fmt.Println(string(b))
			} else {
				fmt.Printf("%s: %d histories from seed %d, %d operations (%d with unknown outcome), %d events in %.1f s; trace %016x\n",
					verdict, total.Histories, from, total.Operations, total.Unknown, total.Events, time.Since(begin).Seconds(), total.Hash)
			}
			if f := total.Failed; f != nil {
				for _, line := range f.Story {
					fmt.Fprintln(os.Stderr, line)
				}
				return exit{exitFailed, fmt.Errorf("seed %d failed: %v; to reproduce it, run: %s", f.Config.Seed, f.Err, replayCommand(f.Config))}
			}
			if err != nil {
				return exit{exitFailed, err}
			}
			return nil
		},
	}
	fl := cmd.Flags()
	fl.Uint64Var(&from, "seed", 0, "first seed to simulate")
	fl.Uint64Var(&count, "count", 2000, "number of histories to simulate")
	fl.IntVar(&workers, "workers", runtime.NumCPU(), "number of histories to simulate in parallel")
	fl.BoolVar(&story, "story", false, "simulate only the history of --seed and print its events")
	fl.BoolVar(&lying, "liars", false, "simulate signed registers with Byzantine replicas and a Byzantine client")
	fl.StringVar(&without, "without", "", "faults to disable, separated by commas; with --liars, the protocol rule to disable")
	fl.IntVar(&clients, "clients", 0, "number of clients (0: chosen by the seed)")
	fl.IntVar(&ops, "ops", 0, "operations per client (0: chosen by the seed)")
	fl.Uint64Var(&salt, "salt", 0, "identifier of a minimized history; copy it from the command that sim prints")
	fl.StringVarP(&output, "output", "o", "table", "output format: table or json")
	return cmd
}
