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
	// A lease is short: whoever it keeps out, while its holder is dead, shall not have to give up.
	minLease     = 300 * time.Millisecond
	maxLease     = 2 * time.Second
	leaseTimeout = time.Second // for a grant; a node that is down cannot hold a lease
	leaseOneIn   = 12          // of so many steps of a client one is about leases
)

// lease takes a lease of a cell's block, and says for how long it may last. What has no answer ends by itself.
func (c *caller) lease(ctx context.Context, t *target, mode string, length time.Duration) (time.Duration, error) {
	o, room := c.log.Begin(c.op(t, history.Hold))
	if !room {
		return 0, errRecorderFull
	}
	ctx, cancel := context.WithTimeout(ctx, min(c.timeout, leaseTimeout))
	defer cancel()
	l, err := c.heap.Lease(ctx, t.addr, mode, length)
	if err != nil {
		return 0, nil // another holds it, or no answer: the clients go on without
	}
	c.log.Granted(o, l)
	return time.Duration(l.LengthMS) * time.Millisecond, nil
}

// release gives back the lease of a cell's block, if the node has it still.
func (c *caller) release(ctx context.Context, t *target) {
	c.writeBack(ctx, t, &c.log.Released, func(ctx context.Context) error {
		_, err := c.heap.Release(ctx, t.addr)
		return err
	})
}

// sync has the node write back what it has absorbed of a cell's block.
func (c *caller) sync(ctx context.Context, t *target) {
	c.writeBack(ctx, t, &c.log.Synced, func(ctx context.Context) error {
		_, err := c.heap.Sync(ctx, t.addr)
		return err
	})
}

// writeBack does what leaves nothing of a cell at its node alone, and counts it.
func (c *caller) writeBack(ctx context.Context, t *target, count *int, do func(context.Context) error) {
	ctx, cancel := context.WithTimeout(ctx, min(c.timeout, leaseTimeout))
	defer cancel()
	o := c.log.Start(c.op(t, history.Sync))
	if do(ctx) == nil {
		*count++
		c.log.WroteBack(o)
	}
}

// holding is the lease that a client took last: it works more on that key than on others.
type heldLease struct {
	slot  int
	cell  *target
	until time.Time
}

// draw is how a lease is asked for.
func (w *worker) randomLease() (mode string, length time.Duration) {
	mode = "r"
	if w.leases == AnyLease && (w.rng.IntN(2) == 0 || w.cachesWrites && w.rng.IntN(2) == 0) {
		mode = "w"
	}
	return mode, minLease + time.Duration(w.rng.Int64N(int64(maxLease-minLease)))
}

// hold gives a lease back, or takes one of a hot cell.
func (w *worker) toggleLease(ctx context.Context) error {
	if w.held.cell != nil {
		t := w.held.cell
		w.held = heldLease{}
		w.release(ctx, t)
		return nil
	}
	keys := w.work.keys
	i := w.rng.IntN(len(keys.slots))
	if keys.slots[i].shape == register {
		return nil
	}
	t, readOnly, create := keys.pick(i)
	if t == nil {
		if create {
			keys.put(i, nil)
		}
		return nil
	}
	mode, length := w.randomLease()
	lasts, err := w.lease(ctx, t, mode, length)
	keys.done(i, t, readOnly, false)
	if lasts > 0 {
		w.held = heldLease{i, t, time.Now().Add(lasts)}
	}
	return err
}

// favorite is the slot of the key whose lease the client has, half of the time; otherwise any.
func (w *worker) pickSlot() int {
	if w.held.cell != nil && time.Now().After(w.held.until) {
		w.held = heldLease{} // it is let end by itself
	}
	if w.held.cell != nil && w.rng.IntN(2) == 0 {
		return w.held.slot
	}
	return w.rng.IntN(len(w.work.keys.slots))
}
