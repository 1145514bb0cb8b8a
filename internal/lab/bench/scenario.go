package bench

import (
	"bytes"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// Killer kills, revives, pauses and resumes nodes. A launcher implements it.
type Killer interface {
	Kill(ctx context.Context, id message.NodeID) error
	Revive(ctx context.Context, id message.NodeID, wipe bool, progress func(string)) error
	Pause(ctx context.Context, id message.NodeID) error
	Resume(ctx context.Context, id message.NodeID) error
}

// Leader finds the leader of an address's company, waiting until there is one.
func Leader(ctx context.Context, h *client.Heap, a message.Addr) (message.NodeID, error) {
	company, _ := a.Company()
	for ctx.Err() == nil {
		all, err := h.Companies(ctx)
		if err != nil {
			return 0, err
		}
		if l := all[company].Leader; l != nil {
			return *l, nil
		}
		time.Sleep(20 * time.Millisecond)
	}
	return 0, ctx.Err()
}

// Failover repeatedly kills the leader of an allocation's company, and measures the time from each kill to the next acknowledged write.
func Failover(ctx context.Context, h *client.Heap, k Killer, rounds int) (Row, error) {
	a, err := h.Malloc(ctx, 16)
	if err != nil {
		return Row{}, err
	}
	defer func() { _ = h.Free(context.WithoutCancel(ctx), a.Address) }()

	var took []time.Duration
	begin := time.Now()
	for i := range rounds {
		if _, err := h.WriteAt(ctx, []byte("before the kill!"), a.Address); err != nil {
			return Row{}, err
		}
		node, err := Leader(ctx, h, a.Address)
		if err != nil {
			return Row{}, err
		}

		start := time.Now()
		if err := k.Kill(ctx, node); err != nil {
			return Row{}, fmt.Errorf("kill node %s: %w", node, err)
		}
		want := fmt.Appendf(nil, "after kill %05d", i)
		if _, err := h.WriteAt(ctx, want, a.Address); err != nil {
			return Row{}, err
		}
		took = append(took, time.Since(start))

		got := make([]byte, len(want))
		err = h.ReadAt(ctx, got, a.Address)
		if err != nil || !bytes.Equal(got, want) {
			return Row{}, fmt.Errorf("read %q (%v) after %q was written", got, err, want)
		}

		if err := k.Revive(ctx, node, false, func(string) {}); err != nil { // false: keep its files
			return Row{}, fmt.Errorf("revive node %s: %w", node, err)
		}
	}
	// Sum turns the latencies into a Row. Its zeros, here and below, are the failed operations and the bytes moved.
	return Sum("kill of the leader to the next write", took, 0, 0, time.Since(begin)), nil
}

// Allocations measures how the latency of malloc depends on the number of live allocations. It makes allocations of size bytes,
// clients at a time. It measures early when few of them exist, and late when total exist. It leaves them allocated, so that the
// caller can measure memory use.
func Allocations(
	ctx context.Context,
	h Heap,
	total, few, clients int,
	size uint64,
	progress func(done int),
) (early, late Row, err error) {
	if total < few {
		return early, late, message.Errorf(message.InvalidArgument, "invalid --total %d: expected at least %d", total, few)
	}

	var done atomic.Int64
	allocate := func(int) error {
		_, err := h.Malloc(ctx, size)
		if err == nil {
			progress(int(done.Add(1)))
		}
		return err
	}
	// sampleWith allocates until live allocations exist, and then measures.
	sampleWith := func(live int) (Row, error) {
		missing := live - int(done.Load())
		if err := ForEach(clients, missing, allocate); err != nil {
			return Row{}, err
		}
		return sample(ctx, h, fmt.Sprintf("malloc with %d live", live), size)
	}

	early, err = sampleWith(few)
	if err == nil {
		late, err = sampleWith(total)
	}
	return early, late, err
}

// sample measures the malloc latency of a single client. It frees each allocation.
func sample(ctx context.Context, h Heap, name string, size uint64) (Row, error) {
	const rounds = 1000
	var took []time.Duration
	begin := time.Now()
	for range rounds {
		start := time.Now()
		a, err := h.Malloc(ctx, size)
		if err != nil {
			return Row{}, err
		}
		took = append(took, time.Since(start))
		if err := h.Free(ctx, a.Address); err != nil {
			return Row{}, err
		}
	}
	return Sum(name, took, 0, 0, time.Since(begin)), nil
}

// Stream writes and reads back total bytes in steps of 16 MiB and reports MB/s of both.
func Stream(ctx context.Context, h Heap, total uint64) (write, read Row, err error) {
	a, err := h.Malloc(ctx, total)
	if err != nil {
		return write, read, err
	}
	defer func() { _ = h.Free(context.WithoutCancel(ctx), a.Address) }()

	const step = 16 << 20
	buf := make([]byte, step)
	got := make([]byte, step)
	for i := range buf {
		buf[i] = byte(i * 7)
	}

	// pass calls f for each step of the allocation, and times the calls.
	pass := func(name string, f func(p []byte, a message.Addr) error) (Row, error) {
		var took []time.Duration
		begin := time.Now()
		for off := uint64(0); off < total; off += step {
			n := min(step, total-off)
			start := time.Now()
			if err := f(buf[:n], a.Address+message.Addr(off)); err != nil {
				return Row{}, fmt.Errorf("at offset %d: %w", off, err)
			}
			took = append(took, time.Since(start))
		}
		return Sum(name, took, 0, int(total), time.Since(begin)), nil
	}

	write, err = pass("file write", func(p []byte, a message.Addr) error {
		_, err := h.WriteAt(ctx, p, a)
		return err
	})
	if err != nil {
		return write, read, err
	}
	read, err = pass("file read", func(p []byte, a message.Addr) error {
		if err := h.ReadAt(ctx, got[:len(p)], a); err != nil {
			return err
		}
		if !bytes.Equal(got[:len(p)], p) {
			return fmt.Errorf("the data read at %s differs from the data written", a)
		}
		return nil
	})
	return write, read, err
}
