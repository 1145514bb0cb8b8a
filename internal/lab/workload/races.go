package workload

import (
	"math/rand/v2"
	"slices"

	"dmalloc/internal/sys/wait"
)

// Requests that start at random times rarely meet within a millisecond. These builders make any requests meet.

// maxRounds bounds the requests that amid sends while a fault delays its change.
const maxRounds = 6

// race sends several changes of one cell at once, between two reads. Conditional ones all expect what the first read has found.
func race(changes ...builder) builder {
	return on(unused, func(r *run, c *cell, _ *rand.Rand) *request {
		cells := slices.Repeat([]*cell{c}, maxOpen)
		return &request{name: "race", cells: cells, script: func(dice *rand.Rand) {
			change, overHTTP := oneOf(dice, changes...), dice.IntN(2) == 0
			_, _ = r.build(read, c, dice) // the history has all outcomes
			_ = wait.Each(cells, func(c *cell) (err error) {
				dice := r.newDice()
				if q := r.newRequest(change, c, dice); q != nil {
					_, err = r.sendAndRepeat(q, r.newCaller(q, overHTTP, dice), dice)
				}
				return err
			})
			_, _ = r.send(r.newRequest(read, c, dice), caller{heap: r.heaps[0]}, dice)
		}}
	})
}

// amid has a slow client make a change. A faster one sends requests for the same cell between its steps, and after the last one.
func amid(change builder, others ...builder) builder {
	return func(r *run, c *cell, dice *rand.Rand) *request {
		q := change(r, c, dice)
		if q == nil || c.open > 0 {
			return nil
		}
		return &request{name: "amid " + q.name, cells: append([]*cell{c}, q.cells...), script: func(dice *rand.Rand) {
			pair, done := oneOf(dice, [2]caller{{heap: r.slow}, {heap: r.heaps[0]}}, [2]caller{{heap: r.slower}, {heap: r.slow}}), make(chan error, 1)
			r.servers.Go(func() { _, err := r.send(q, pair[0], r.newDice()); done <- err })
			for i, last := 0, false; i < maxRounds && !last; i++ {
				wait.Sleep(r.loading, rand.N(longestPause/2))
				last = len(done) > 0
				for _, b := range others {
					_, _ = r.send(r.newRequest(b, c, dice), pair[1], dice) // the history has all outcomes
				}
			}
			<-done
		}}
	}
}
