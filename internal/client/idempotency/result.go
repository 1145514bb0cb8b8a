package idempotency

import (
	"context"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/command/multistep"
)

// A change that cannot be replayed from the companies' stored replies ends by storing its result in the directory, and a retry
// begins by looking for that.

const resultLabel = "result"

// EarlierResult returns the result that an earlier attempt has stored with StoreResult, if there is one. Without a key there is none.
func EarlierResult[T any](ctx context.Context, cl *rpc.Client) (v T, found bool, err error) {
	if cl.Key() == nil {
		return v, false, nil
	}
	return Recall[T](ctx, cl, resultLabel)
}

// StoreResult makes a change, and returns the first final outcome that it has had in any attempt. Without a key it only makes the
// change.
func StoreResult[T any](ctx context.Context, cl *rpc.Client, change func() (T, error)) (T, error) {
	v, err := change()
	if !IsFinal(err) { // nothing is stored, and the error already describes the state of the change
		return v, err
	}

	// If the outcome cannot be stored, the change has been made all the same, so the error must not say that nothing was changed.
	v, err = Pin(ctx, cl, resultLabel, Lookup[T]{Value: v, Err: err})
	return v, multistep.Interrupted(err, multistep.OutcomeUnknown)
}
