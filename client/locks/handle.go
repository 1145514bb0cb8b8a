package locks

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A Handle must stop its user before the cluster lets the lock expire. The cluster counts the TTL from when it applies a
// request. The Handle counts it from when the request was sent, which is earlier, and so errs on the safe side:
//
//	sent             the last successful acquisition or renewal was sent
//	sent + TTL/3     the next renewal is due; it is repeated until it succeeds, which starts this schedule again
//	sent + TTL*9/10  the Handle's context ends, and the lock counts as lost
//	sent + TTL       Handle.expiry: from now on, the cluster may give the lock to someone else

const (
	renewalsPerTTL = 3
	// marginShare is the part of the TTL by which a Handle's context ends early: a tenth. It covers timers that fire late and
	// clocks that run at slightly different speeds.
	marginShare = 10
	// maxRetryDelay is the longest pause after a failed renewal.
	maxRetryDelay = 250 * time.Millisecond
)

// Handle is a held lock that renews itself. It is safe for concurrent use.
type Handle struct {
	client LockClient
	name   string
	token  uint64
	ttl    time.Duration
	ctx    context.Context //nolint:containedctx // it lasts as long as the lock
	cancel context.CancelCauseFunc
	renew  func(context.Context) error // sends one renewal

	mu sync.Mutex // guards what follows; taken after shared.mu
	// expiry is the uptime at which the last successful request was sent, plus the TTL. The cluster's deadline is no earlier.
	expiry   time.Duration
	timer    *time.Timer // calls wake when the next renewal is due or, during a renewal, when ctx must end
	renewing bool        // renewOnce is running

	unlocking sync.Mutex // serializes Unlock, and guards unlocked
	unlocked  bool       // the lock was released or found lost, so Unlock has nothing left to do
}

// Hold acquires a lock and keeps renewing it. See Heap.Lock.
func Hold(ctx context.Context, lc LockClient, name string, o Options) (*Handle, error) {
	ctx, leave, err := lc.shared.enter(ctx) // lets Close interrupt this call, and wait for it
	if err != nil {
		return nil, err
	}
	defer leave()

	// Drop the idempotency key. A retry would get a stored reply, which says nothing about the time that the lock has left.
	lc.store = lc.shared.store
	sent := lc.shared.uptime.Exact()
	got, err := lc.AcquireLock(ctx, name, o)
	if err != nil {
		return nil, err
	}

	h := &Handle{client: lc, name: name, token: got.Token, ttl: got.Left} // AcquireLock reports the whole TTL in Left

	// If the reply was slow, as during an election, much of the TTL has passed. Renew the lock before it is used.
	sent += got.Waited // when the successful request was sent, after the wait for the lock
	if h.now()-sent > h.ttl/renewalsPerTTL {
		sent = h.now()
		err = lc.RenewLock(ctx, name, h.token, h.ttl)
	}
	if err == nil {
		err = h.start(sent, func(ctx context.Context) error { return lc.RenewLock(ctx, name, h.token, h.ttl) })
	}
	if err != nil {
		cleanup, cancel := lc.shared.within(context.WithoutCancel(ctx), rpc.CleanupTimeout)
		defer cancel()
		_ = lc.ReleaseLock(cleanup, name, h.token) // otherwise it expires
		return nil, err
	}
	return h, nil
}

// start begins to renew a lock whose last request was sent at the given time.
func (h *Handle) start(sent time.Duration, renew func(context.Context) error) error {
	s := h.client.shared
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open.Err() != nil { // Close has begun
		return errClosed
	}

	h.ctx, h.cancel = context.WithCancelCause(context.Background())
	s.add(h) // registers the handle for Close, and for the detection of a suspend
	h.mu.Lock()
	defer h.mu.Unlock()
	h.renew = renew
	h.expiry = sent + h.ttl
	h.timer = time.AfterFunc(h.ttl, h.wake) // schedule sets the real time below

	s.workers.Add(1) // until ctx ends, so that Close cannot miss a renewal that is about to start
	context.AfterFunc(h.ctx, func() {
		defer s.workers.Done()
		s.remove(h)
		h.mu.Lock()
		defer h.mu.Unlock()
		h.timer.Stop()
	})
	h.schedule()
	return nil
}

// now returns the uptime.
func (h *Handle) now() time.Duration { return h.client.shared.uptime.Exact() }

