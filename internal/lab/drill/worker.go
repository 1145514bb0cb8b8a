package drill

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// A worker operates on two sets of targets:
//
//   - Hot targets are shared by all workers, so that their calls conflict. A keyPool has a fixed number of slots, each for one
//     target of a certain shape: a word, a counter, a span of bytes or a register. The pool retires a target after some use. A
//     worker then creates a new one for the slot, and the retired one is later read and freed.
//   - Private targets are allocations that one worker creates, writes and frees. They test mallocs and frees, and cached writes.

// worker is one of the run's main clients. It makes one call at a time until it is stopped.
type worker struct {
	caller  // makes and records the calls
	work    *sharedWork
	rng     *rand.Rand
	private []*target // allocations that only this client writes, and has not freed yet
	held    heldLease // the lease that it took last on a hot cell

	// The client's connection; see followMembership.
	dial  Dial
	close func()
	index int       // the client's number, which selects its node
	retry time.Time // the earliest time for the next attempt to reconnect

	// leases selects which leases it takes.
	leases Leasing
	// maybeFreed holds allocations whose free was not answered. They must not be freed again while other clients run, because the
	// address may have been reallocated.
	maybeFreed []message.Allocation
}

// sharedWork is what the clients of a run share.
type sharedWork struct {
	keys    *keyPool                         // the hot targets, each in a slot
	numbers atomic.Uint64                    // numbers the cells, and varies their allocation sizes
	next    atomic.Uint64                    // the next unused register
	nodes   atomic.Pointer[[]message.NodeID] // the current members
	private privateTargets                   // the private allocations of all clients, so that others can read them
}

const (
	maxPrivate = 4       // private allocations per client
	sizePeriod = 60_000  // sizes repeat after this many allocations
	bigBlock   = 1 << 16 // added to the size of every fourth allocation
)

// size returns the next cell number and a nearly unique allocation size. The size must be recognizable: if the reply to a
// malloc is lost, its address is unknown, and only the size identifies the allocation in the allocation table.
func (w *sharedWork) size(minSize uint64) (number, size uint64) {
	number = w.numbers.Add(1)
	size = minSize + number%sizePeriod
	if number%4 == 0 {
		size += bigBlock
	}
	return number, size
}

// run takes at most one step per interval, until stop is closed or the recorder is full.
func (w *worker) run(ctx context.Context, stop <-chan struct{}, interval time.Duration) {
	next := time.Now()
	for !w.full && sleepUnlessStopped(ctx, stop, time.Until(next)) {
		w.followMembership(ctx)
		next = time.Now().Add(interval)
		w.step(ctx)
	}
}

// step performs one random action of a few calls.
func (w *worker) step(ctx context.Context) {
	caches := w.cachesWrites && w.leases == AnyLease // its writes can be cached, which needs write-back and an exclusive lease
	retired := w.work.keys.oldest()                  // nil unless there are too many retired targets
	// The first case that matches wins. A constant such as leaseOneIn gives a case the chance of one in that many.
	switch {
	case retired != nil:
		w.readAndFree(ctx, retired)
	case w.leases != NoLeases && w.rng.IntN(leaseOneIn) == 0:
		w.toggleLease(ctx) // takes a lease on a hot cell, or releases it
	case caches && len(w.private) > 0 && w.rng.IntN(privateOneIn) == 0:
		w.usePrivate(ctx) // leases, writes, syncs or reads one of its private allocations
	case caches && w.rng.IntN(visitOneIn) == 0:
		w.visit(ctx) // reads a private allocation of any client
	case w.rng.IntN(8) == 0:
		w.churn(ctx) // creates or frees a private allocation
	default:
		used := w.useSlot(ctx, w.work.keys, w.pickSlot(), w.newTarget)
		if !used {
			w.churn(ctx)
		}
	}
}

// targetMaker creates an unused target of a shape, or returns nil if it cannot.
type targetMaker func(context.Context, shape) *target

// useSlot makes one random call to the hot key in a slot, or creates that key. It returns false if another client is creating it.
func (w *worker) useSlot(ctx context.Context, keys *keyPool, i int, newTarget targetMaker) bool {
	// pick begins a use of the target, which done ends. readOnly means that too many of its writes are unfinished. If the slot
	// is empty, t is nil, and create says whether this client must fill it.
	t, readOnly, create := keys.pick(i)
	if t == nil {
		if create {
			keys.put(i, newTarget(ctx, keys.slots[i].shape))
		}
		return create
	}

	// Errors need no handling, because every call is recorded and checked later.
	// Half of the calls are reads. The others are the changes that the target's shape allows.
	var err error // stays nil after a read
	roll := w.rng.IntN(100)
	switch {
	case readOnly || roll < 50:
		_ = w.read(ctx, t)
	case t.shape == word && roll < 65:
		err = w.swap(ctx, t)
	case t.shape == word && roll < 80, t.shape == counter:
		err = w.add(ctx, t)
	default:
		large := roll == 99
		err = w.write(ctx, t, large)
	}
	outcomeUnknown := history.Classify(err) == history.Unknown
	keys.done(i, t, readOnly, outcomeUnknown)
	return true
}

// newTarget creates an unused target. It returns nil if the attempt failed.
func (w *worker) newTarget(ctx context.Context, s shape) *target {
	if s != register {
		number, size := w.work.size(minCellBlock)
		t, _ := w.malloc(ctx, s, number, size)
		return t
	}

	id := w.work.next.Add(1) - 1
	if w.unwritten(ctx, id) {
		return &target{shape: s, key: history.Key{Space: history.Registers, ID: id}}
	}
	return nil
}

// unwritten reports whether a register was certainly never written. It is not a key of the run yet, so the read is not recorded.
func (w *worker) unwritten(ctx context.Context, address uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	_, err := w.heap.ReadRegister(ctx, address)
	return message.CodeOf(err) == message.NotWritten
}

// churn creates or frees a private allocation. New bytes must read as zero, and freed bytes must not be readable.
func (w *worker) churn(ctx context.Context) {
	if len(w.private) > 0 && (len(w.private) >= maxPrivate || w.rng.IntN(2) == 0) {
		i := w.rng.IntN(len(w.private))
		t := w.private[i]
		w.private = slices.Delete(w.private, i, i+1)
		w.readAndFree(ctx, t)
		return
	}

	t := w.newTarget(ctx, span)
	if t == nil {
		return
	}
	w.private = append(w.private, t)
	_ = w.read(ctx, t)    // the checker expects zeros
	w.work.private.add(t) // other clients may now read it

	// Sometimes take a lease. The free must end it, so that no cached copy serves the freed bytes.
	if w.leases != NoLeases && w.rng.IntN(4) == 0 {
		mode, length := w.randomLease()
		w.lease(ctx, t, mode, length)
	}
	_ = w.write(ctx, t, false) // false: not a large value
}

// readAndFree reads a target for the last time. Unless it is a register, it then frees it and checks that it is gone.
func (w *worker) readAndFree(ctx context.Context, t *target) {
	w.work.private.remove(t) // waits for other clients that are reading it; does nothing for a retired hot target
	_ = w.read(ctx, t)
	if t.shape == register {
		return
	}

	err := w.free(ctx, t.block)
	switch {
	case w.full: // the free was not sent, so leave the block to the final check
		w.private = append(w.private, t)
	case err == nil:
		_ = w.peek(ctx, t) // reads the freed address
	case unanswered(err) != nil:
		w.maybeFreed = append(w.maybeFreed, t.block)
	}
}
