package workload

import (
	"math/rand/v2"
	"slices"

	"dmalloc/internal/sys/wait"
)

// Requests that start at random times rarely overlap within a millisecond. The builders in this file force requests to overlap.

// maxRounds bounds the requests that interleave sends while a fault delays its change.
const maxRounds = 6

// race sends several changes of one cell at once, between two reads. Conditional ones all expect what the first read has found.
func race(changes ...builder) builder {
	return onlyIf(unused, func(r *run, c *cell, _ *rand.Rand) *request {
		// A cell admits maxOpen requests at a time, and each element of a request's cells reserves one of them. So listing the
		// cell that often keeps all other requests away. The script sends one change for each element.
		cells := slices.Repeat([]*cell{c}, maxOpen)
		return &request{
			name:  "race",
			cells: cells,
			script: func(rng *rand.Rand) {
				change := oneOf(rng, changes...)
				overHTTP := rng.IntN(2) == 0
				_, _ = r.build(read, c, rng) // builds and sends a read; here and below, the history records the outcome
				_ = wait.Each(cells, func(c *cell) (err error) {
					rng := r.newRNG()
					if q := r.newRequest(change, c, rng); q != nil {
						_, err = r.sendAndRepeat(q, r.newCaller(q, overHTTP, rng), rng)
					}
					return err
				})
				_, _ = r.send(r.newRequest(read, c, rng), caller{heap: r.heaps[0]}, rng)
			},
		}
	})
}

// interleave has a slow client make a change. A faster client sends other requests for the same cell between the steps of that
// change, and after the last one.
func interleave(change builder, others ...builder) builder {
	return func(r *run, c *cell, rng *rand.Rand) *request {
		q := change(r, c, rng)
		if q == nil || c.open > 0 {
			return nil
		}
		return &request{
			name:  "amid " + q.name,
			cells: append([]*cell{c}, q.cells...), // c is reserved once more, for the faster client
			script: func(rng *rand.Rand) {
				pair := oneOf(rng,
					[2]caller{{heap: r.slow}, {heap: r.heaps[0]}},
					[2]caller{{heap: r.slower}, {heap: r.slow}},
				)
				slower, faster := pair[0], pair[1]

				done := make(chan error, 1)
				r.servers.Go(func() {
					_, err := r.send(q, slower, r.newRNG())
					done <- err
				})

				last := false
				for i := 0; i < maxRounds && !last; i++ {
					wait.Sleep(r.loading, rand.N(longestPause/2))
					last = len(done) > 0 // the change has ended, so this is the last round
					for _, b := range others {
						_, _ = r.send(r.newRequest(b, c, rng), faster, rng) // the history has all outcomes
					}
				}
				<-done
			},
		}
	}
}
