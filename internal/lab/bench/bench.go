package bench

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Heap is the client interface under test.
type Heap interface {
	Malloc(ctx context.Context, size uint64) (message.Allocation, error)
	Free(ctx context.Context, a message.Addr) error
	ReadAt(ctx context.Context, p []byte, a message.Addr) error
	WriteAt(ctx context.Context, p []byte, a message.Addr) (uint64, error)
	ReadRegister(ctx context.Context, address uint64) (client.Register, error)
	WriteRegister(ctx context.Context, address uint64, value []byte) (message.Tag, error)
}

// Mix maps each kind of operation to its relative weight.
type Mix map[string]int

// Kinds lists the operations in report order. "pair" is a malloc followed by its free; "regwrite" and "regread" use registers.
var Kinds = []string{"malloc", "free", "write", "read", "pair", "regwrite", "regread"}

// FirstRegister is the first register that benchmarks write. Registers cannot be deleted, so all benchmarks reuse the same ones.
const FirstRegister = 1 << 63

// ParseMix reads "write=70,read=30".
func ParseMix(s string) (Mix, error) {
	m := Mix{}
	for _, part := range strings.Split(s, ",") {
		name, count, found := strings.Cut(strings.TrimSpace(part), "=")
		n := 1
		if found {
			var err error
			n, err = strconv.Atoi(count)
			if err != nil || n < 0 || n > 1_000_000 {
				return nil, message.Errorf(message.InvalidArgument,
					"invalid weight %s in the mix: expected a number from 0 to 1000000", message.Quote(count))
			}
		}
		if !slices.Contains(Kinds, name) {
			return nil, message.Errorf(message.InvalidArgument,
				"unknown operation %s in the mix; choose from %s", message.Quote(name), strings.Join(Kinds, ", "))
		}
		m[name] += n
	}
	return m, nil
}

// Config is one measurement.
type Config struct {
	Mix     Mix
	Size    uint64        // bytes of each allocation, write and read
	Clients int           // operations in flight
	Warmup  time.Duration // not counted
	Length  time.Duration // counted
	Pause   time.Duration // mean of a client's random pause before each operation; 0 means none
	Blocks  int           // allocations that writes and reads are spread over; 0 means 4 per client
	Heaps   []Heap        // client i uses Heaps[i mod len]
}

// Row is the result for one kind of operation, or for all ("total").
type Row struct {
	Operation string  `json:"operation"`
	Count     int     `json:"count"`
	Errors    int     `json:"errors"`
	PerSecond float64 `json:"per_second"`
	MBs       float64 `json:"mb_per_second"` // of data written and read
	P50       float64 `json:"p50_us"`
	P90       float64 `json:"p90_us"`
	P99       float64 `json:"p99_us"`
	Max       float64 `json:"max_us"`
}

// Report is the result of a measurement.
type Report struct {
	Rows  []Row
	Error string // the first error of an operation, or ""
}

// worker is one client of a measurement.
type worker struct {
	heap     Heap
	rng      *rand.Rand
	cfg      *Config
	shared   []message.Addr // blocks that all workers write and read
	own      []message.Addr // blocks that this worker allocated and has not freed
	buf      []byte
	took     map[string][]time.Duration // latencies of successful operations, by kind
	errors   map[string]int             // failed operations, by kind
	firstErr error
}

// Run runs one measurement. It frees what it allocated, unless a free fails.
func Run(ctx context.Context, cfg Config) (Report, error) {
	if cfg.Clients < 1 || len(cfg.Heaps) == 0 || len(cfg.Mix) == 0 {
		return Report{}, message.Errorf(message.InvalidArgument, "a measurement requires a mix and at least one client")
	}
	cfg.Blocks = cmp.Or(cfg.Blocks, 4*cfg.Clients)

	// Create the blocks and the registers that the operations need. The deferred call frees whatever is in shared by then.
	var shared []message.Addr
	defer func() { freeAll(ctx, cfg, shared) }()
	if cfg.Mix["write"]+cfg.Mix["read"] > 0 {
		var err error
		shared, err = Fill(ctx, cfg.Heaps, cfg.Clients, cfg.Blocks, cfg.Size)
		if err != nil {
			return Report{}, fmt.Errorf("allocate the benchmark's blocks: %w", err)
		}
	}
	if cfg.Mix["regread"] > 0 {
		if err := fillRegisters(ctx, cfg); err != nil {
			return Report{}, fmt.Errorf("initialize the registers: %w", err)
		}
	}

	workers := make([]*worker, cfg.Clients)
	for i := range workers {
		workers[i] = newWorker(&cfg, i, shared)
	}

	run(ctx, workers, cfg.Warmup, false) // the warm-up is not recorded
	begin := time.Now()
	run(ctx, workers, cfg.Length, true)
	length := time.Since(begin)

	for _, w := range workers {
		shared = append(shared, w.own...) // to be freed
	}
	return report(cfg, workers, length), ctx.Err()
}

