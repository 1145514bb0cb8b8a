package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"

	"dmalloc/message"
)

// Probe sends each kind of request of each workload once. It returns the first one of each workload that was refused, or not
// answered before ctx ended. It ignores out_of_memory during MayFill, and too_old, which the Report judges.
func (s *Set) Probe(ctx context.Context) error {
	errs := make([]error, len(s.runs))
	var all sync.WaitGroup
	for i, r := range s.runs {
		dice := s.newDice()
		all.Go(func() {
			for _, build := range r.feature.requests {
				if q := r.drawAnywhere(build, dice, func(q *request) bool { return q.script == nil }); q != nil {
					if errs[i] = r.probe(ctx, q, dice); errs[i] != nil {
						return
					}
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
	dice := r.newDice()
	for _, build := range r.feature.requests {
		for _, overHTTP := range []bool{false, true} {
			switch q := r.drawAnywhere(build, dice, func(q *request) bool { return !r.tried[variant{q.name, overHTTP && q.script == nil}] }); {
			case q == nil:
			case q.script != nil:
				r.perform(q, dice)
			default:
				_, _ = r.send(q, r.newCaller(q, overHTTP, dice), dice) // it reports a failure
				r.release(q)
			}
		}
	}
}

// probe sends a request, which continues if ctx ends.
func (r *run) probe(ctx context.Context, q *request, dice *rand.Rand) (err error) {
	by, began, done := r.newCaller(q, dice.IntN(2) == 0, dice), r.clock.Stamp(), make(chan error, 1)
	r.Set.requests.Go(func() {
		defer r.release(q)
		_, err := r.send(q, by, r.newDice())
		done <- err
	})
	select {
	case <-ctx.Done():
		err = errors.New("no answer")
	case err = <-done:
		code := message.CodeOf(err)
		once := by.heap == nil && by.key == "" && transient(err) // an idle connection may have been to a process that has ended
		if err == nil || once || q.noCell || code == message.TooOld || code == message.OutOfMemory && r.mayBeFull(began) {
			return nil
		}
	}
	return fmt.Errorf("%s: %s of %s (%s): %w", r.name, q.name, q.cells[0].name, by, err)
}

// drawAnywhere makes a wanted request for any cell that it applies to, and reserves its cells even if they have no room.
func (r *run) drawAnywhere(build builder, dice *rand.Rand, wanted func(*request) bool) *request {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, i := range dice.Perm(len(r.cells)) {
		if q := build(r, r.cells[i], dice); q != nil && wanted(q) && r.admit(q, true) {
			q.reserve(1)
			return q
		}
	}
	return nil
}
