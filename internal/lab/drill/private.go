package drill

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/lab/history"
)

// Of so many steps of a client, in a cluster whose holders absorb writes, one is about an allocation of its own, and one
// a look at somebody else's.
const (
	privateOneIn = 3
	visitOneIn   = 16
)

// A lease of what a client tends lasts longer than others: hardly anybody waits for it.
const (
	minPrivateLease = 1500 * time.Millisecond
	maxPrivateLease = 3 * time.Second
)

// tend takes the exclusive lease of an allocation of the client's own, writes it, and now and then syncs or reads it.
// Others look at it seldom. So what is absorbed there stays so for a while, until it is synced, revoked or lost.
func (w *worker) usePrivate(ctx context.Context) error {
	t := w.private[w.rng.IntN(len(w.private))]
	d := w.rng.IntN(20)
	if now := time.Now(); now.After(t.leased) || d == 0 {
		length := minPrivateLease + time.Duration(w.rng.Int64N(int64(maxPrivateLease-minPrivateLease)))
		lasts, err := w.lease(ctx, t, "w", length)
		t.leased = now.Add(lasts)
		return err
	}
	switch {
	case d < 2:
		t.leased = time.Time{}
		w.release(ctx, t)
		return nil
	case d < 6:
		w.sync(ctx, t)
		return nil
	case d < 8 || t.unknown >= maxOpenWrites:
		_, _, err := w.read(ctx, t)
		return onlyErrFull(err)
	}
	_, out, err := w.write(ctx, t, false)
	if out == history.Unknown {
		t.unknown++ // only its client writes it
	}
	return onlyErrFull(err)
}

// visit reads what another client tends.
func (w *worker) visit(ctx context.Context) error {
	t := w.work.private.acquire(w.rng)
	if t == nil {
		return nil
	}
	defer t.visitors.Done()
	_, _, err := w.read(ctx, t)
	return onlyErrFull(err)
}

// tended are the allocations that clients have of their own, for the others to look at.
type privateTargets struct {
	mu  sync.Mutex
	all []*target
}

func (a *privateTargets) add(t *target) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.all = append(a.all, t)
}

// enter chooses one, which is not freed until its visitor is done. nil: there is none.
func (a *privateTargets) acquire(rng *rand.Rand) *target {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.all) == 0 {
		return nil
	}
	t := a.all[rng.IntN(len(a.all))]
	t.visitors.Add(1)
	return t
}

// close lets nobody enter any more, and waits for those who have: each has a call's time.
func (a *privateTargets) remove(t *target) {
	a.mu.Lock()
	a.all = slices.DeleteFunc(a.all, func(o *target) bool { return o == t })
	a.mu.Unlock()
	t.visitors.Wait()
}
