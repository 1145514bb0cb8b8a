package harness

import (
	"context"
	"errors"
	"slices"
	"syscall"

	"dmalloc/client/mapped"
	"dmalloc/cmd/dmalloc-bench/internal/compare"
	"dmalloc/cmd/dmalloc-bench/internal/keep"
	"dmalloc/cmd/dmalloc-bench/internal/peer"
	"dmalloc/cmd/dmalloc-bench/internal/program"
	"dmalloc/internal/lab/bench"
	"dmalloc/internal/lab/bench/rig"
	"dmalloc/internal/lab/probe"
	"dmalloc/internal/sys/uffd"
	"dmalloc/message"
)

// programs measures a task of the group "mapped": a program on cluster memory, or its baseline. It returns the result in the unit u.
func (c *Comparison) programs(ctx context.Context, t compare.Task, u compare.Unit) (value float64, err error) {
	h := c.heaps[peer.HeapOne] // all rows of this group run on a cluster with one company
	if t.Work == compare.Second {
		return 1, nil // a constant baseline of one second
	}

	var under program.Launcher // stays nil for the baseline, which runs without dmalloc
	if t.Peer == compare.Mapped {
		under = program.Launcher{c.Dmalloc, "run", "--connect", addresses(h)[0]}
	}
	if slices.Contains(program.Workloads, t.Work) {
		// Before is the prefix of the program's command line: `dmalloc run --`, or nothing.
		return program.Run(ctx, t.Work, peer.Config{Dir: c.dir, Before: under.With()}, t.Size, c.cfg.Length)
	}

	if err := c.canMap(); err != nil {
		return 0, err
	}
	if slices.Contains(keep.Workloads, t.Work) {
		if under != nil { // the first `dmalloc run` may have to compile the library and start mapd, which must not be timed
			noop := peer.Command(ctx, append(under.With(), "true")...)
			if _, err := peer.Output(ctx, noop, c.dir); err != nil {
				return 0, err
			}
		}
		return keep.Run(ctx, t.Work, under, c.dir, t.Size, c.cfg.Length)
	}
	if slices.Contains(program.ParallelWorkloads, t.Work) {
		return program.RunParallel(ctx, t.Work, under, c.dir, t.Size)
	}
	return c.measureSharing(ctx, h, t, u)
}

// measureSharing runs a task with probes that share a new allocation. A probe is a helper process that accesses shared memory on
// command.
func (c *Comparison) measureSharing(ctx context.Context, h rig.Cluster, t compare.Task, u compare.Unit) (value float64, err error) {
	s := &sharing{Comparison: c, cluster: h}
	a, err := h.Heap().Malloc(ctx, max(t.Size, message.PageSize))
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, h.Heap().Free(ctx, a.Address)) }()

	for i := range s.probes {
		s.probes[i], err = probe.Start(ctx, h.Settings().Cluster, message.NodeID(i), a.Address)
		if err != nil {
			return 0, err
		}
		defer s.probes[i].Close()
	}

	// The probe reports times in nanoseconds, and its number of operations in Value.
	r, err := s.do(ctx, t)
	switch u {
	case compare.Microseconds:
		return float64(r.P50) / 1e3, err
	case compare.Tail:
		return float64(r.P99) / 1e3, err
	case compare.Seconds:
		return r.Took.Seconds(), err
	}
	return float64(r.Value) / r.Took.Seconds(), err
}

// sharing is a shared memory region with a probe process on each of three nodes.
type sharing struct {
	*Comparison
	cluster rig.Cluster
	probes  [3]*probe.Probe // by node
}

// canMap returns a *peer.Missing if the cluster is too small for shared memory and paging, or userfaultfd is unavailable.
func (c *Comparison) canMap() error {
	if c.cfg.Replicas < len(sharing{}.probes) {
		return &peer.Missing{Why: "the shared-memory and paging benchmarks require three nodes; use --replicas 3"}
	}
	u, err := uffd.New(uffd.OpenDevice)
	if err != nil {
		return &peer.Missing{Why: err.Error()}
	}
	u.Close()
	return nil
}

// readVerbs maps each workload in which a probe reads the region to the verb that it reads with.
var readVerbs = map[string]probe.Verb{
	compare.Held:     probe.Spin,
	compare.HeldShm:  probe.SpinLocal,
	compare.Fault:    probe.Skip,
	compare.Handover: probe.Skip,
	compare.Scan:     probe.Scan,
	compare.Takeover: probe.Scan,
	compare.Acquire:  probe.Acquire,
	compare.Touch:    probe.Touch,
}

// do runs a task. In most tasks, one probe writes a mark to every page, and then the probe on node 1 reads the pages.
func (s *sharing) do(ctx context.Context, t compare.Task) (r probe.Result, err error) {
	const mark = 7
	writer, reader := s.probes[0], s.probes[1]
	switch t.Work {
	case compare.Count: // atomic adds on all three nodes
		return s.count(ctx)
	case compare.Trip: // the baseline: round trips between two probes over loopback
		r, err = writer.Do(ctx, probe.Command{Verb: probe.Listen})
		if err != nil {
			return r, err
		}
		port := r.Value
		return reader.Do(ctx, probe.Command{Verb: probe.Trips, Arg: port})
	case compare.Handover: // the pages come from a node that is not the memory's home
		writer = s.probes[2]
	case compare.Held: // the pages are already on the reader's node
		writer = reader
	}
	if _, err := writer.Do(ctx, probe.Command{Verb: probe.Fill, Arg: mark}); err != nil {
		return r, err
	}
	read := probe.Command{Verb: readVerbs[t.Work], Arg: mark, Length: s.cfg.Length}

	// Some tasks read under an injected fault.
	switch t.Work {
	case compare.Takeover: // kill the worker of the paging daemon, so that the read has to wait for its replacement
		// Ask for the paging daemon of node 0, which is the memory's home. true starts it if necessary, and the last 0 names no page.
		home, err := mapped.Mapd(ctx, s.cluster.Heap().MapClient, 0, true, 0)
		if err != nil {
			return r, err
		}
		if err := syscall.Kill(home.Pid, syscall.SIGKILL); err != nil {
			return r, err
		}
	case compare.Acquire, compare.Touch: // slow down the link between the two nodes
		if err := s.command(ctx, "slow 0 1 500us"); err != nil {
			return r, err
		}
		defer func() {
			r.Value = t.Size / message.PageSize // the number of pages read, for the rate
			err = errors.Join(err, s.command(ctx, "heal"))
		}()
	}
	return reader.Do(ctx, read)
}

// command runs a shell command on the cluster.
func (s *sharing) command(ctx context.Context, line string) error {
	_, err := s.dmalloc(ctx, s.dir, "shell", "--connect", addresses(s.cluster)[0], "-c", line)
	return err
}

// count makes all probes do atomic adds at the same time. It returns the total number, and the longest time.
func (s *sharing) count(ctx context.Context) (sum probe.Result, err error) {
	all, err := bench.Collect(len(s.probes), len(s.probes), func(i int) (probe.Result, error) {
		return s.probes[i].Do(ctx, probe.Command{Verb: probe.Count, Length: s.cfg.Length})
	})
	for _, r := range all {
		sum.Value += r.Value
		sum.Took = max(sum.Took, r.Took)
	}
	return sum, err
}
