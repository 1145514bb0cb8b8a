package workload

import (
	"math/rand/v2"
	"time"

	"dmalloc/client"
)

// longestPause is how long a slow client may take over one message.
const longestPause = 40 * time.Millisecond

// slowed makes a client pause at some of its messages. Its requests of several steps then last long enough for other requests,
// snapshots and restores to come between the steps.
func slowed(h *client.Heap, longest time.Duration) *client.Heap {
	h.SetTrace(func(e client.Event) {
		if e.Message != nil && rand.IntN(2) == 0 {
			time.Sleep(rand.N(longest))
		}
	})
	return h
}
