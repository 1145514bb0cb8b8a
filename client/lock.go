package client

import (
	"context"

	"dmalloc/client/locks"
	"dmalloc/internal/client/idempotency"
	"dmalloc/message"
)

// The types of package [locks], which documents them.
type (
	LockOptions   = locks.Options
	LockInfo      = locks.Info
	LockHeldError = locks.HeldError
)

// The limits and defaults of package [locks].
const (
	NoWait         = locks.NoWait
	DefaultLockTTL = locks.DefaultTTL
	MinLockTTL     = locks.MinTTL
	MaxLockTTL     = locks.MaxTTL
	MaxLockName    = locks.MaxName
	MaxLockList    = locks.MaxList
	MaxLockWaiters = locks.MaxWaiters
)

// ErrLockLost matches, with errors.Is, the error of a call whose token no longer holds its lock. The call has changed nothing.
var ErrLockLost = locks.ErrLost

// Lock is a held lock that renews itself until Unlock, or until its connection is closed. [locks.Handle] documents its other methods.
type Lock struct {
	*locks.Handle
	heap *Heap
}

// Lock acquires a lock like AcquireLock, and keeps renewing it. ctx limits only the acquisition. It refuses an idempotency key.
func (h *Heap) Lock(ctx context.Context, name string, o LockOptions) (*Lock, error) {
	if err := idempotency.Refuse(h.RPC, "Lock, unlike AcquireLock,"); err != nil {
		return nil, err
	}
	handle, err := locks.Hold(ctx, h.LockClient, name, o)
	if err != nil {
		return nil, err
	}
	return &Lock{handle, h.base}, nil // the Lock outlives this request, so it must not use the request's key
}

// Atomically is [Heap.Atomically] for a transaction that commits only while the lock is held. Once the lock is lost or released,
// it fails with [ErrLockLost].
func (l *Lock) Atomically(ctx context.Context, f func(tx *Tx) error) error {
	return l.heap.Atomically(ctx, func(tx *Tx) error {
		if held := l.Context(); held.Err() != nil { // that context ends when the lock is lost or released
			return context.Cause(held)
		}
		if err := l.heap.RequireLock(tx, l.Name(), l.Token()); err != nil {
			return err
		}
		return f(tx)
	})
}

// lostLock returns ErrLockLost if a transaction that has failed with a conflict requires a lock that is gone. A token never becomes
// valid again, so retries would be in vain.
func (tx *Tx) lostLock() error {
	for i := range tx.items {
		name, token, ok := locks.Required(&tx.items[i].Item) // ok if RequireLock has added this item
		if !ok {
			continue
		}
		current, err := tx.h.GetLock(tx.ctx, name)
		released := message.CodeOf(err) == message.Missing
		takenOver := err == nil && current.Token != token
		if released || takenOver {
			return locks.Lost(name, token)
		}
	}
	return nil
}
