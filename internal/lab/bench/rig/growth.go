package rig

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/bench"
	"dmalloc/message"
)

const (
	growthPiece = 4 << 20                 // bytes of each allocation that is moved
	settledFor  = 1500 * time.Millisecond // the cluster has settled after this long without a change of owners
	growthLimit = 10 * time.Minute        // for each phase
	settledSeen = 20                      // minimum number of unchanged polls, in case the machine was suspended
	growthStall = 300 * time.Millisecond  // slower operations count as stalls
)

// growth adds, removes and replaces nodes. It first adds one to an idle cluster to count the bytes moved, and then makes each change under
// load to measure the effect on clients.
func (s *Session) growth(ctx context.Context) error {
	if s.cluster == nil {
		return message.Errorf(message.Unsupported, "the growth benchmark adds, removes and kills nodes, so it must start its own cluster; omit --connect")
	}
	c := s.cluster
	nodes := len(c.Directory().Present())
	var data []message.Addr
	bytes := make([]byte, growthPiece)
	rng := rand.NewChaCha8([32]byte{1})
	for at := uint64(0); at < s.Transfer; at += growthPiece {
		a, err := s.heap.Malloc(ctx, growthPiece)
		if err != nil {
			return fmt.Errorf("allocate the data to move: %w", err)
		}
		_, _ = rng.Read(bytes)
		if _, err := s.heap.WriteAt(ctx, bytes, a.Address); err != nil {
			return err
		}
		data = append(data, a.Address)
	}
	if !s.JSON {
		fmt.Fprintf(s.Out, "# %s in allocations of %s, %d owners each\n", message.SizeText(uint64(len(data))*growthPiece), message.SizeText(growthPiece), c.Settings().Replicas)
	}
	if err := s.settle(ctx, time.Time{}); err != nil {
		return err
	}
	if err := s.moved(ctx, nodes, data); err != nil {
		return err
	}
	clients := s.Clients[0]
	if !s.JSON {
		fmt.Fprintf(s.Out, "%-28s %8s %10s %10s %8s %12s %12s %12s\n", "under load", "clients", "seconds", "operations", "errors", "p50 us", "longest ms", "over 300 ms")
	}
	var id message.NodeID
	for _, phase := range []struct {
		name string
		do   func() error
	}{
		{"node add", func() error { var err error; id, err = c.AddNode(ctx); return err }},
		{"node remove", func() error { return c.RemoveNode(ctx, id) }},
		{"kill and replace", func() error { return c.Kill(ctx, message.NodeID(nodes-1)) }},
	} {
		took, err := s.loaded(ctx, data, phase.name, clients, phase.do)
		if err == nil { // baseline: the same load for the same time, with no change
			_, err = s.loaded(ctx, data, "nothing", clients, func() error { return pause(ctx, took) })
		}
		if err != nil {
			return fmt.Errorf("%s: %w", phase.name, err)
		}
	}
	return nil
}

// Traffic counters: the total bytes that nodes received, and Raft's share of them by kind.
const (
	gotBytes      = "transport_bytes_in"
	logBytes      = "raft_log_bytes_out"
	againBytes    = "raft_log_again_bytes_out"
	snapshotBytes = "raft_snapshot_bytes_out"
)

// settle waits until every company is fully replicated and no replica is moving. Unless since is zero, it prints the time since then.
func (s *Session) settle(ctx context.Context, since time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, growthLimit)
	defer cancel()
	quiet := time.Now()
	seen := 0 // polls since the last change
	for last := ""; time.Since(quiet) < settledFor || seen < settledSeen; time.Sleep(20 * time.Millisecond) {
		seen++
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("wait for replica moves to finish: %w", err)
		}
		now, whole := "", true
		all, err := s.heap.Companies(ctx)
		for _, c := range all {
			now += fmt.Sprint(c.ID, c.Owners, len(c.Moves), c.Missing, ";")
			whole = whole && len(c.Moves) == 0 && c.Missing == 0
		}
		if err != nil || !whole || now != last {
			last, quiet, seen = now, time.Now(), 0
		}
	}
	if !since.IsZero() && !s.JSON {
		fmt.Fprintf(s.Out, "  all companies were fully replicated, with no moves in progress, after %.2f s\n", quiet.Sub(since).Seconds())
	}
	return nil
}

