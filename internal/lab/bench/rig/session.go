package rig

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"runtime"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/bench"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/company/owner/raw"
	"dmalloc/message"
)

// Config holds the parameters of a session. An empty Address means the cluster's first node.
type Config struct {
	Mix      bench.Mix
	Size     uint64   // bytes of each allocation, write and read
	Sizes    []uint64 // value sizes of the registers benchmark
	Clients  []int    // operations in flight; each value is one measurement
	Conns    int      // client instances that those operations share
	Warmup   time.Duration
	Length   time.Duration
	NoRaw    bool   // omit the raw Dragonboat baseline
	Rounds   int    // repetitions of each injected fault
	Total    int    // live allocations at the end of the allocations benchmark
	Transfer uint64 // bytes that the file and growth benchmarks write

	Address string         // of the node that clients connect to
	Options client.Options // of those clients
	Inside  Inside         // starts the embedded node of the leases benchmark

	JSON     bool // one JSON line per row, instead of a table
	Out, Err io.Writer
}

// Session is a cluster under test and the clients that measure it.
type Session struct {
	Config
	cluster Cluster      // nil if another process started it
	heap    *client.Heap // the first client
	heaps   []bench.Heap // all clients
	conns   []*client.Conn
	control bench.Killer // nil if nodes cannot be killed
}

// measurements has the benchmarks by their names on the command line.
var measurements = map[string]func(*Session, context.Context) error{
	"mix":         (*Session).mix,
	"failover":    (*Session).failover,
	"allocations": (*Session).allocations,
	"file":        (*Session).file,
	"registers":   (*Session).registers,
	"leases":      (*Session).leases,
	"growth":      (*Session).growth,
	"overload":    (*Session).overload,
}

// Names returns the benchmarks that Measure accepts.
func Names() []string { return slices.Sorted(maps.Keys(measurements)) }

// Open creates cfg.Conns clients, each with its own connections. The session takes ownership of c, which is nil if another process started
// the cluster.
func Open(ctx context.Context, cfg Config, c Cluster) (*Session, error) {
	s := &Session{Config: cfg, cluster: c}
	if c != nil {
		s.control = c
		s.Address = cmp.Or(s.Address, c.Directory().Nodes[0].Address)
	}

	for range max(1, s.Conns) {
		conn, err := client.DialWith(ctx, s.Address, s.Options)
		if err != nil {
			s.Close()
			return nil, err
		}
		s.conns = append(s.conns, conn)
		s.heaps = append(s.heaps, conn.Heap)
	}

	s.heap = s.conns[0].Heap
	if s.control == nil && s.conns[0].Control != nil { // the cluster of another process can be controlled through its launcher
		s.control = s.conns[0].Control
	}
	return s, nil
}

// Close closes the clients, and stops the cluster if the session owns it.
func (s *Session) Close() {
	for _, c := range s.conns {
		_ = c.Close()
	}
	if s.cluster != nil {
		s.cluster.Close()
	}
}

// Measure runs the named benchmark and prints its rows.
func (s *Session) Measure(ctx context.Context, name string) error {
	if do := measurements[name]; do != nil {
		return do(s, ctx)
	}
	return message.Errorf(message.InvalidArgument, "unknown benchmark %s; choose from %s", message.Quote(name), strings.Join(Names(), ", "))
}

// mix measures a mix of operations, with raw Dragonboat as the baseline.
func (s *Session) mix(ctx context.Context) error {
	s.head()
	for _, clients := range s.Clients {
		if err := s.runMix(ctx, "dmalloc", s.Mix, clients); err != nil {
			return err
		}
	}

	if s.NoRaw {
		return nil
	}
	// Measure the baseline: a Raft group in this process, without dmalloc on top. Its own log output is discarded.
	owner.LogTo(slog.New(slog.DiscardHandler))
	g, err := raw.Start(ctx, raw.Config{Tick: 10, Election: 20, Heartbeat: 2}) // a tick is 10 ms, and the others count ticks
	if err != nil {
		return err
	}
	defer g.Close()

	changes := s.Mix["write"] + s.Mix["malloc"] + s.Mix["free"] + s.Mix["pair"]
	for _, clients := range s.Clients {
		if changes > 0 {
			took := g.Propose(ctx, clients, int(s.Size), s.Warmup, s.Length)
			s.row("raw Dragonboat", clients, bench.Sum("propose", took, 0, len(took)*int(s.Size), s.Length))
		}
		if s.Mix["read"] > 0 {
			took := g.Read(ctx, clients, s.Warmup, s.Length)
			s.row("raw Dragonboat", clients, bench.Sum("read", took, 0, 0, s.Length))
		}
	}
	return nil
}

// runMix runs one measurement and prints its rows.
func (s *Session) runMix(ctx context.Context, system string, mix bench.Mix, clients int) error {
	heaps := s.heaps
	if clients == 1 {
		heaps = heaps[:1]
	}
	r, err := bench.Run(ctx, bench.Config{
		Mix:     mix,
		Size:    s.Size,
		Clients: clients,
		Warmup:  s.Warmup,
		Length:  s.Length,
		Heaps:   heaps,
	})
	if err != nil {
		return err
	}
	for _, row := range r.Rows {
		s.row(system, clients, row)
	}
	if r.Error != "" {
		fmt.Fprintf(s.Err, "dmalloc: first error: %s\n", r.Error)
	}
	return nil
}

