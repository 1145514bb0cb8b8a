package keydrill

import (
	"context"
	"errors"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

const (
	counterKey = "n"
	holders    = 3

	shortLockTTL = 300 * time.Millisecond // of a holder that will freeze or renew
	lockTTL      = 2 * time.Second
	// longestFreeze ends a freeze during which no other holder gets to write.
	longestFreeze = 3 * time.Second
)

// holdLock increments the counter once under the lock (KEYDRILL1). The holders take turns at the ways of doing so.
func (a *actor) holdLock(int) {
	switch (a.number + len(a.tenures)) % 8 {
	case 0:
		a.incrementFrozen()
	case 1:
		a.incrementRenewed()
	default:
		a.incrementManaged()
	}
}

func (w *Workload) lockName() string { return w.table }

// acquire takes the lock without automatic renewal, and reads the counter. It returns nil if it did not get the lock.
func (a *actor) acquire() (t *tenure, read bool) {
	var info client.LockInfo
	call, err := a.call(func(ctx context.Context, h *client.Heap) (err error) {
		info, err = h.AcquireLock(ctx, a.w.lockName(), client.LockOptions{TTL: shortLockTTL})
		return err
	})
	if err != nil {
		return nil, false
	}
	t = &tenure{token: info.Token, acquire: call, deadline: call.start + shortLockTTL, release: Never}
	return t, a.readCounter(t)
}

// readCounter reads outside any transaction, so that only the lock protects the increment.
func (a *actor) readCounter(t *tenure) bool {
	_, err := a.call(func(ctx context.Context, h *client.Heap) (err error) {
		t.counter, err = a.w.typed(h).Get(ctx, counterKey)
		return err
	})
	return err == nil
}

// incrementFrozen stops between its read and its write, as a process does in a long garbage collection or under SIGSTOP. It goes
// on when another holder has incremented the counter, so its own write would undo that increment.
func (a *actor) incrementFrozen() {
	t, read := a.acquire()
	if t == nil {
		return
	}
	if read {
		limit := a.w.now() + longestFreeze
		for a.w.lastWriter.Load() <= t.token && a.w.now() < limit && a.w.running() {
			a.sleep(a.w.cfg.Pause)
		}
		a.sleepUntil(t.acquire.end + shortLockTTL)
		t.frozen = true
		a.increment(t)
	}
	a.release(t)
}

// incrementRenewed renews the lock at about its deadline, and writes after that deadline (KEYDRILL2).
func (a *actor) incrementRenewed() {
	t, read := a.acquire()
	if t == nil {
		return
	}
	a.sleepUntil(t.acquire.end + shortLockTTL - a.lead())
	call, err := a.call(func(ctx context.Context, h *client.Heap) error {
		return h.RenewLock(ctx, a.w.lockName(), t.token, lockTTL)
	})
	if err == nil {
		t.deadline, t.renewed = call.start+lockTTL, true
	}
	if read {
		a.sleepUntil(t.acquire.end + shortLockTTL + afterDeadline)
		a.increment(t)
	}
	a.release(t)
}

func (a *actor) increment(t *tenure) {
	var err error
	t.write, err = a.call(func(ctx context.Context, h *client.Heap) error {
		return h.Atomically(ctx, func(tx *client.Tx) error {
			if err := h.RequireLock(tx, a.w.lockName(), t.token); err != nil {
				return err
			}
			return a.w.typed(h).Put(tx, counterKey, t.counter+1)
		})
	})
	t.outcome = outcomeOf(err)
}

func outcomeOf(err error) outcome {
	switch {
	case err == nil:
		return committed
	case errors.Is(err, client.ErrLockLost):
		return fenced
	}
	return unknown
}

func (a *actor) release(t *tenure) {
	call, _ := a.call(func(ctx context.Context, h *client.Heap) error { // if it fails, the lock expires
		return h.ReleaseLock(ctx, a.w.lockName(), t.token)
	})
	t.release = call.start
	a.record(t)
}

// incrementManaged uses the lock as Go programs should: it renews itself, and Atomically requires its token.
func (a *actor) incrementManaged() {
	var (
		lock  *client.Lock
		table *client.Table[string, int64]
	)
	call, err := a.call(func(ctx context.Context, h *client.Heap) (err error) {
		table = a.w.typed(h)
		lock, err = h.Lock(ctx, a.w.lockName(), client.LockOptions{TTL: lockTTL})
		return err
	})
	if err != nil {
		return
	}
	t := &tenure{token: lock.Token(), acquire: call, deadline: call.start + lockTTL}
	if a.readCounter(t) {
		t.write, err = a.call(func(ctx context.Context, _ *client.Heap) error {
			return lock.Atomically(ctx, func(tx *client.Tx) error { return table.Put(tx, counterKey, t.counter+1) })
		})
		if t.outcome = outcomeOf(err); t.outcome == fenced && lock.Context().Err() != nil {
			t.outcome = notSent // the lock gives up before its deadline, by design
		}
	}
	call, _ = a.call(func(ctx context.Context, _ *client.Heap) error { return lock.Unlock(ctx) }) // if it fails, the lock expires
	t.release = call.start
	a.record(t)
}

func (a *actor) record(t *tenure) {
	a.tenures = append(a.tenures, *t)
	w := a.w
	w.mu.Lock()
	defer w.mu.Unlock()
	f := &w.figures
	f.Locks++
	switch t.outcome {
	case committed:
		f.Increments++
		w.lastWriter.Store(max(w.lastWriter.Load(), t.token))
	case fenced:
		f.Fenced++
	}
	if t.frozen {
		f.Frozen++
	}
	if t.renewed {
		f.Renewals++
	}
}

// freeLock releases the lock if an unanswered request or a wrong clock has left it held.
func (w *Workload) freeLock(ctx context.Context, h *client.Heap) error {
	info, err := h.GetLock(ctx, w.lockName())
	if err == nil {
		err = h.ReleaseLock(ctx, w.lockName(), info.Token)
	}
	if message.CodeOf(err) == message.Missing || errors.Is(err, client.ErrLockLost) {
		return nil
	}
	return err
}
