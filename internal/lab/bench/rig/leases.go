package rig

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"runtime"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/bench"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	leasedBytes = 1 << 20 // size of the allocation that is read
	renewEvery  = message.MaxLease * time.Millisecond / 3
	Readers     = 4 // the most nodes whose read leases a write has to revoke in the benchmark
)

// leases measures reads of leased pages from an embedded node, over a connection and over HTTP. The baselines are memory copies and
// quorum-confirmed reads. It also measures writes that must revoke read leases.
func (s *Session) leases(ctx context.Context) error {
	if s.Size == 0 || s.Size > leasedBytes {
		return message.Errorf(message.InvalidArgument, "invalid --size %d: leased reads must be 1 to %d bytes", s.Size, leasedBytes)
	}
	s.head()

	from := make([]byte, leasedBytes)
	copyMemory := func(p []byte, at int) error {
		copy(p, from[at:])
		return nil
	}
	if err := s.spin(ctx, "memory", "copy", copyMemory); err != nil {
		return err
	}
	if err := s.inProcess(ctx); err != nil {
		return err
	}
	if err := s.overConnections(ctx); err != nil {
		return err
	}
	return s.revoking(ctx)
}

// spinReads measures reads of size bytes at random offsets below leasedBytes. Each of n goroutines calls read in a tight loop.
func spinReads(
	ctx context.Context,
	name string,
	n int,
	size uint64,
	warmup, length time.Duration,
	read func(p []byte, at int) error,
) (bench.Row, error) {
	type state struct {
		rng *rand.Rand
		p   []byte
		_   [128]byte // prevents false sharing
	}
	all := make([]state, n)
	for i := range all {
		all[i].rng = rand.New(rand.NewPCG(1, uint64(i)))
		all[i].p = make([]byte, size)
	}

	return bench.Spin(ctx, name, n, int(size), warmup, length, func(worker, _ int) error {
		s := &all[worker]
		return read(s.p, s.rng.IntN(leasedBytes-len(s.p)+1))
	})
}

// spin prints the results of spinReads for one goroutine, and for one per core.
func (s *Session) spin(ctx context.Context, system, name string, read func(p []byte, at int) error) error {
	for _, n := range []int{1, runtime.NumCPU()} {
		row, err := spinReads(ctx, name, n, s.Size, s.Warmup, s.Length, read)
		s.row(system, n, row)
		if err != nil {
			return err
		}
	}
	return nil
}

// inProcess measures leased reads from a node embedded in this process.
func (s *Session) inProcess(ctx context.Context) error {
	heap, end, err := s.Inside(ctx, "") // starts a cluster of one node in this process
	if err != nil {
		return err
	}
	defer end()
	a, err := heap.Malloc(ctx, leasedBytes)
	if err != nil {
		return err
	}
	stopRenewing := s.renew(ctx, heap, a.Address)
	defer stopRenewing()

	return s.spin(ctx, "in the node", "read, leased", func(p []byte, at int) error {
		return heap.ReadAt(ctx, p, a.Address+message.Addr(at))
	})
}

// renew takes a read lease and keeps renewing it until stop is called.
func (s *Session) renew(ctx context.Context, h *client.Heap, a message.Addr) (stop func()) {
	take := func(ctx context.Context) {
		_, err := h.Lease(ctx, a, "r", message.MaxLease*time.Millisecond)
		if err != nil && ctx.Err() == nil {
			fmt.Fprintf(s.Err, "dmalloc: cannot renew the lease: %v\n", err)
		}
	}
	take(ctx)
	return bench.InBackground(ctx, func(ctx context.Context) {
		for wait.Sleep(ctx, renewEvery) {
			take(ctx)
		}
	})
}

// overConnections measures reads by remote clients, with and without a lease on their node.
func (s *Session) overConnections(ctx context.Context) error {
	a, err := s.heap.Malloc(ctx, leasedBytes)
	if err != nil {
		return err
	}
	defer func() { _ = s.heap.Free(context.WithoutCancel(ctx), a.Address) }()

	measure := func(name string) error {
		for _, clients := range s.Clients {
			// bench.Spin calls the function in a loop on each of clients goroutines; turn counts the calls of one.
			row, err := bench.Spin(ctx, name, clients, int(s.Size), s.Warmup, s.Length, func(worker, turn int) error {
				p := make([]byte, s.Size)
				offset := (turn*7919 + worker*104729) % (leasedBytes - len(p) + 1) // two primes scatter the reads
				return s.heaps[worker%len(s.heaps)].ReadAt(ctx, p, a.Address+message.Addr(offset))
			})
			s.row("dmalloc", clients, row)
			if err != nil {
				fmt.Fprintf(s.Err, "dmalloc: first error: %v\n", err)
			}
		}
		return ctx.Err()
	}

	if err := measure("read, linearizable by a quorum"); err != nil {
		return err
	}

	// Give the clients' node a read lease, and measure again.
	for _, c := range s.conns {
		stopRenewing := s.renew(ctx, c.Heap, a.Address)
		defer stopRenewing()
	}
	if err := measure("read, leased, over a connection"); err != nil {
		return err
	}
	if s.Options.Certs != nil { // HTTP would need certificates too
		return nil
	}
	return s.leasedOverHTTP(ctx, a.Address)
}

