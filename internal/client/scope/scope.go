package scope

import (
	"context"

	"dmalloc/internal/core/snapshots/past"
	"dmalloc/message"
)

// Key is the context key of the transaction or snapshot.
type Key struct{}

// ErrRefused is the error of a call that cannot take part in the scope of its context.
var ErrRefused = message.Errorf(message.InvalidArgument,
	"this call cannot be used with the transaction or snapshot in its context; nothing was changed; to run it separately, pass a context that has neither")

// Active reports whether ctx carries a transaction or a snapshot.
func Active(ctx context.Context) bool { return ctx.Value(Key{}) != nil }

// Refuse returns ErrRefused if ctx carries a transaction or a snapshot.
func Refuse(ctx context.Context) error {
	if Active(ctx) {
		return ErrRefused
	}
	return nil
}

// Without returns a context with the deadline and the other values of ctx, and no transaction or snapshot.
func Without(ctx context.Context) context.Context {
	if !Active(ctx) {
		return ctx
	}
	return context.WithValue(ctx, Key{}, nil)
}

// Snapshot returns the snapshot that ctx carries, or nil.
func Snapshot(ctx context.Context) *past.Heap {
	p, _ := ctx.Value(Key{}).(*past.Heap)
	return p
}

// ErrSnapshot is the error of a change whose context carries a snapshot.
var ErrSnapshot = message.Errorf(message.InvalidArgument, "snapshots are read-only; restore the snapshot to change its data")