// newWorker returns the i-th client of a measurement. Its random choices are the same in every run.
func newWorker(cfg *Config, i int, shared []message.Addr) *worker {
	w := &worker{
		heap:   cfg.Heaps[i%len(cfg.Heaps)],
		rng:    rand.New(rand.NewPCG(1, uint64(i))),
		cfg:    cfg,
		shared: shared,
		buf:    make([]byte, cfg.Size),
		took:   map[string][]time.Duration{},
		errors: map[string]int{},
	}
	for j := range w.buf {
		w.buf[j] = byte(i + j)
	}
	return w
}

// Fill allocates count blocks, clients at a time. On error it still returns the blocks that it allocated.
func Fill(ctx context.Context, heaps []Heap, clients, count int, size uint64) ([]message.Addr, error) {
	return Collect(clients, count, func(i int) (message.Addr, error) {
		a, err := heaps[i%len(heaps)].Malloc(ctx, size)
		return a.Address, err
	})
}

// freeAll frees the blocks even if ctx has ended, and ignores failures.
func freeAll(ctx context.Context, cfg Config, all []message.Addr) {
	ctx = context.WithoutCancel(ctx)
	_ = ForEach(cfg.Clients, len(all), func(i int) error {
		_ = cfg.Heaps[i%len(cfg.Heaps)].Free(ctx, all[i])
		return nil
	})
}

// ForEach calls f for each index below n, from several goroutines. It starts no call after the first error, which it returns.
func ForEach(goroutines, n int, f func(i int) error) (first error) {
	var wg sync.WaitGroup
	var next atomic.Int64
	var failed atomic.Bool
	for range min(goroutines, n) {
		wg.Go(func() {
			for {
				i := int(next.Add(1)) - 1
				if i >= n || failed.Load() {
					return
				}
				if err := f(i); err != nil {
					alreadyFailed := failed.Swap(true)
					if !alreadyFailed {
						first = err
					}
				}
			}
		})
	}
	wg.Wait()
	return first
}

// Collect is like ForEach, but also returns the results of the calls that succeeded. They are in the order in which the calls
// finished, which is the order of the indexes only if goroutines is 1.
func Collect[T any](goroutines, n int, f func(i int) (T, error)) (all []T, err error) {
	var mu sync.Mutex // guards all
	err = ForEach(goroutines, n, func(i int) error {
		x, err := f(i)
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			all = append(all, x)
		}
		return err
	})
	return all, err
}

// run runs all workers for a period. They record results only if record is set.
func run(ctx context.Context, workers []*worker, length time.Duration, record bool) {
	end := time.Now().Add(length)
	var wg sync.WaitGroup
	for _, w := range workers {
		wg.Go(func() {
			for ctx.Err() == nil && w.awaitTurn(ctx, end) {
				w.step(ctx, record)
			}
		})
	}
	wg.Wait()
}

// awaitTurn waits until the next operation is due. It returns false if that is after end.
func (w *worker) awaitTurn(ctx context.Context, end time.Time) bool {
	if w.cfg.Pause > 0 {
		// Exponential pauses make the operations arrive at random times.
		pause := time.Duration(w.rng.ExpFloat64() * float64(w.cfg.Pause))
		wait.Sleep(ctx, min(pause, time.Until(end)))
	}
	return time.Now().Before(end)
}

