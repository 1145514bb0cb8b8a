package workload

import (
	"math/rand/v2"
	"time"

	"dmalloc/client"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// raceDeadline gives a key a short TTL, and rewrites, renews or reads it at the last moment. The time in which that request and the
// expiry are in the log together ranges from a millisecond to hundreds on a slow disk.
func raceDeadline(r *run, c *cell, dice *rand.Rand) *request {
	const ttl = 150 * time.Millisecond
	first := put(r, c, "put with a TTL", client.AnyVersion, ttl)
	second := []builder{putKey, putKey, putExpiring, expireKey, getKey}[dice.IntN(5)](r, c, dice)
	first.once, second.once = true, second.changes() // storing an idempotency key would delay them
	return &request{name: "race a deadline", cells: []*cell{c}, script: func(dice *rand.Rand) {
		deadline := time.Now().Add(ttl)
		if _, err := r.do(first, dice); err != nil {
			return
		}
		wait.Sleep(r.serving, time.Until(deadline)-time.Duration(dice.Int64N(int64(time.Millisecond)<<dice.IntN(8))))
		if a, err := r.do(second, dice); err == nil && a.code == message.Done && second.changes() {
			r.tally("rewritten", 1)
		}
		wait.Sleep(r.serving, ttl)
		if a, _ := r.build(getKey, c, dice); a.code == message.Missing {
			r.tally("expired", 1)
		}
	}}
}

// unreadKey belongs to no cell, so only a leader's timer can remove it. The watchers must see it go.
const unreadKey = "unread"

func putUnread(r *run, _ *cell, dice *rand.Rand) *request {
	q := putExpiring(r, &cell{kind: keyCell, name: unreadKey}, dice)
	q.noCell = true
	return q
}