// moved adds a node to the idle cluster and counts the bytes sent. It compares them with the minimum, which is the size of the moved
// replicas, and with the fair share, which the new node would hold if bytes were spread evenly instead of replicas.
func (s *Session) moved(ctx context.Context, nodes int, data []message.Addr) error {
	const look = 3 * time.Second
	idle, err := s.counters(ctx)
	if err != nil {
		return err
	}
	if err := pause(ctx, look); err != nil {
		return err
	}
	before, err := s.counters(ctx)
	if err != nil {
		return err
	}
	owned, err := s.heap.Companies(ctx)
	if err != nil {
		return err
	}
	start := time.Now()
	if _, err := s.cluster.AddNode(ctx); err != nil {
		return err
	}
	if err := s.settle(ctx, start); err != nil {
		return err
	}
	after, err := s.counters(ctx)
	if err != nil {
		return err
	}
	seconds := time.Since(start).Seconds()
	owns, err := s.heap.Companies(ctx)
	if err != nil {
		return err
	}
	sent := func(name string) float64 { // excluding background traffic
		usual := (before[name] - idle[name]) / look.Seconds()
		return max(0, after[name]-before[name]-usual*seconds)
	}
	replicas, minMoves := 0, 0.0
	for _, c := range owns {
		old := slices.IndexFunc(owned, func(o client.Company) bool { return o.ID == c.ID })
		for _, n := range c.Owners {
			if old >= 0 && c.ID != 0 && !slices.Contains(owned[old].Owners, n) {
				replicas++
				minMoves += float64(c.Used)
			}
		}
	}
	share := float64(len(data)) * growthPiece * float64(s.cluster.Settings().Replicas) / float64(nodes+1)
	got, log, again, snapshots := sent(gotBytes), sent(logBytes), sent(againBytes), sent(snapshotBytes)
	row := map[string]any{"operation": "node add, idle", "seconds": seconds - settledFor.Seconds(), "bytes": got, "log": log, "log_again": again,
		"snapshots": snapshots, "replicas": replicas, "least": minMoves, "share": share, "ratio": ratioOrNil(got, minMoves), "ratio_of_share": ratioOrNil(got, share)}
	if s.JSON {
		return json.NewEncoder(s.Out).Encode(row)
	}
	const mib = 1 << 20
	fmt.Fprintf(s.Out, "  node add, idle cluster: sent %.0f MiB (Raft snapshots %.0f, log entries %.0f of which %.0f were resent, other %.1f)\n", got/mib, snapshots/mib, log/mib, again/mib, (got-snapshots-log)/mib)
	fmt.Fprintf(s.Out, "  the %d moved replicas hold %.0f MiB, the minimum to send (sent %.2f times that); an even share for the new node is %.0f MiB (sent %.2f times that)\n",
		replicas, minMoves/mib, got/minMoves, share/mib, got/share)
	return nil
}

// ratioOrNil returns the ratio of two values, or nil if the divisor is zero, since JSON cannot represent infinity. That happens if only empty
// replicas move.
func ratioOrNil(something, of float64) any {
	if of <= 0 {
		return nil
	}
	return something / of
}

// loaded calls do under a read and write load, waits for the cluster to settle, and prints the clients' latencies and errors. It returns
// how long the change took.
func (s *Session) loaded(ctx context.Context, data []message.Addr, name string, clients int, do func() error) (time.Duration, error) {
	load, stop := context.WithCancel(ctx)
	defer stop()
	var all sync.WaitGroup
	var failed atomic.Int64
	byClient := make([][]time.Duration, clients)
	for i := range clients {
		all.Go(func() {
			h, rng, p := s.heaps[i%len(s.heaps)], rand.New(rand.NewPCG(uint64(i), 2)), make([]byte, s.Size)
			for load.Err() == nil {
				a := data[rng.IntN(len(data))] + message.Addr(rng.IntN(growthPiece-len(p)))
				begin := time.Now()
				var err error
				if rng.IntN(2) == 0 {
					_, err = h.WriteAt(load, p, a)
				} else {
					err = h.ReadAt(load, p, a)
				}
				if load.Err() != nil {
					break
				}
				if err != nil {
					failed.Add(1)
					fmt.Fprintf(s.Err, "dmalloc: during %s: %v\n", name, err)
				}
				byClient[i] = append(byClient[i], time.Since(begin))
			}
		})
	}
	time.Sleep(s.Warmup)
	begin := time.Now()
	err := do()
	if err == nil {
		err = s.settle(ctx, begin)
	}
	busy := time.Since(begin) - settledFor
	stop()
	all.Wait()
	if err != nil {
		return 0, err
	}
	took, stalls := slices.Concat(byClient...), 0
	for _, d := range took {
		if d > growthStall {
			stalls++
		}
	}
	r := bench.Sum(name, took, int(failed.Load()), 0, time.Since(begin))
	if s.JSON {
		return busy, json.NewEncoder(s.Out).Encode(map[string]any{"operation": name, "clients": clients, "seconds": busy.Seconds(), "count": r.Count, "errors": r.Errors, "p50_us": r.P50, "max_us": r.Max, "over_300_ms": stalls})
	}
	fmt.Fprintf(s.Out, "%-28s %8d %10.2f %10d %8d %12.0f %12.1f %12d\n", name, clients, busy.Seconds(), r.Count, r.Errors, r.P50, r.Max/1e3, stalls)
	return busy, nil
}
