package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"

	"dmalloc/message"
)

// Probe sends each kind of request of each workload once. For each workload, it returns the error of the first request that was
// refused, or not answered before ctx ended. It ignores out_of_memory while MayFill allows it, and too_old, which becomes a
// finding of the Report if no fault explains it.
func (s *Set) Probe(ctx context.Context) error {
	notScript := func(q *request) bool { return q.script == nil }
	errs := make([]error, len(s.runs))
	var all sync.WaitGroup
	for i, r := range s.runs {
		rng := s.newRNG()
		all.Go(func() {
			for _, build := range r.feature.requests {
				q := r.drawAnywhere(build, rng, notScript)
				if q == nil {
					continue
				}
				errs[i] = r.probe(ctx, q, rng)
				if errs[i] != nil {
					return
				}
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// variant is a kind of request through a kind of client.
type variant struct {
	name     string
	overHTTP bool
}

// sendUntried sends the variants that have never been answered, and runs the scripts that have never run.
func (r *run) sendUntried() {
	rng := r.newRNG()
	for _, build := range r.feature.requests {
		// r.tried has the variants that were answered, and the scripts that have run.
		for _, overHTTP := range []bool{false, true} {
			untried := func(q *request) bool { // a script chooses its own clients, so it has only one variant
				return !r.tried[variant{name: q.name, overHTTP: overHTTP && q.script == nil}]
			}
			q := r.drawAnywhere(build, rng, untried)
			switch {
			case q == nil: // already tried, or applicable to no cell
			case q.script != nil:
				r.perform(q, rng)
			default:
				_, _ = r.send(q, r.newCaller(q, overHTTP, rng), rng) // send itself reports an unexplained error as a finding
				r.release(q)                                         // ends drawAnywhere's reservation, as perform does
			}
		}
	}
}

// probe sends a request, and waits for its answer until ctx ends. The request itself continues after that.
func (r *run) probe(ctx context.Context, q *request, rng *rand.Rand) (err error) {
	by := r.newCaller(q, rng.IntN(2) == 0, rng)
	began := r.clock.Stamp()
	done := make(chan error, 1)
	r.Set.requests.Go(func() {
		defer r.release(q)
		_, err := r.send(q, by, r.newRNG())
		done <- err
	})

	select {
	case <-ctx.Done():
		err = errors.New("no answer")
	case err = <-done:
		if err == nil || q.noCell { // a request that neither reads nor changes its cell, such as a lease, may fail
			return nil
		}
		// An HTTP request without a key may fail on an idle connection to a process that has ended.
		staleConnection := by.heap == nil && by.key == "" && transient(err)
		code := message.CodeOf(err)
		if staleConnection || code == message.TooOld || (code == message.OutOfMemory && r.mayBeFull(began)) {
			return nil
		}
	}
	return fmt.Errorf("%s: %s of %s (%s): %w", r.name, q.name, q.cells[0].name, by, err)
}

// drawAnywhere builds a wanted request for any cell that it applies to, and reserves its cells even if that exceeds maxOpen.
func (r *run) drawAnywhere(build builder, rng *rand.Rand, wanted func(*request) bool) *request {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, i := range rng.Perm(len(r.cells)) {
		q := build(r, r.cells[i], rng)
		// While a leader may be lost, admit normally refuses changes of some cells. The argument true overrides that.
		if q != nil && wanted(q) && r.admit(q, true) {
			q.reserve(1)
			return q
		}
	}
	return nil
}
