package stall

import "context"

type callerKey struct{}

// caller is the remote client on whose behalf a context's work is done.
type caller struct {
	waiting func() bool
	cancel  context.CancelFunc
}

// WithCaller returns a context for work on behalf of a remote caller. The caller may give up without this process noticing immediately,
// for example during a stall. waiting reports whether the caller is still waiting; CallerWaiting calls it.
func WithCaller(ctx context.Context, waiting func() bool) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	return WithCallerCancel(ctx, cancel, waiting), cancel
}

// WithCallerCancel returns a context for work on behalf of a remote caller, as WithCaller does, where ctx can already be canceled.
// cancel must be the function that cancels it.
func WithCallerCancel(ctx context.Context, cancel context.CancelFunc, waiting func() bool) context.Context {
	return context.WithValue(ctx, callerKey{}, caller{waiting, cancel})
}

// CallerWaiting reports whether the caller is still waiting for the work done under ctx. If it returns false, ctx is done. Call it
// before sending any message that may change state.
func CallerWaiting(ctx context.Context) bool {
	if a, ok := ctx.Value(callerKey{}).(caller); ok && !a.waiting() {
		a.cancel()
	}
	return ctx.Err() == nil
}
