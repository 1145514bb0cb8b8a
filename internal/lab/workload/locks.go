package workload

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// A lock's cell holds the token of its holder, or 0 while it is free. So the history sees each request as a swap: an acquisition
// replaces 0 with a token that the cluster chooses, a renewal replaces a token with itself, and a release replaces it with 0.

const (
	// LockCompany stores all locks.
	LockCompany = 1
	lockTTL     = 700 * time.Millisecond
	// LeaderTimedFormat is the first data format in which the leader's monotonic clock decides when a lock expires.
	LeaderTimedFormat = 10
	// unknownTTL is how much longer a lock from an earlier format may last, once an owner has loaded it from a snapshot.
	unknownTTL = time.Minute
)

// expiresByWallClock reports whether a wrong clock may change when a cell of this kind expires.
func (s *Set) expiresByWallClock(k kind) bool { return k != lockCell || s.format < LeaderTimedFormat }

func makeLocks(_ context.Context, r *run) error {
	r.addCells(lockCell, r.object, 4)
	return nil
}

// token parses a response that has a lock's token.
func token(x *response) reply { return valueReply(uint64(x.Token)) }

func getLock(_ *run, c *cell, _ *rand.Rand) *request {
	return &request{
		name:     "get",
		cells:    []*cell{c},
		op:       history.Op{Do: history.Read},
		refusals: map[message.Code]meaning{message.Missing: absent},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			x, err := h.GetLock(ctx, c.name)
			return valueReply(x.Token), err
		},
		viaHTTP: newHTTP("GET /v1/locks/%s", c.name).withParser(token),
	}
}

// acquire tries to take a lock, and sometimes waits for it. It also checks that tokens increase.
func acquire(r *run, c *cell, rng *rand.Rand) *request {
	patience := time.Duration(0) // how long it waits for the lock
	taken := mismatch            // what the refusal Taken says about the lock: normally, that it was not free
	if rng.IntN(4) == 0 {
		patience = lockTTL / 2
		taken = noEffect // a waiter that gives up may have been behind another one while the lock was free
	}

	earlier := r.lastToken // the largest token that was granted before this request began
	granted := func(token uint64) reply {
		if token <= earlier {
			r.addFinding(history.Stale, "lock %s was granted with token %d after a lock with token %d", c.name, token, earlier)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.lastToken = max(r.lastToken, token)
		return valueReply(token)
	}

	return &request{
		name:     "acquire",
		cells:    []*cell{c},
		op:       history.Op{Do: history.Swap, Blind: true},
		chosen:   true, // the cluster chooses the value that is swapped in: the token
		ttl:      lockTTL,
		waits:    patience > 0,
		refusals: map[message.Code]meaning{message.Taken: taken},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			options := client.LockOptions{TTL: lockTTL, Wait: cmp.Or(patience, client.NoWait)}
			x, err := h.AcquireLock(ctx, c.name, options)
			if err != nil {
				return reply{}, err
			}
			return granted(x.Token), nil
		},
		viaHTTP: newHTTP("POST /v1/locks/%s", c.name).
			withBody(`{"ttl":"%s","wait":"%s"}`, lockTTL, patience).
			withParser(func(x *response) reply { return granted(uint64(x.Token)) }),
	}
}

// renew extends the lock under the token that was seen last. The refusal Fenced means that this token does not hold it.
func renew(_ *run, c *cell, _ *rand.Rand) *request {
	held := c.seen.value
	return &request{
		name:     "renew",
		cells:    []*cell{c},
		op:       history.Op{Do: history.Swap, Old: held, Arg: held, Blind: true},
		ttl:      lockTTL,
		refusals: map[message.Code]meaning{message.Fenced: mismatch},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			return reply{}, h.RenewLock(ctx, c.name, held, lockTTL)
		},
		viaHTTP: newHTTP("PUT /v1/locks/%s", c.name).withBody(`{"token":"%d","ttl":"%s"}`, held, lockTTL),
	}
}

// release releases the lock under the token that was seen last.
func release(_ *run, c *cell, _ *rand.Rand) *request {
	held := c.seen.value
	return &request{
		name:     "release",
		cells:    []*cell{c},
		op:       history.Op{Do: history.Swap, Old: held, Blind: true},
		refusals: map[message.Code]meaning{message.Fenced: mismatch},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			return reply{}, h.ReleaseLock(ctx, c.name, held)
		},
		viaHTTP: newHTTP("DELETE /v1/locks/%s?token=%d", c.name, held),
	}
}

// requireLock commits a transaction under a token, which shows that the token still holds the lock.
func requireLock(r *run, c *cell, _ *rand.Rand) *request {
	held := c.seen.value
	t := client.Transaction{If: []client.TxCheck{{Lock: c.name, Token: held}}}
	q := r.transaction("require in a transaction", []*cell{c}, history.Op{Do: history.Read}, t)
	q.refusals[message.Fenced] = noEffect
	q.shows = held // the history records a success as a read of this value
	return q
}
