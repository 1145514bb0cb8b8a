package drill

import (
	"context"
	"time"

	"dmalloc/internal/lab/history"
)

// Leasing says which leases the clients take.
type Leasing uint8

const (
	AnyLease Leasing = iota // shared and exclusive ones
	NoLeases
)

const (
	// Leases are short, so that calls blocked by a dead holder's lease do not time out.
	minLease     = 300 * time.Millisecond
	maxLease     = 2 * time.Second
	leaseTimeout = time.Second // for a grant; a node that is down cannot hold a lease
	leaseOneIn   = 12          // one in this many client steps takes or releases a lease
)

// lease requests a lease on a cell's block and returns its length, or 0 if it got none. An unacknowledged grant just expires.
func (c *caller) lease(ctx context.Context, t *target, mode string, length time.Duration) time.Duration {
	o, recorded := c.log.Begin(c.op(t, history.Lease)) // stamps the call; it enters the history only through Granted below
	if !recorded {
		c.full = true
		return 0
	}

	ctx, cancel := context.WithTimeout(ctx, min(c.timeout, leaseTimeout))
	defer cancel()
	l, err := c.heap.Lease(ctx, t.addr, mode, length)
	if err != nil {
		return 0 // held by another node, or no reply; continue without it
	}
	c.log.Granted(o, l)
	return time.Duration(l.LengthMS) * time.Millisecond
}

// writeBack makes the node write back its cached writes to a cell's block, by a release of its lease or by a sync.
func (c *caller) writeBack(ctx context.Context, t *target, release bool) {
	ctx, cancel := context.WithTimeout(ctx, min(c.timeout, leaseTimeout))
	defer cancel()

	o := c.log.Start(c.op(t, history.Sync)) // like Begin, but the recorder cannot refuse it
	var err error
	if release {
		_, err = c.heap.Release(ctx, t.addr)
		if err == nil {
			c.log.Released++
		}
	} else {
		_, err = c.heap.Sync(ctx, t.addr)
	}
	if err == nil {
		c.log.WroteBack(o) // records the call; one that failed promises nothing, and is left out
	}
}

// heldLease is the lease that a client took last. While it lasts, the client uses the leased cell more often than the others.
type heldLease struct {
	slot  int // the cell's index in keyPool.slots
	cell  *target
	until time.Time
}

// randomLease chooses the mode and length of a lease request. The mode "r" is shared, and "w" is exclusive.
func (w *worker) randomLease() (mode string, length time.Duration) {
	mode = "r"
	if w.leases == AnyLease {
		// Half of the leases are exclusive, or three quarters with write-back, which only exclusive leases exercise.
		exclusive := w.rng.IntN(2) == 0
		if !exclusive && w.cachesWrites {
			exclusive = w.rng.IntN(2) == 0
		}
		if exclusive {
			mode = "w"
		}
	}
	return mode, minLease + time.Duration(w.rng.Int64N(int64(maxLease-minLease)))
}

// toggleLease releases the client's lease, or takes one on a hot cell if it has none.
func (w *worker) toggleLease(ctx context.Context) {
	if w.held.cell != nil {
		w.writeBack(ctx, w.held.cell, true) // true: by releasing the lease
		w.held = heldLease{}
		return
	}

	// Choose a slot of the key pool, each of which holds one hot target. Registers have no leases.
	keys := w.work.keys
	i := w.rng.IntN(len(keys.slots))
	if keys.slots[i].shape == register {
		return
	}
	// pick begins a use of the target, which done ends. For an empty slot, it may ask this client to create the target.
	t, readOnly, create := keys.pick(i)
	if t == nil {
		if create {
			keys.put(i, nil) // leave the creation to the next client that picks the slot
		}
		return
	}

	mode, length := w.randomLease()
	granted := w.lease(ctx, t, mode, length)
	keys.done(i, t, readOnly, false) // false: a lease request is not a write with an unknown outcome
	if granted > 0 {
		w.held = heldLease{slot: i, cell: t, until: time.Now().Add(granted)}
	}
}

// pickSlot returns a random slot. While the client holds a lease, it returns that key's slot half of the time.
func (w *worker) pickSlot() int {
	if w.held.cell != nil && time.Now().After(w.held.until) {
		w.held = heldLease{} // let it expire
	}
	if w.held.cell != nil && w.rng.IntN(2) == 0 {
		return w.held.slot
	}
	return w.rng.IntN(len(w.work.keys.slots))
}
