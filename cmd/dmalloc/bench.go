package main

import (
	"context"
	"os"
	"runtime/pprof"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/certs"
	"dmalloc/internal/lab/bench"
	"dmalloc/internal/lab/bench/rig"
)

type benchFlags struct {
	up       upFlags
	address  string
	mix      string
	size     size
	clients  []int
	conns    int
	length   time.Duration
	warmup   time.Duration
	output   string
	noRaw    bool
	rounds   int
	total    int
	transfer size
	profile  string

	sizeGiven bool
}

// benchCommand measures a heap: one that is up, or one that it starts for the purpose.
func benchCommand() *cobra.Command {
	f := benchFlags{size: 16, transfer: 256 << 20}
	cmd := &cobra.Command{
		Use:   "bench [mix|failover|allocations|file|registers|leases|growth|compare|scale]",
		Short: "measure a heap from outside, and raw Dragonboat beside it",
		Long: `bench measures a heap with clients of its own. With --connect the heap is one that is up; otherwise bench starts one, as up does.

  mix          operations drawn from --mix, for each number of --clients; raw Dragonboat beside them
  failover     time from the kill of a leader to the next acknowledged write, --rounds times
  allocations  MALLOC with 1000 and with --total live allocations, and the memory that they take
  file         write and read back --transfer bytes
  registers    registers, which use quorums, beside heap memory, which uses Raft, for each number of --clients; and
               the longest pause of a client when a register's replica is killed or frozen, --rounds times
  leases       reads of leased pages, in a node and from outside it, beside plain copies and reads that a quorum
               confirms; and writes that revoke the leases of readers
  growth       --transfer bytes on five nodes: what is copied when a sixth joins; what clients notice while nodes join,
               leave and are replaced after --replace-after
  compare      a heap beside etcd, Redis, raw Dragonboat, restic, borg, disk and network; has flags of its own: bench compare --help
  scale        throughput and latency against clients, companies, nodes, allocations and replicas; has flags of its
               own: bench scale --help`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			what := "mix"
			if len(args) == 1 {
				what = args[0]
			}
			f.up.given(cmd)
			mix, err := bench.ParseMix(f.mix)
			if err != nil {
				return exit{exitUsage, err}
			}
			if f.output != "table" && f.output != "json" {
				return usage("-o %s: use table or json", f.output)
			}
			f.sizeGiven = cmd.Flags().Changed("size")
			if !slices.Contains(rig.Names(), what) {
				return usage("bench %s: use mix, failover, allocations, file, registers, leases, growth, compare or scale", what)
			}
			if what == "leases" && f.up.nodes == 0 {
				f.up.nodes = 1 + rig.Readers
			}
			if what == "growth" && f.up.nodes == 0 {
				f.up.nodes = 5
			}
			if f.profile != "" {
				file, err := os.Create(f.profile)
				if err != nil {
					return exit{exitUsage, err}
				}
				defer file.Close()
				if err := pprof.StartCPUProfile(file); err != nil {
					return exit{exitFailed, err}
				}
				defer pprof.StopCPUProfile()
			}
			s, err := f.open(cmd.Context(), mix)
			if err != nil {
				return notStarted(err)
			}
			defer s.Close()
			if err := s.Measure(cmd.Context(), what); err != nil {
				return exit{exitFailed, err}
			}
			return nil
		},
	}
	cmd.AddCommand(benchCompareCommand(), benchScaleCommand(), benchClientCommand(), rawNodeCommand(), tidyCommand())
	f.up.add(cmd)
	fl := cmd.Flags()
	fl.StringVar(&f.address, "connect", "", "measure the cluster that this node belongs to, instead of starting one")
	fl.StringVar(&f.mix, "mix", "write=1", "shares of "+strings.Join(bench.Kinds, ", ")+", as in write=70,read=30")
	fl.Var(&f.size, "size", "bytes of each allocation, write and read")
	fl.IntSliceVar(&f.clients, "clients", []int{1, 64, 256}, "operations under way at once")
	fl.IntVar(&f.conns, "connections", 4, "client instances that share the operations")
	fl.DurationVar(&f.length, "for", 5*time.Second, "how long each measurement takes")
	fl.DurationVar(&f.warmup, "warmup", time.Second, "warm-up before each measurement, which does not count")
	fl.StringVarP(&f.output, "output", "o", "table", "table, or json: a line a row")
	pathVar(fl, &f.profile, "profile", "", "write a CPU profile of the clients to this file")
	fl.BoolVar(&f.noRaw, "no-raw", false, "do not measure raw Dragonboat")
	fl.IntVar(&f.rounds, "rounds", 10, "how many times failover and registers kill a node")
	fl.IntVar(&f.total, "total", 1_000_000, "how many allocations are live at the end of allocations")
	fl.Var(&f.transfer, "transfer", "bytes that file transfers, or growth moves")
	return cmd
}

// open connects to the heap that is measured, and starts it if no address is given.
func (f *benchFlags) open(ctx context.Context, mix bench.Mix) (*rig.Session, error) {
	own, err := as(f.up.certs, certs.Client)
	if err != nil {
		return nil, err
	}
	if f.address != "" {
		c, at, err := find(ctx, f.address, own)
		if err != nil {
			return nil, unreached(err, f.up.certs)
		}
		f.address, own = at, c.Options()
		_ = c.Close()
	}
	cfg := rig.Config{Mix: mix, Size: uint64(f.size), Sizes: []uint64{16, 4096}, Clients: f.clients, Conns: f.conns, Warmup: f.warmup, Length: f.length,
		NoRaw: f.noRaw, Rounds: f.rounds, Total: f.total, Transfer: uint64(f.transfer), Address: f.address, Options: own, Inside: nodeInside,
		JSON: f.output == "json", Out: os.Stdout, Err: os.Stderr}
	if f.sizeGiven {
		cfg.Sizes = []uint64{cfg.Size}
	}
	var started rig.Cluster
	if f.address == "" {
		if f.up.nodes == 0 {
			f.up.nodes = 3
		}
		c, err := f.up.config("")
		if err != nil {
			return nil, err
		}
		r, err := startCluster(ctx, c, f.up.quiet || cfg.JSON)
		if err != nil {
			return nil, err
		}
		started, cfg.Options.Token = measured{r.launcher, r}, c.Token
	}
	s, err := rig.Open(ctx, cfg, started)
	if err != nil {
		return nil, unreached(err, f.up.certs)
	}
	return s, nil
}
