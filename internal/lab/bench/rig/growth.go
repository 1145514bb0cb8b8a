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
	"dmalloc/internal/command/scatter"
	"dmalloc/internal/lab/bench"
	"dmalloc/message"
)

const (
	growthPiece  = 4 << 20                 // bytes of each allocation that is moved
	settledFor   = 1500 * time.Millisecond // the cluster has settled after this long without a change of owners
	growthLimit  = 10 * time.Minute        // for each phase
	settledPolls = 20                      // minimum number of unchanged polls, in case the machine was suspended
	growthStall  = 300 * time.Millisecond  // slower operations count as stalls
)

// growth measures changes of membership. It first adds a node to an idle cluster, to count the bytes moved. Then it adds,
// removes and replaces a node under load, to measure the effect on clients.
func (s *Session) growth(ctx context.Context) error {
	if s.Size > growthPiece {
		return message.Errorf(message.InvalidArgument,
			"the growth benchmark reads and writes within allocations of %s; use a --size of at most that", message.SizeText(growthPiece))
	}
	if s.Transfer == 0 {
		return message.Errorf(message.InvalidArgument, "the growth benchmark needs data to move; use a --transfer above 0")
	}
	if s.cluster == nil {
		return message.Errorf(message.Unsupported,
			"the growth benchmark adds, removes and kills nodes, so it must start its own cluster; omit --connect")
	}
	c := s.cluster
	nodes := len(c.Directory().Present())
	data, err := s.writeGrowthData(scatter.Allocations(ctx)) // so that every replica that moves has data
	if err != nil {
		return err
	}
	if !s.JSON {
		total := uint64(len(data)) * growthPiece
		fmt.Fprintf(s.Out, "# %s in allocations of %s, %d owners each\n",
			message.SizeText(total), message.SizeText(growthPiece), c.Settings().Replicas)
	}

	if err := s.settle(ctx, time.Time{}); err != nil { // the zero time means that it prints nothing
		return err
	}
	if err := s.addNodeIdle(ctx, nodes, data); err != nil {
		return err
	}

	clients := s.Clients[0] // this benchmark uses only the first of the client counts
	if !s.JSON {
		fmt.Fprintf(s.Out, "%-28s %8s %10s %10s %8s %12s %12s %12s\n",
			"under load", "clients", "seconds", "operations", "errors", "p50 us", "longest ms", "over 300 ms")
	}
	var added message.NodeID
	addNode := func() (err error) {
		added, err = c.AddNode(ctx)
		return err
	}
	phases := []struct {
		name string
		do   func() error
	}{
		{"node add", addNode},
		{"node remove", func() error { return c.RemoveNode(ctx, added) }},
		{"kill and replace", func() error { return c.Kill(ctx, message.NodeID(nodes-1)) }}, // the cluster reassigns its replicas
	}
	for _, phase := range phases {
		took, err := s.underLoad(ctx, data, phase.name, clients, phase.do)
		if err == nil { // baseline: the same load for the same time, with no change
			_, err = s.underLoad(ctx, data, "nothing", clients, func() error { return Pause(ctx, took) })
		}
		if err != nil {
			return fmt.Errorf("%s: %w", phase.name, err)
		}
	}
	return nil
}

// writeGrowthData writes s.Transfer random bytes, in allocations of growthPiece bytes, and returns their addresses.
func (s *Session) writeGrowthData(ctx context.Context) ([]message.Addr, error) {
	var data []message.Addr
	piece := make([]byte, growthPiece)
	rng := rand.NewChaCha8([32]byte{1})
	for written := uint64(0); written < s.Transfer; written += growthPiece {
		a, err := s.heap.Malloc(ctx, growthPiece)
		if err != nil {
			return nil, fmt.Errorf("allocate the data to move: %w", err)
		}
		_, _ = rng.Read(piece)
		if _, err := s.heap.WriteAt(ctx, piece, a.Address); err != nil {
			return nil, err
		}
		data = append(data, a.Address)
	}
	return data, nil
}

// The names of the nodes' traffic counters. The first counts all bytes that a node received, so its sum over the nodes is the
// total that they sent. The others count the bytes that Raft sent, by kind. resentBytes is a part of logBytes.
const (
	receivedBytes = "transport_bytes_in"
	logBytes      = "raft_log_bytes_out"
	resentBytes   = "raft_log_again_bytes_out"
	snapshotBytes = "raft_snapshot_bytes_out"
)

// settle waits until every company is fully replicated and no replica is moving. Unless since is zero, it prints the time since then.
func (s *Session) settle(ctx context.Context, since time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, growthLimit)
	defer cancel()

	lastChange := time.Now()
	lastPlacement := ""
	polls := 0 // since the last change
	for time.Since(lastChange) < settledFor || polls < settledPolls {
		polls++
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("wait for replica moves to finish: %w", err)
		}

		placement := ""
		replicated := true
		all, err := s.heap.Companies(ctx)
		for _, c := range all {
			placement += fmt.Sprint(c.ID, c.Owners, len(c.Moves), c.Missing, ";")
			if len(c.Moves) != 0 || c.Missing != 0 {
				replicated = false
			}
		}
		if err != nil || !replicated || placement != lastPlacement {
			lastPlacement = placement
			lastChange = time.Now()
			polls = 0
		}
		time.Sleep(20 * time.Millisecond)
	}

	if !since.IsZero() && !s.JSON {
		fmt.Fprintf(s.Out, "  all companies were fully replicated, with no moves in progress, after %.2f s\n",
			lastChange.Sub(since).Seconds())
	}
	return nil
}