// step does one operation drawn from the mix.
func (w *worker) step(ctx context.Context, record bool) {
	kind := w.draw()
	if kind == "free" && len(w.own) == 0 { // there is nothing to free yet
		kind = "malloc"
	}

	begin := time.Now()
	err := w.do(ctx, kind)
	took := time.Since(begin)

	if !record || ctx.Err() != nil {
		return
	}
	if err != nil {
		w.errors[kind]++
		w.firstErr = cmp.Or(w.firstErr, err)
		return
	}
	w.took[kind] = append(w.took[kind], took)
}

// draw picks a kind of operation at random, according to the weights of the mix.
func (w *worker) draw() string {
	total := 0
	for _, k := range Kinds {
		total += w.cfg.Mix[k]
	}

	at := w.rng.IntN(max(total, 1))
	for _, k := range Kinds {
		at -= w.cfg.Mix[k]
		if at < 0 {
			return k
		}
	}
	return Kinds[0]
}

// do performs one operation of the given kind.
func (w *worker) do(ctx context.Context, kind string) error {
	switch kind {
	case "write":
		_, err := w.heap.WriteAt(ctx, w.buf, w.shared[w.rng.IntN(len(w.shared))])
		return err
	case "read":
		return w.heap.ReadAt(ctx, w.buf, w.shared[w.rng.IntN(len(w.shared))])
	case "regwrite":
		_, err := w.heap.WriteRegister(ctx, w.register(), w.buf)
		return err
	case "regread":
		_, err := w.heap.ReadRegister(ctx, w.register())
		return err
	case "free":
		last := len(w.own) - 1
		a := w.own[last]
		w.own = w.own[:last]
		return w.heap.Free(ctx, a)
	}

	// The kind is "malloc" or "pair".
	a, err := w.heap.Malloc(ctx, w.cfg.Size)
	if err != nil {
		return err
	}
	if kind == "pair" {
		return w.heap.Free(ctx, a.Address)
	}
	w.own = append(w.own, a.Address)
	return nil
}

// report merges the workers' results into one row per kind of operation. If there are several kinds, it adds their total.
func report(cfg Config, workers []*worker, length time.Duration) Report {
	var r Report
	var all []time.Duration
	errors := 0
	bytes := 0
	for _, kind := range Kinds {
		var took []time.Duration
		failed := 0
		for _, w := range workers {
			took = append(took, w.took[kind]...)
			failed += w.errors[kind]
			if w.firstErr != nil && r.Error == "" {
				r.Error = w.firstErr.Error()
			}
		}
		if len(took)+failed == 0 {
			continue
		}

		moved := 0
		transfersData := kind != "malloc" && kind != "free" && kind != "pair"
		if transfersData {
			moved = len(took) * int(cfg.Size)
		}
		r.Rows = append(r.Rows, Sum(kind, took, failed, moved, length))
		all = append(all, took...)
		errors += failed
		bytes += moved
	}

	if len(r.Rows) > 1 {
		r.Rows = append(r.Rows, Sum("total", all, errors, bytes, length))
	}
	return r
}

// Sum summarizes a measurement as a Row. took has the latencies of the successful operations, which Sum sorts in place. errors
// counts the failed ones, bytes is the amount of data moved, and length is the duration of the measurement.
func Sum(name string, took []time.Duration, errors, bytes int, length time.Duration) Row {
	slices.Sort(took)
	quantile := func(q float64) (microseconds float64) {
		if len(took) == 0 {
			return 0
		}
		i := min(len(took)-1, int(q*float64(len(took))))
		return float64(took[i].Nanoseconds()) / 1e3
	}
	return Row{
		Operation: name,
		Count:     len(took),
		Errors:    errors,
		PerSecond: float64(len(took)) / length.Seconds(),
		MBs:       float64(bytes) / 1e6 / length.Seconds(),
		P50:       quantile(0.5),
		P90:       quantile(0.9),
		P99:       quantile(0.99),
		Max:       quantile(1),
	}
}

// InBackground runs f in a goroutine. stop cancels its context and waits for it.
func InBackground(ctx context.Context, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var done sync.WaitGroup
	done.Go(func() { f(ctx) })
	return func() {
		cancel()
		done.Wait()
	}
}
