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
				if errs[i] = r.probe(ctx, build, dice.IntN(2) == 0, dice); errs[i] != nil {
					return
				}
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// probe sends one kind of request, if it applies to any cell. The request continues if ctx ends.
func (r *run) probe(ctx context.Context, build builder, overHTTP bool, dice *rand.Rand) (err error) {
	q := r.drawAnywhere(build, dice)
	if q == nil {
		return nil
	}
	by, began, done := r.newCaller(q, overHTTP, dice), r.clock.Stamp(), make(chan error, 1)
	r.Set.requests.Go(func() {
		_, err := r.sendReserved(q, by, r.newDice())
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

// drawAnywhere makes a request for any cell that it applies to, and reserves its cells even if they have no room.
func (r *run) drawAnywhere(build builder, dice *rand.Rand) *request {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, i := range dice.Perm(len(r.cells)) {
		if q := build(r, r.cells[i], dice); q != nil {
			q.reserve(1)
			return q
		}
	}
	return nil
}