// addNodeIdle adds a node to the idle cluster, which has the given number of nodes, and counts the bytes sent. It compares them
// with two figures. The minimum is the size of the replicas that moved. The fair share is what the new node would hold if the
// cluster balanced bytes, and not the number of replicas.
func (s *Session) addNodeIdle(ctx context.Context, nodes int, data []message.Addr) error {
	// Sample the background traffic first, to subtract it later.
	const samplePeriod = 3 * time.Second
	idle, err := s.counters(ctx) // each counter, summed over all nodes
	if err != nil {
		return err
	}
	if err := Pause(ctx, samplePeriod); err != nil {
		return err
	}
	before, err := s.counters(ctx)
	if err != nil {
		return err
	}
	companiesBefore, err := s.heap.Companies(ctx)
	if err != nil {
		return err
	}

	// Add the node, and read the counters again when the cluster has settled.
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
	companiesAfter, err := s.heap.Companies(ctx)
	if err != nil {
		return err
	}

	// sent returns how much a counter grew while the node was added, without the background traffic.
	sent := func(counter string) float64 {
		backgroundRate := (before[counter] - idle[counter]) / samplePeriod.Seconds()
		return max(0, after[counter]-before[counter]-backgroundRate*seconds)
	}
	total := sent(receivedBytes)
	log := sent(logBytes)
	resent := sent(resentBytes)
	snapshots := sent(snapshotBytes)
	replicas, minimum := movedReplicas(companiesBefore, companiesAfter)
	share := float64(len(data)) * growthPiece * float64(s.cluster.Settings().Replicas) / float64(nodes+1)

	if s.JSON {
		return json.NewEncoder(s.Out).Encode(map[string]any{
			"operation":      "node add, idle",
			"seconds":        seconds - settledFor.Seconds(),
			"bytes":          total,
			"log":            log,
			"log_again":      resent,
			"snapshots":      snapshots,
			"replicas":       replicas,
			"least":          minimum,
			"share":          share,
			"ratio":          ratioOrNil(total, minimum),
			"ratio_of_share": ratioOrNil(total, share),
		})
	}
	const mib = 1 << 20
	other := total - snapshots - log
	fmt.Fprintf(s.Out,
		"  node add, idle cluster: sent %.0f MiB (Raft snapshots %.0f, log entries %.0f of which %.0f were resent, other %.1f)\n",
		total/mib, snapshots/mib, log/mib, resent/mib, other/mib)
	fmt.Fprintf(s.Out,
		"  the %d moved replicas hold %.0f MiB, the minimum to send (sent %.2f times that); "+
			"an even share for the new node is %.0f MiB (sent %.2f times that)\n",
		replicas, minimum/mib, total/minimum, share/mib, total/share)
	return nil
}

// movedReplicas counts the replicas that are on a new node, and the bytes that they hold. It ignores new companies, and
// company 0, which holds no heap data.
func movedReplicas(before, after []client.Company) (replicas int, bytes float64) {
	for _, c := range after {
		old := slices.IndexFunc(before, func(o client.Company) bool { return o.ID == c.ID })
		if old < 0 || c.ID == 0 {
			continue
		}
		for _, n := range c.Owners {
			if !slices.Contains(before[old].Owners, n) {
				replicas++
				bytes += float64(c.Used)
			}
		}
	}
	return replicas, bytes
}

// ratioOrNil returns the ratio of two values, or nil if the divisor is zero, since JSON cannot represent infinity.
// That happens if only empty replicas move.
func ratioOrNil(dividend, divisor float64) any {
	if divisor <= 0 {
		return nil
	}
	return dividend / divisor
}

// growthOffset returns a random offset at which size bytes fit into an allocation of growthPiece bytes.
func growthOffset(rng *rand.Rand, size int) message.Addr {
	return message.Addr(rng.IntN(growthPiece - size + 1))
}

// underLoad calls do under a read and write load, waits for the cluster to settle, and prints the clients' latencies and errors. It
// returns how long the change took.
func (s *Session) underLoad(
	ctx context.Context, data []message.Addr, name string, clients int, do func() error,
) (time.Duration, error) {
	// Start the clients. Each reads or writes at random places until stop is called.
	load, stop := context.WithCancel(ctx)
	defer stop()
	var all sync.WaitGroup
	var failed atomic.Int64
	byClient := make([][]time.Duration, clients)
	for i := range clients {
		all.Go(func() {
			h := s.heaps[i%len(s.heaps)]
			rng := rand.New(rand.NewPCG(uint64(i), 2))
			p := make([]byte, s.Size)
			for load.Err() == nil {
				piece := data[rng.IntN(len(data))]
				a := piece + growthOffset(rng, len(p))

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

	// Make the change.
	time.Sleep(s.Warmup)
	begin := time.Now()
	err := do()
	if err == nil {
		err = s.settle(ctx, begin)
	}
	busy := time.Since(begin) - settledFor // settle returns that long after the last change
	stop()
	all.Wait()
	if err != nil {
		return 0, err
	}

	took := slices.Concat(byClient...)
	stalls := 0
	for _, d := range took {
		if d > growthStall {
			stalls++
		}
	}
	r := bench.Sum(name, took, int(failed.Load()), 0, time.Since(begin)) // summarizes the latencies, in microseconds
	if s.JSON {
		return busy, json.NewEncoder(s.Out).Encode(map[string]any{
			"operation":   name,
			"clients":     clients,
			"seconds":     busy.Seconds(),
			"count":       r.Count,
			"errors":      r.Errors,
			"p50_us":      r.P50,
			"max_us":      r.Max,
			"over_300_ms": stalls,
		})
	}
	fmt.Fprintf(s.Out, "%-28s %8d %10.2f %10d %8d %12.0f %12.1f %12d\n",
		name, clients, busy.Seconds(), r.Count, r.Errors, r.P50, r.Max/1e3, stalls)
	return busy, nil
}