// failover measures the time from killing a leader to the next successful write.
func (s *Session) failover(ctx context.Context) error {
	if s.control == nil {
		return message.Errorf(message.Unsupported,
			"the failover benchmark kills nodes, but this cluster's launcher is unreachable; omit --connect to start a new cluster")
	}
	s.head()
	row, err := bench.Failover(ctx, s.heap, s.control, s.Rounds)
	if err == nil {
		s.row("dmalloc", 1, row)
	}
	return err
}

// allocations measures MALLOC with few and with many live allocations, and their memory.
func (s *Session) allocations(ctx context.Context) error {
	before, err := resident(ctx, s.heap)
	if err != nil {
		return err
	}

	s.head()
	const (
		few     = 1000
		clients = 256
	)
	early, late, err := bench.Allocations(ctx, s.heap, s.Total, few, clients, s.Size, func(done int) {
		if done%100_000 == 0 {
			fmt.Fprintf(s.Err, "%d allocations\n", done)
		}
	})
	if err != nil {
		return err
	}
	s.row("dmalloc", 1, early)
	s.row("dmalloc", 1, late)

	after, err := resident(ctx, s.heap)
	if err != nil {
		return err
	}
	d, err := s.heap.Directory(ctx)
	if err != nil {
		return err
	}
	replicas := len(d.Companies[1].Owners) // company 0 is the directory, which holds no allocations
	perReplica := Grown(before, after) / float64(s.Total) / float64(replicas)
	slowdown := late.P50 / early.P50
	fmt.Fprintf(s.Err,
		"resident memory of all nodes grew from %s to %s: %.0f bytes per allocation per replica, "+
			"including %d bytes of data and garbage collector overhead; malloc took %.2f times as long\n",
		message.RoughSize(before), message.RoughSize(after), perReplica, s.Size, slowdown)
	return nil
}

// resident returns the total resident memory of all nodes.
func resident(ctx context.Context, h *client.Heap) (uint64, error) {
	nodes, err := h.Nodes(ctx)
	var sum uint64
	for _, n := range nodes {
		sum += n.Memory
	}
	return sum, err
}

// file measures large transfers.
func (s *Session) file(ctx context.Context) error {
	s.head()
	write, read, err := bench.Stream(ctx, s.heap, s.Transfer)
	if err != nil {
		return err
	}
	s.row("dmalloc", 1, write)
	s.row("dmalloc", 1, read)
	return nil
}

// head prints a description of the machine, and the table header.
func (s *Session) head() {
	if s.JSON {
		return
	}
	s.describeMachine(message.SizeText(s.Size) + " per operation")
	fmt.Fprintf(s.Out, "%-16s %-34s %8s %10s %8s %10s %10s %10s %10s %7s\n",
		"system", "operation", "clients", "per second", "MB/s", "p50 us", "p90 us", "p99 us", "max us", "errors")
}

// describeMachine prints the line above a table, which ends with the main parameter of the benchmark.
func (s *Session) describeMachine(parameter string) {
	fmt.Fprintf(s.Out, "# %s/%s, %d cores, %s; %s\n", runtime.GOOS, runtime.GOARCH, runtime.NumCPU(), runtime.Version(), parameter)
}

// row prints one result, as a line of the table or of JSON.
func (s *Session) row(system string, clients int, r bench.Row) {
	if s.JSON {
		line := map[string]any{"system": system, "clients": clients, "size": s.Size}
		// Merge the fields of r into line.
		b, _ := json.Marshal(r)
		_ = json.Unmarshal(b, &line)
		_ = json.NewEncoder(s.Out).Encode(line)
		return
	}
	fmt.Fprintf(s.Out, "%-16s %-34s %8d %10.0f %8.1f %10s %10s %10s %10.0f %7d\n",
		system, r.Operation, clients, r.PerSecond, r.MBs, micros(r.P50), micros(r.P90), micros(r.P99), r.Max, r.Errors)
}

// micros formats microseconds, with decimals for values below 10.
func micros(us float64) string {
	if us < 10 {
		return fmt.Sprintf("%.3f", us)
	}
	return fmt.Sprintf("%.0f", us)
}

func (s *Session) counters(ctx context.Context) (map[string]float64, error) {
	nodes, err := s.heap.Stats(ctx)
	return SumCounters(nodes), err
}

// SumCounters returns each counter summed over all nodes.
func SumCounters(nodes []message.NodeStats) map[string]float64 {
	sum := map[string]float64{}
	for _, n := range nodes {
		for _, c := range n.Counters {
			sum[c.Name] += float64(c.Value)
		}
	}
	return sum
}

// Grown returns the increase of a value, or 0 if it decreased.
func Grown(from, to uint64) float64 { return float64(to - min(from, to)) }
