package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	quitters        = 3                // waiters that give up, in one contest
	contestPatience = 15 * time.Second // longer than a client tries to undo an acquisition
	contestTTL      = 2 * contestPatience
	longestArrival  = 10 * time.Millisecond  // the latest that a waiter arrives after the contest has begun
	longestHold     = 100 * time.Millisecond // the longest that the first holder keeps the lock after that
)

// contest checks that waiters that give up leave nothing behind (WORKLOAD11). It has a lock of its own, whose TTL is too long
// for expiry to hide a bug. One client holds the lock briefly, while several hasty waiters and a patient one queue for it.
// Whoever gets the lock releases it at once, so it must soon be free, and nobody may be left waiting.
//
// A quitter may be granted the lock at the moment at which it gives up. Each contender therefore records its standing, which
// judgeHolder looks up whenever awaitEnd finds the lock held:
//
//	waiting    leave the lock, because the contender will release it
//	mayHold    release the lock, because the contender may not know that it has it
//	withdrawn  leave the lock, to check that the client releases it, unless a fault may have prevented that
//	refused    report a false claim, and release the lock
type contest struct {
	*run
	lock  string // its name
	since int64  // the stamp at which the contest began

	contenders sync.Map // the standing of each, by the name under which it would hold the lock
}

// standing says what it means to find a lock held by a contender.
type standing int

const (
	waiting   standing = iota // its call has not returned
	mayHold                   // it has won, or nobody has promised to undo its request
	withdrawn                 // it has given up, and its client must release the lock in the background
	refused                   // it was told that nothing was changed
)

// contestLock starts a contest unless one is in progress.
func contestLock(r *run, _ *cell, _ *rand.Rand) *request {
	if r.contested.open > 0 { // r.contested is a cell without a history, which a contest reserves
		return nil
	}
	return &request{
		name:  "contest",
		cells: []*cell{&r.contested},
		script: func(rng *rand.Rand) {
			c := &contest{run: r, lock: fmt.Sprint(r.object, "-contest-", r.value()), since: r.clock.Stamp()}
			c.play(rng)
		},
	}
}

// play runs the contest.
func (c *contest) play(rng *rand.Rand) {
	var waiters sync.WaitGroup
	defer waiters.Wait()
	ctx, cancel := context.WithTimeout(c.serving, contestPatience)
	defer cancel()

	token := c.acquire(ctx, "first", caller{heap: c.heaps[0]}, client.NoWait, rng)
	hold := longestArrival + upTo(rng, longestHold)

	// The waiters of one client queue within that client, and those of different clients queue at the leader. Cover both cases.
	shared := oneOf(rng, c.heaps[0], c.heaps[1], c.relayed)
	for i := range quitters {
		arrival := upTo(rng, longestArrival)
		by, patience := c.drawQuitter(shared, hold-arrival, rng)
		c.enter(ctx, &waiters, fmt.Sprint("quitter ", i), by, arrival, patience)
	}
	c.enter(ctx, &waiters, "patient", caller{heap: shared}, upTo(rng, longestArrival), contestTTL)

	wait.Sleep(ctx, hold)
	c.release(ctx, token)
	c.awaitEnd(ctx)
}

// upTo returns a random duration that is positive and at most the limit.
func upTo(rng *rand.Rand, limit time.Duration) time.Duration {
	return 1 + time.Duration(rng.Int64N(int64(limit)))
}

// drawQuitter chooses a client for a waiter, and how that waiter gives up: it is canceled, its deadline passes, or its own
// waiting time (patience) ends. The first holder releases the lock after untilRelease, and most waiters give up just after that,
// while the lock is being handed over.
func (c *contest) drawQuitter(
	shared *client.Heap,
	untilRelease time.Duration,
	rng *rand.Rand,
) (by caller, patience time.Duration) {
	by = c.newCaller(c.acquisition("", 0), rng.IntN(3) == 0, rng) // a third use HTTP; newCaller needs only the kind of request
	if by.heap != nil {
		by.heap = oneOf(rng, shared, shared, by.heap)
	}

	// limit is when the waiter gives up. If it is canceled or has a deadline, its patience is too long to matter.
	limit := untilRelease + upTo(rng, time.Millisecond<<rng.IntN(3))
	if rng.IntN(3) == 0 {
		limit = upTo(rng, untilRelease)
	}
	switch way := rng.IntN(4); {
	case way < 2: // it is canceled
		by.haste = haste{limit: limit, cancels: true}
	case way == 2 && by.heap != nil: // it has a deadline; only with a Go client, because an HTTP timeout begins after the wait
		by.haste = haste{limit: limit}
	default: // its patience ends
		return by, max(limit, time.Millisecond).Round(time.Millisecond)
	}
	return by, contestTTL
}

