package owner

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// checksums lets the owners of a company compare their states at the same log index, without pausing the company. Each owner
// captures its state after the first entry at or above a given index. All owners that had not applied that entry yet capture the
// same state.
//
// A snapshot costs memory for whatever is written while it exists. To bound that, only one request runs at a time, and only one
// checksum tree is retained.
type checksums struct {
	mu     sync.Mutex                   // held for the whole of a Checksums call
	want   atomic.Pointer[stateRequest] // nil if no request is waiting
	hashed atomic.Uint64                // bytes that the running or the last request has hashed
	last   *company.SumTree             // the tree of checksums that was computed last; guarded by mu
}

// stateRequest asks for the state after the first entry whose index is at least from.
type stateRequest struct {
	from   uint64
	result chan stateAt // capacity 1
}

// stateAt is a snapshot of the state, and the index of its last entry.
type stateAt struct {
	index uint64
	state io.WriterTo
}

// applied is called after each entry, and passes a snapshot to the request that waits for it. The machine's lock is held.
func (s *checksums) applied(index uint64, state Machine) {
	w := s.want.Load()
	if w == nil || index < w.from {
		return
	}
	snapshot := state.Snapshot()        // first, because it may meet damage, and a request that is taken must get a result
	if !s.want.CompareAndSwap(w, nil) { // the request has just timed out
		releaseSnapshot(snapshot)
		return
	}
	w.result <- stateAt{index, snapshot}
}

// Checksums returns checksums of the state. They form a tree, which the caller reads in several calls.
//
// With the level message.VerifyRoot, Checksums computes a new tree and returns its root. It uses the state after the first entry
// whose index is at least from, or the current state if no such entry is applied within timeout. It stores the index of that
// state in captured before it starts hashing.
//
// With a higher level, it returns details of the tree that was computed last. from must then be the index of that tree.
func (r *Replica) Checksums(
	ctx context.Context,
	from, level uint64,
	timeout time.Duration,
	captured *atomic.Uint64,
) (message.Sums, error) {
	k := &r.machine.checksums
	for !k.mu.TryLock() { // poll, because Lock could not be interrupted by ctx
		select {
		case <-time.After(5 * time.Millisecond):
		case <-ctx.Done():
			return message.Sums{}, message.Errorf(message.Busy, "company %s is computing checksums for other requests; try again", r.ID)
		}
	}
	defer k.mu.Unlock()

	if level != message.VerifyRoot {
		if k.last == nil || k.last.Index() != from {
			return message.Sums{}, message.Errorf(message.Stale,
				"the checksums of company %s at index %d are no longer available; request the root again", r.ID, from)
		}
		return k.last.Sums(r.ID, level), nil
	}

	at, err := r.machine.stateAfter(ctx, from, timeout)
	if err != nil {
		return message.Sums{}, err
	}
	defer releaseSnapshot(at.state)
	k.hashed.Store(0)
	captured.Store(at.index)

	var root message.Sums
	if withdrawn := r.machine.guard(message.FoundByRead, func() { root, err = k.compute(ctx, r.ID, at) }); withdrawn != nil {
		return message.Sums{}, withdrawn
	}
	return root, err
}

// compute hashes a state, retains its tree, and returns the root. k.mu is held.
func (k *checksums) compute(ctx context.Context, id message.CompanyID, at stateAt) (message.Sums, error) {
	switch s := at.state.(type) {
	case *company.Snapshot:
		countHashed := func(n int) error {
			k.hashed.Add(uint64(n))
			return ctx.Err()
		}
		var err error
		k.last, err = s.Tree(countHashed)
		if err != nil {
			return message.Sums{}, err
		}
		return k.last.Sums(id, message.VerifyRoot), nil
	case interface{ Checksum() [sha256.Size]byte }: // the directory: small, and without pages
		sum := s.Checksum()
		text := hex.EncodeToString(sum[:])
		return message.Sums{Company: id, Index: at.index, Root: text, State: text}, nil
	}
	return message.Sums{}, message.Errorf(message.Internal, "the state of company %s has no checksums", id)
}

// Hashed returns how many bytes the running call of Checksums has read.
func (r *Replica) Hashed() uint64 { return r.machine.checksums.hashed.Load() }

// stateAfter returns a snapshot once the applied index is at least from. After timeout, or when ctx ends, it returns the current
// state. It fails if the replica is being repaired.
func (c *machine) stateAfter(ctx context.Context, from uint64, timeout time.Duration) (at stateAt, err error) {
	w := &stateRequest{from, make(chan stateAt, 1)}
	capture := func(state Machine) { at = stateAt{state.Index(), state.Snapshot()} }
	err = c.alter(message.FoundByRead, func(state Machine) {
		if state.Index() >= from {
			capture(state)
			return
		}
		// From now on, checksums.applied looks at each entry, and sends the state to w.result when the index is reached.
		c.checksums.want.Store(w)
	})
	if err != nil || at.state != nil {
		return at, err
	}

	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case s := <-w.result:
		return s, nil
	case <-timer.C:
	case <-ctx.Done():
	}

	// Cancel the request, and use the current state instead.
	if !c.checksums.want.CompareAndSwap(w, nil) {
		return <-w.result, nil // the entry has just been applied
	}
	err = c.alter(message.FoundByRead, capture)
	return at, err
}
