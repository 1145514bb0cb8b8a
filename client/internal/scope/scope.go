package scope

import (
	"context"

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
