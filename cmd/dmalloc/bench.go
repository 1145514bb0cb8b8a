package main

import (
	"cmp"
	"context"
	"io"
	"os"
	"runtime/pprof"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/certs"
	"dmalloc/cmd/internal/flags"
	"dmalloc/cmd/internal/running"
	"dmalloc/internal/lab/bench"
	"dmalloc/internal/lab/bench/rig"
	"dmalloc/repl"
)

// benchFlags are the flags of `dmalloc bench`.
type benchFlags struct {
	up       upFlags // for the cluster that bench starts without --connect
	address  string
	mix      string
	size     flags.Size
	clients  []int
	conns    int
	length   time.Duration // --for
	warmup   time.Duration
	output   string
	noRaw    bool
	rounds   int
	total    int
	transfer flags.Size
	profile  string

	sizeGiven bool // --size was set explicitly
}

// benchCommand benchmarks a running cluster, or one that it starts itself.
func benchCommand() *cobra.Command {
	f := benchFlags{size: 16, transfer: 256 << 20}
	cmd := &cobra.Command{
		Use:   "bench [mix|failover|allocations|file|registers|leases|growth|overload]",
		Short: "run benchmarks against a cluster",
		Long: `Run a benchmark. With --connect, bench measures a running cluster. Otherwise it starts one, as "dmalloc up" does.

  mix          the operations in --mix at each --clients level, with raw Dragonboat as a baseline
  failover     the time from killing a leader to the next acknowledged write, --rounds times
  allocations  malloc speed and memory use with 1000 and with --total live allocations
  file         writing --transfer bytes and reading them back
  registers    registers (quorums) compared with heap memory (Raft) at each --clients level, and the longest
               client stall when a register replica is killed or paused, --rounds times
  leases       reads of leased pages from inside and outside a node, compared with plain memory copies and
               quorum-confirmed reads, and writes that revoke read leases
  growth       with --transfer bytes on five nodes: the data copied when a sixth node joins, and the effect on
               clients when nodes join, leave or are replaced after --replace-after
  overload     ten times the best rate of any --clients level, in requests with a timeout of 5 s: the rate
               that succeeds in time, and how soon after the last request the latency is normal again

The separate program dmalloc-bench compares dmalloc with other systems, and measures how it scales.`,
		Args: cobra.MaximumNArgs(1),
		RunE: f.run,
	}

	f.up.add(cmd)
	fl := cmd.Flags()
	fl.StringVar(&f.address, "connect", "", "address of a node in a running cluster to measure, instead of starting a cluster")
	ignoreEnvironment(fl, "connect") // a benchmark must not load a cluster that the user has not named
	fl.StringVar(&f.mix, "mix", "write=1", "relative weights of "+strings.Join(bench.Kinds, ", ")+", such as write=70,read=30")
	fl.Var(&f.size, "size", "size of each allocation, write and read")
	fl.IntSliceVar(&f.clients, "clients", []int{1, 64, 256}, "numbers of concurrent operations to measure")
	fl.IntVar(&f.conns, "connections", 4, "number of client instances that share the operations")
	fl.DurationVar(&f.length, "for", 5*time.Second, "duration of each measurement")
	fl.DurationVar(&f.warmup, "warmup", time.Second, "warm-up time before each measurement, excluded from the results")
	fl.StringVarP(&f.output, "output", "o", "table", "output format: table, or json (one line per row)")
	flags.PathVar(fl, &f.profile, "profile", "", "write a CPU profile of the clients to this file")
	fl.BoolVar(&f.noRaw, "no-raw", false, "skip the raw Dragonboat baseline")
	fl.IntVar(&f.rounds, "rounds", 10, "number of times that failover and registers kill a node")
	fl.IntVar(&f.total, "total", 1_000_000, "number of live allocations at the end of the allocations benchmark")
	fl.Var(&f.transfer, "transfer", "amount of data for the file and growth benchmarks")
	return cmd
}

