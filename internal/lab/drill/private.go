package drill

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/lab/history"
)

// With write-back, one in this many client steps uses one of the client's private allocations, or reads another client's.
const (
	privateOneIn = 3
	visitOneIn   = 16
)

// Leases on private allocations are longer than others, because few calls wait for them.
const (
	minPrivateLease = 1500 * time.Millisecond
	maxPrivateLease = 3 * time.Second
)

// usePrivate takes an exclusive lease on one of the client's private allocations, writes it, and sometimes syncs or reads it. Other
// clients rarely read it, so its writes stay cached for a while, until they are synced, revoked or lost.
func (w *worker) usePrivate(ctx context.Context) {
	t := w.private[w.rng.IntN(len(w.private))]
	now := time.Now()
	roll := w.rng.IntN(20) // of 20 steps, 1 takes a new lease, 1 releases, 4 sync, 2 read and 12 write

	switch {
	case now.After(t.leased) || roll == 0: // take a new exclusive ("w") lease; t.leased is when the last one expires
		length := minPrivateLease + time.Duration(w.rng.Int64N(int64(maxPrivateLease-minPrivateLease)))
		granted := w.lease(ctx, t, "w", length)
		t.leased = now.Add(granted)
	case roll < 2: // release the lease
		t.leased = time.Time{}
		w.writeBack(ctx, t, true) // true: by releasing the lease
	case roll < 6: // sync
		w.writeBack(ctx, t, false) // false: by a sync, which keeps the lease
	case roll < 8 || t.unknown >= maxOpenWrites: // read; also in place of a write, if too many had an unknown outcome
		_ = w.read(ctx, t)
	default:
		err := w.write(ctx, t, false) // false: not a large value
		if history.Classify(err) == history.Unknown {
			t.unknown++ // no lock: only this client writes it
		}
	}
}

// visit reads a random private allocation, usually another client's.
func (w *worker) visit(ctx context.Context) {
	if t := w.work.private.acquire(w.rng); t != nil {
		defer t.visitors.Done()
		_ = w.read(ctx, t)
	}
}

// privateTargets lists the private allocations of all clients, so that others can read them.
type privateTargets struct {
	mu  sync.Mutex
	all []*target
}

func (a *privateTargets) add(t *target) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.all = append(a.all, t)
}

// acquire returns a random target, or nil if there is none. The target is not freed until the caller calls visitors.Done.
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

// remove unlists a target and waits for its visitors, which takes at most one call's timeout.
func (a *privateTargets) remove(t *target) {
	a.mu.Lock()
	a.all = slices.DeleteFunc(a.all, func(o *target) bool { return o == t })
	a.mu.Unlock()
	t.visitors.Wait()
}
