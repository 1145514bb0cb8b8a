package workload

import (
	"math/rand/v2"
	"time"

	"dmalloc/client"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// raceDeadline gives a key a short TTL, and rewrites, renews or reads it at the last moment. That request races with the expiry
// while both are in the log, which takes from one millisecond to hundreds on a slow disk.
func raceDeadline(r *run, c *cell, rng *rand.Rand) *request {
	const ttl = 150 * time.Millisecond
	first := put(r, c, "put with a TTL", client.AnyVersion, ttl)
	second := oneOf[builder](rng, putKey, putKey, putExpiring, expireKey, getKey)(r, c, rng)

	// Send the changes without idempotency keys or retries (once), because storing a key would delay them.
	first.once = true
	second.once = second.changes()

	return &request{
		name:  "race a deadline",
		cells: []*cell{c},
		script: func(rng *rand.Rand) {
			deadline := time.Now().Add(ttl)
			if _, err := r.do(first, rng); err != nil {
				return
			}

			// Send the second request up to 128 ms before the deadline. Short leads are more likely.
			longestLead := time.Millisecond << rng.IntN(8)
			lead := time.Duration(rng.Int64N(int64(longestLead)))
			wait.Sleep(r.serving, time.Until(deadline)-lead)
			a, err := r.do(second, rng)
			if err == nil && a.code == message.Done && second.changes() {
				r.tally("rewritten", 1)
			}

			// Read the key when the first deadline has passed. The history judges all answers, and the tallies are only statistics.
			wait.Sleep(r.serving, ttl)
			if a, _ := r.build(getKey, c, rng); a.code == message.Missing {
				r.tally("expired", 1)
			}
		},
	}
}

// unreadKey belongs to no cell and is never read, so only a leader's timer can remove it. The watchers must see its removal.
const unreadKey = "unread"

// putUnread puts unreadKey with a TTL.
func putUnread(r *run, _ *cell, rng *rand.Rand) *request {
	q := putExpiring(r, &cell{kind: keyCell, name: unreadKey}, rng)
	q.noCell = true // keeps it out of the histories
	return q
}