// safeFor returns the time until the lock's context must end, unless a renewal succeeds. The caller holds h.mu.
func (h *Handle) safeFor() time.Duration { return h.expiry - h.ttl/marginShare - h.now() }

// checkLocked ends the context if its time is up, and reports whether it still lasts. The caller holds h.mu.
func (h *Handle) checkLocked() bool {
	if h.ctx.Err() == nil && h.safeFor() <= 0 {
		h.cancel(lostError(fmt.Sprintf("lock %s was not renewed within its TTL of %v: "+
			"the cluster was unreachable, or this process was paused; acquire the lock again", message.Quote(h.name), h.ttl)))
	}
	return h.ctx.Err() == nil
}

// check is checkLocked for a caller that does not hold h.mu.
func (h *Handle) check() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.checkLocked()
}

// wake runs schedule. The timer calls it, and so does the client after the machine was suspended.
func (h *Handle) wake() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.schedule()
}

// schedule starts a renewal if one is due, and sets the timer. The caller holds h.mu.
func (h *Handle) schedule() {
	if !h.checkLocked() {
		return
	}
	lastRenewal := h.expiry - h.ttl
	untilDue := lastRenewal + h.ttl/renewalsPerTTL - h.now()
	if untilDue > 0 {
		h.timer.Reset(untilDue)
		return
	}

	h.timer.Reset(h.safeFor()) // ends the context in time if the renewal hangs
	if !h.renewing {
		h.renewing = true
		h.client.shared.workers.Go(h.renewOnce)
	}
}

// renewOnce makes one attempt to renew the lock, and schedules the next.
func (h *Handle) renewOnce() {
	sent := h.now()
	err := h.renew(h.ctx)
	if errors.Is(err, ErrLost) {
		h.cancel(lostError(fmt.Sprintf("lock %s was lost: "+
			"it has expired, another client released it, or the heap was restored; acquire the lock again", message.Quote(h.name))))
	} else if err != nil {
		wait.Sleep(h.ctx, min(h.ttl/20, maxRetryDelay))
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	if err == nil && h.checkLocked() { // a renewal that succeeds too late cannot revive the context
		h.expiry = sent + h.ttl
	}
	h.renewing = false
	h.schedule()
}

// Name returns the lock's name.
func (h *Handle) Name() string { return h.name }

// Token returns the fencing token. Other systems can refuse a former holder by remembering the largest token that they have seen.
func (h *Handle) Token() uint64 { return h.token }

// Left returns the time before which the lock does not expire, even if no further renewal succeeds.
func (h *Handle) Left() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return max(h.expiry-h.now(), 0)
}

// Context returns a context that ends before the lock can expire, when a renewal finds it gone, and at Unlock. Its
// [context.Cause] then matches [ErrLost]. Its Err and Done read the clock, so they are right even just after a pause of the process.
func (h *Handle) Context() context.Context { return lockContext{h.ctx, h} }

// lockContext is a Handle's context. It checks the clock whenever it is asked, instead of relying on the timer.
type lockContext struct {
	context.Context //nolint:containedctx // it is a context
	h               *Handle
}

func (c lockContext) Done() <-chan struct{} {
	c.h.check()
	return c.Context.Done()
}

func (c lockContext) Err() error {
	c.h.check()
	return c.Context.Err()
}

// Unlock ends the lock's context and releases the lock. It fails with [ErrLost] if the lock had been lost. If it fails otherwise, it
// may be called again, and the lock expires anyway. Further calls do nothing.
//
// ctx may be derived from the lock's context. If ctx has ended or ends with the lock, the release still gets 2 seconds, or more if
// the cluster is far away.
func (h *Handle) Unlock(ctx context.Context) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	h.unlocking.Lock()
	defer h.unlocking.Unlock()
	return h.release(ctx)
}

// release is Unlock for a caller that holds h.unlocking.
func (h *Handle) release(ctx context.Context) error {
	if h.unlocked {
		return nil
	}
	// End the lock's context before the lock is released. If that also ends ctx, or ctx had ended before, use a new one.
	h.cancel(lostError("lock " + message.Quote(h.name) + " was released; acquire it again"))
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		ctx, cancel = h.client.shared.within(context.WithoutCancel(ctx), rpc.CleanupTimeout)
		defer cancel()
	}
	err := h.client.ReleaseLock(ctx, h.name, h.token)
	h.unlocked = err == nil || errors.Is(err, ErrLost)
	return err
}