// run runs the benchmark that args names.
func (f *benchFlags) run(cmd *cobra.Command, args []string) error {
	workload := "mix"
	if len(args) == 1 {
		workload = args[0]
	}

	f.up.given(cmd)
	mix, err := bench.ParseMix(f.mix)
	if err != nil {
		return exit{exitUsage, err}
	}
	if f.output != "table" && f.output != "json" {
		return usage("invalid output format %s: expected table or json", f.output)
	}
	f.sizeGiven = cmd.Flags().Changed("size")
	if !slices.Contains(rig.Names(), workload) {
		return usage("unknown benchmark %s: expected mix, failover, allocations, file, registers, leases, growth or overload; "+
			"compare and scale are commands of dmalloc-bench", workload)
	}

	// Two benchmarks need more nodes than the default. In leases, one node writes while rig.Readers others hold read leases.
	if workload == "leases" && f.up.nodes == 0 {
		f.up.nodes = 1 + rig.Readers
	}
	if workload == "growth" && f.up.nodes == 0 {
		f.up.nodes = 5
	}

	if f.profile == "" {
		return f.measure(cmd.Context(), workload, mix)
	}

	var failure error
	err = repl.ReplaceFile(f.profile, func(w io.Writer) error {
		if err := pprof.StartCPUProfile(w); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
		failure = f.measure(cmd.Context(), workload, mix) // the profile of a failed run is kept too
		return nil
	})
	if err != nil {
		return exit{exitUsage, err}
	}
	return failure
}

// measure runs a workload.
func (f *benchFlags) measure(ctx context.Context, workload string, mix bench.Mix) error {
	session, err := f.open(ctx, mix)
	if err != nil {
		return startExit(err)
	}
	defer session.Close()
	if err := session.Measure(ctx, workload); err != nil {
		return exit{exitFailed, err}
	}
	return nil
}

// open connects to the cluster to be measured. Without --connect, it starts one first.
func (f *benchFlags) open(ctx context.Context, mix bench.Mix) (*rig.Session, error) {
	opts, err := clientOptions(f.up.certs, certs.Client)
	if err != nil {
		return nil, err
	}
	if f.address != "" {
		// This connection only finds a message address that works, and the credentials that the benchmark's clients will need.
		c, at, err := connectAny(ctx, f.address, opts)
		if err != nil {
			return nil, connectExit(err, f.up.certs)
		}
		f.address = at
		opts = c.Options()
		_ = c.Close()
	}

	cfg := rig.Config{
		Mix:      mix,
		Size:     uint64(f.size),
		Sizes:    []uint64{16, 4096}, // of the values in the registers benchmark, unless --size is given
		Clients:  f.clients,
		Conns:    f.conns,
		Warmup:   f.warmup,
		Length:   f.length,
		NoRaw:    f.noRaw,
		Rounds:   f.rounds,
		Total:    f.total,
		Transfer: uint64(f.transfer),
		Address:  f.address,
		Options:  opts,
		Inside:   running.StartEmbeddedNode, // the leases benchmark also measures reads from inside a node
		JSON:     f.output == "json",
		Out:      os.Stdout,
		Err:      os.Stderr,
	}
	if f.sizeGiven {
		cfg.Sizes = []uint64{cfg.Size}
	}

	// Without --connect, start the cluster. The session stops it when it closes.
	var started rig.Cluster
	if f.address == "" {
		f.up.nodes = cmp.Or(f.up.nodes, 3)
		c, err := f.up.config("") // without a topology file
		if err != nil {
			return nil, err
		}
		r, err := startCluster(ctx, c, f.up.quiet || cfg.JSON)
		if err != nil {
			return nil, err
		}
		started = benchCluster{running.ForBenchmark(r.Cluster), r}
		cfg.Options.Token = c.Token
	}

	s, err := rig.Open(ctx, cfg, started)
	if err != nil {
		return nil, connectExit(err, f.up.certs)
	}
	return s, nil
}

// benchCluster is a cluster under a benchmark, whose Close also stops the reports of failovers.
type benchCluster struct {
	rig.Cluster
	started *runningCluster
}

func (c benchCluster) Close() { c.started.Close() }
