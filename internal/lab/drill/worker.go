package drill

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// worker is one of the run's main clients. It makes one call at a time until it is stopped.
type worker struct {
	caller
	work    *sharedWork
	rng     *rand.Rand
	private []*target // allocations that only this client writes, and has not freed yet
	held    heldLease

	// The client's connection, and the membership that it last saw; see followMembership.
	dial       Dial
	close      func()
	index      int
	knownNodes *[]message.NodeID
	retry      time.Time

	// leases selects which leases it takes.
	leases Leasing
	// maybeFreed holds allocations whose free was not answered. They must not be freed again while other clients run, because the
	// address may have been reallocated.
	maybeFreed []message.Allocation
}

// sharedWork is what the clients of a run share.
type sharedWork struct {
	keys    *keyPool
	numbers atomic.Uint64                    // numbers the cells, and varies their allocation sizes
	next    atomic.Uint64                    // the next unused register
	nodes   atomic.Pointer[[]message.NodeID] // the current members; nil until the first membership change
	private privateTargets
}

const (
	maxPrivate = 4       // private allocations per client
	sizePeriod = 60_000  // sizes repeat after this many allocations
	bigBlock   = 1 << 16 // added to the size of every fourth allocation
)

// size returns the next cell number and a nearly unique allocation size, by which the allocation can be recognized in the table.
func (w *sharedWork) size(minSize uint64) (number, size uint64) {
	number = w.numbers.Add(1)
	size = minSize + number%sizePeriod
	if number%4 == 0 {
		size += bigBlock
	}
	return number, size
}

// run takes at most one step per interval, until stop is closed or the recorder is full. It reports whether the recorder is full.
func (w *worker) run(ctx context.Context, stop <-chan struct{}, interval time.Duration) (full bool) {
	for wait := time.Duration(0); ; {
		if !sleepUnlessStopped(ctx, stop, wait) {
			return false
		}
		w.followMembership(ctx)
		began := time.Now()
		if errors.Is(w.step(ctx), errRecorderFull) {
			return true
		}
		wait = interval - time.Since(began)
	}
}

// sleepUnlessStopped sleeps for wait, and reports whether to continue: false if stop is closed or ctx has ended.
func sleepUnlessStopped(ctx context.Context, stop <-chan struct{}, wait time.Duration) bool {
	if wait <= 0 {
		select {
		case <-stop:
			return false
		default:
			return ctx.Err() == nil
		}
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-stop:
		return false
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}

// step performs one random action of a few calls.
func (w *worker) step(ctx context.Context) error {
	if t := w.work.keys.oldest(); t != nil {
		return w.dropRetired(ctx, t)
	}
	if w.leases != NoLeases && w.rng.IntN(leaseOneIn) == 0 {
		return w.toggleLease(ctx)
	}
	if w.cachesWrites && w.leases == AnyLease {
		switch {
		case len(w.private) > 0 && w.rng.IntN(privateOneIn) == 0:
			return w.usePrivate(ctx)
		case w.rng.IntN(visitOneIn) == 0:
			return w.visit(ctx)
		}
	}
	if w.rng.IntN(8) == 0 {
		return w.churn(ctx)
	}
	i := w.pickSlot()
	t, readOnly, create := w.work.keys.pick(i)
	if t == nil {
		if create {
			t, err := w.newTarget(ctx, w.work.keys.slots[i].shape)
			w.work.keys.put(i, t)
			return err
		}
		return w.churn(ctx)
	}
	o, out, err := w.callHotKey(ctx, t, readOnly)
	w.work.keys.done(i, t, readOnly, out == history.Unknown && o.Changes())
	return err
}

// callHotKey makes one random call to a hot key.
func (w *worker) callHotKey(ctx context.Context, t *target, readOnly bool) (history.Op, history.Outcome, error) {
	d := w.rng.IntN(100)
	if readOnly || d < 50 {
		return w.read(ctx, t)
	}
	switch t.shape {
	case counter:
		return w.add(ctx, t)
	case word:
		switch {
		case d < 65:
			return w.swap(ctx, t)
		case d < 80:
			return w.add(ctx, t)
		}
	}
	return w.write(ctx, t, d == 99)
}

// newTarget creates an unused target. It returns nil if the attempt failed.
func (w *worker) newTarget(ctx context.Context, s shape) (*target, error) {
	if s == register {
		k := history.Key{Space: history.Registers, ID: w.work.next.Add(1) - 1}
		r, err := w.registerWritten(ctx, k.ID)
		if r || err != nil {
			return nil, nil // already written, or no reply; the caller tries the next one
		}
		return &target{shape: s, key: k}, nil
	}
	number, size := w.work.size(minCellBlock)
	a, out, err := w.malloc(ctx, size)
	if out != history.Answered {
		return nil, onlyErrFull(err)
	}
	return newCell(s, number, a), nil
}

// registerWritten reports whether a register was ever written. The register is not a key of the run yet, so the read is not
// recorded.
func (w *worker) registerWritten(ctx context.Context, address uint64) (written bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	_, err = w.heap.ReadRegister(ctx, address)
	if message.CodeOf(err) == message.NotWritten {
		return false, nil
	}
	return err == nil, err
}

// onlyErrFull returns err if the recorder is full, and otherwise nil. Other errors are outcomes, which the history records.
func onlyErrFull(err error) error {
	if errors.Is(err, errRecorderFull) {
		return err
	}
	return nil
}

// churn creates or frees a private allocation. New bytes must read as zero, and freed bytes must not be readable.
func (w *worker) churn(ctx context.Context) error {
	if len(w.private) > 0 && (len(w.private) >= maxPrivate || w.rng.IntN(2) == 0) {
		i := w.rng.IntN(len(w.private))
		t := w.private[i]
		w.private[i] = w.private[len(w.private)-1]
		w.private = w.private[:len(w.private)-1]
		return w.readAndFree(ctx, t)
	}
	number, size := w.work.size(minCellBlock)
	a, out, err := w.malloc(ctx, size)
	if out != history.Answered {
		return onlyErrFull(err)
	}
	t := newCell(span, number, a)
	w.private = append(w.private, t)
	if _, _, err := w.read(ctx, t); onlyErrFull(err) != nil {
		return err
	}
	w.work.private.add(t)
	if w.leases != NoLeases && w.rng.IntN(4) == 0 { // a free must end the lease, so that no cached copy serves the freed bytes
		mode, length := w.randomLease()
		if _, err := w.lease(ctx, t, mode, length); err != nil {
			return err
		}
	}
	_, _, err = w.write(ctx, t, false)
	return onlyErrFull(err)
}

// readAndFree reads an allocation for the last time, frees it, and checks that it is gone.
func (w *worker) readAndFree(ctx context.Context, t *target) error {
	w.work.private.remove(t)
	if _, _, err := w.read(ctx, t); onlyErrFull(err) != nil {
		w.private = append(w.private, t)
		return err
	}
	o, out, err := w.free(ctx, t.block)
	switch {
	case onlyErrFull(err) != nil:
		w.private = append(w.private, t)
		return err
	case out != history.Answered:
		w.maybeFreed = append(w.maybeFreed, t.block)
	case o.Code == message.Done:
		_, _, err = w.peek(ctx, t)
		return onlyErrFull(err)
	}
	return nil
}

// dropRetired reads a retired target for the last time, and frees it unless it is a register.
func (w *worker) dropRetired(ctx context.Context, t *target) error {
	if t.shape == register {
		_, _, err := w.read(ctx, t)
		return onlyErrFull(err)
	}
	return w.readAndFree(ctx, t)
}