// leasedOverHTTP measures reads of an allocation through the HTTP server of the clients' node, which must hold a lease on it.
func (s *Session) leasedOverHTTP(ctx context.Context, a message.Addr) error {
	nodes, err := s.heap.Nodes(ctx)
	if err != nil {
		return err
	}
	at := slices.IndexFunc(nodes, func(n client.Node) bool { return n.Address == s.Address })
	if at < 0 { // the clients' node is not listed under that address, so its HTTP port is unknown
		return nil
	}

	url := fmt.Sprintf("http://%s/v1/memory/%s?size=%d", nodes[at].HTTP, a, s.Size)
	web := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 256}}
	defer web.CloseIdleConnections()
	clients := min(64, s.Clients[len(s.Clients)-1])
	row, err := bench.Spin(ctx, "read, leased, over HTTP", clients, int(s.Size), s.Warmup, s.Length, func(int, int) error {
		got, err := web.Get(url)
		if err != nil {
			return err
		}
		defer got.Body.Close()
		n, err := io.Copy(io.Discard, got.Body)
		if err != nil || got.StatusCode != http.StatusOK || n != int64(s.Size) {
			return fmt.Errorf("%s, %d bytes: %w", got.Status, n, err)
		}
		return nil
	})
	s.row("dmalloc", clients, row)
	return err
}

// revoking measures writes to a page without leases, and writes that revoke the leases of readers.
func (s *Session) revoking(ctx context.Context) error {
	nodes, err := s.heap.Nodes(ctx)
	if err != nil {
		return err
	}
	var others []*client.Heap // clients of other nodes, through which those nodes take read leases
	for _, n := range nodes {
		if n.Address == s.Address || n.State != "alive" || len(others) == Readers {
			continue
		}
		c, err := client.DialWith(ctx, n.Address, s.Options)
		if err != nil {
			return err
		}
		defer c.Close()
		others = append(others, c.Heap)
	}

	a, err := s.heap.Malloc(ctx, message.PageSize)
	if err != nil {
		return err
	}
	defer func() { _ = s.heap.Free(context.WithoutCancel(ctx), a.Address) }()

	// Measure with no lease holder, with one, and with all of them.
	p := make([]byte, min(s.Size, message.PageSize))
	justOne := others[:min(1, len(others))]
	for _, holders := range [][]*client.Heap{nil, justOne, others} {
		var took []time.Duration
		var sum time.Duration // of the writes alone
		for range 10 * s.Rounds {
			// Each holder takes a read lease of the default length, and caches the page. The write must then revoke the leases.
			for _, h := range holders {
				if _, err := h.Lease(ctx, a.Address, "r", 0); err != nil {
					return err
				}
				if err := h.ReadAt(ctx, make([]byte, len(p)), a.Address); err != nil {
					return err
				}
			}
			start := time.Now()
			if _, err := s.heap.WriteAt(ctx, p, a.Address); err != nil {
				return err
			}
			took = append(took, time.Since(start))
			sum += took[len(took)-1]
		}
		name := fmt.Sprintf("write that revokes %d readers' leases", len(holders))
		s.row("dmalloc", 1, bench.Sum(name, took, 0, len(took)*len(p), sum))
	}
	return nil
}

// ReadLeased measures reads of size bytes from leased pages, through the client of a node in this process.
func ReadLeased(ctx context.Context, heap *client.Heap, name string, size uint64, warmup, length time.Duration) (bench.Row, error) {
	a, err := heap.Malloc(ctx, leasedBytes)
	if err != nil {
		return bench.Row{}, err
	}
	if _, err := heap.Lease(ctx, a.Address, "r", message.MaxLease*time.Millisecond); err != nil {
		return bench.Row{}, err
	}

	return spinReads(ctx, name, runtime.NumCPU(), size, warmup, length, func(p []byte, at int) error {
		return heap.ReadAt(ctx, p, a.Address+message.Addr(at))
	})
}