// enter starts a waiter, which releases the lock if it gets it.
func (c *contest) enter(
	ctx context.Context,
	all *sync.WaitGroup,
	name string,
	by caller,
	arrival, patience time.Duration,
) {
	c.contenders.Store(name, waiting)
	rng := c.newRNG()
	all.Go(func() {
		wait.Sleep(ctx, arrival)
		c.release(ctx, c.acquire(ctx, name, by, patience, rng))
	})
}

// acquisition returns the request that waits for the contest's lock.
func (c *contest) acquisition(holder string, patience time.Duration) *request {
	const body = `{"ttl":"%s","wait":"%s","holder":%q}`
	return &request{
		name:  "wait in a contest",
		cells: []*cell{{kind: lockCell, name: c.lock}},
		op:    history.Op{Do: history.Swap},
		waits: patience > 0,
		viaGo: func(ctx context.Context, h *client.Heap) (reply, error) {
			x, err := h.AcquireLock(ctx, c.lock, client.LockOptions{TTL: contestTTL, Wait: patience, Holder: holder})
			return valueReply(x.Token), err
		},
		viaHTTP: newHTTP("POST /v1/locks/%s", c.lock).
			withBody(body, contestTTL, patience, holder).
			withParser(token),
	}
}

// acquire makes one attempt and notes the contender's standing. It returns the token, or 0 after an error.
func (c *contest) acquire(ctx context.Context, name string, by caller, patience time.Duration, rng *rand.Rand) uint64 {
	a, err := c.attempt(ctx, c.acquisition(name, patience), by, contestTTL, rng)

	// After a failure, only a Go client without an idempotency key undoes its request. With a key, the client leaves the lock
	// for a retry to find. Over HTTP, the node may have granted the lock while the client no longer listened.
	undoes := by.heap != nil && by.key == ""
	switch {
	case err == nil:
		c.contenders.Store(name, mayHold)
		return a.values[0]
	case DeniesEffect(err):
		c.contenders.Store(name, refused)
	case undoes && transient(err):
		c.contenders.Store(name, withdrawn)
	default:
		c.contenders.Store(name, mayHold)
	}

	if message.CodeOf(err) == message.Internal {
		c.addFinding(history.Defect, "%s (%s) waited for lock %s, and failed with an error that no fault explains: %v",
			name, by, c.lock, err)
	}
	return 0
}

// release releases the lock, unless the token is 0.
func (c *contest) release(ctx context.Context, token uint64) {
	if token == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	_ = c.heaps[0].ReleaseLock(ctx, c.lock, token) // awaitEnd tries again
}

// awaitEnd watches the lock until it is free and nobody waits for it.
func (c *contest) awaitEnd(ctx context.Context) {
	state := "could not be read"
	for wait.Sleep(ctx, retryPause) {
		anyWaiting := c.anyWaiting()
		held, err := c.heaps[0].GetLock(ctx, c.lock)
		switch free := message.CodeOf(err) == message.Missing; {
		case free && !anyWaiting:
			return
		case free:
			state = "is free, but a client is still waiting for it"
		case err == nil:
			state = fmt.Sprintf("is still held by %q", held.Holder)
			c.judgeHolder(ctx, held)
		}
	}

	if c.serving.Err() == nil && !c.disturbed() {
		c.addFinding(history.Abandoned, "%v after some of its waiters gave up, lock %s %s", contestPatience, c.lock, state)
	}
}

func (c *contest) anyWaiting() bool {
	for _, s := range c.contenders.Range {
		if s == waiting {
			return true
		}
	}
	return false
}

// judgeHolder releases the lock for a contender that will not do so itself, and reports a holder whose request was refused.
func (c *contest) judgeHolder(ctx context.Context, held client.LockInfo) {
	s, _ := c.contenders.Load(held.Holder)
	if s == refused && !c.rolledBack(c.since) {
		c.addFinding(history.FalseClaim, "lock %s is held by %q, which was told that nothing was changed", c.lock, held.Holder)
	}

	leftToClient := s == waiting || (s == withdrawn && !c.disturbed())
	if !leftToClient {
		c.release(ctx, held.Token)
	}
}

// disturbed reports whether a fault may have kept a client from undoing its request. The lock is then left to expire.
func (c *contest) disturbed() bool {
	// If the user of the Set does not announce outages, there may have been one at any time.
	outage := !c.cfg.AnnouncesOutages || c.announced(leaderLoss, c.since)
	return outage || c.rolledBack(c.since) || c.mayBeFull(c.since)
}
