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

const (
	lockCompany = 1 // stores all locks
	lockTTL     = 700 * time.Millisecond
)

func makeLocks(_ context.Context, r *run) error {
	r.addCells(lockCell, r.object, 4)
	return nil
}

func token(x *response) reply { return one(uint64(x.Token)) }

func getLock(_ *run, c *cell, _ *rand.Rand) *request {
	return &request{name: "get", cells: []*cell{c}, op: history.Op{Do: history.Read},
		refusals: map[message.Code]meaning{message.Missing: absent},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			x, err := h.GetLock(ctx, c.name)
			return one(x.Token), err
		},
		viaHTTP: to("GET /v1/locks/%s", c.name).reading(token)}
}

// acquire also checks that tokens grow.
func acquire(r *run, c *cell, dice *rand.Rand) *request {
	patience, taken := time.Duration(0), unswapped
	if dice.IntN(4) == 0 { // a waiter that gives up may have been behind another one while the lock was free
		patience, taken = lockTTL/2, nothing
	}
	earlier := r.lastToken
	granted := func(token uint64) reply {
		if token <= earlier {
			r.find(history.Stale, "lock %s was granted with token %d after a lock with token %d", c.name, token, earlier)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.lastToken = max(r.lastToken, token)
		return one(token)
	}
	return &request{name: "acquire", cells: []*cell{c}, op: history.Op{Do: history.Swap, Blind: true}, chosen: true, ttl: lockTTL,
		waits:    patience > 0,
		refusals: map[message.Code]meaning{message.Taken: taken},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			x, err := h.AcquireLock(ctx, c.name, client.LockOptions{TTL: lockTTL, Wait: cmp.Or(patience, client.NoWait)})
			if err != nil {
				return reply{}, err
			}
			return granted(x.Token), nil
		},
		viaHTTP: to("POST /v1/locks/%s", c.name).with(`{"ttl":"%s","wait":"%s"}`, lockTTL, patience).reading(func(x *response) reply { return granted(uint64(x.Token)) })}
}

func renew(_ *run, c *cell, _ *rand.Rand) *request {
	held := c.seen.value
	return &request{name: "renew", cells: []*cell{c}, op: history.Op{Do: history.Swap, Old: held, Arg: held, Blind: true}, ttl: lockTTL,
		refusals: map[message.Code]meaning{message.Fenced: unswapped},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			return reply{}, h.RenewLock(ctx, c.name, held, lockTTL)
		},
		viaHTTP: to("PUT /v1/locks/%s", c.name).with(`{"token":"%d","ttl":"%s"}`, held, lockTTL)}
}

func release(_ *run, c *cell, _ *rand.Rand) *request {
	held := c.seen.value
	return &request{name: "release", cells: []*cell{c}, op: history.Op{Do: history.Swap, Old: held, Blind: true},
		refusals: map[message.Code]meaning{message.Fenced: unswapped},
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			return reply{}, h.ReleaseLock(ctx, c.name, held)
		},
		viaHTTP: to("DELETE /v1/locks/%s?token=%d", c.name, held)}
}

// requireLock commits a transaction under a token, which shows that the token still holds the lock.
func requireLock(r *run, c *cell, _ *rand.Rand) *request {
	held := c.seen.value
	q := r.transaction("require in a transaction", []*cell{c}, history.Op{Do: history.Read},
		client.Transaction{If: []client.TxCheck{{Lock: c.name, Token: held}}})
	q.refusals[message.Fenced], q.shows = nothing, held
	return q
}
