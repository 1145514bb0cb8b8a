package stall

import "context"

type callerKey struct{}

// asker is who a request is done for.
type caller struct {
	waiting func() bool
	cancel  context.CancelFunc
}

// For returns a context for what is done for somebody else, who may give up without this process noticing at once, as while it
// stands still. waits says whether they still wait.
func For(ctx context.Context, waiting func() bool) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	return With(ctx, cancel, waiting), cancel
}

// With is For where the caller already has a function that cancels ctx.
func With(ctx context.Context, cancel context.CancelFunc, waiting func() bool) context.Context {
	return context.WithValue(ctx, callerKey{}, caller{waiting, cancel})
}

// Waited says whether somebody still waits for what is done under ctx. If not, ctx has ended when it returns. Ask before each
// message that may change something.
func Waited(ctx context.Context) bool {
	if a, ok := ctx.Value(callerKey{}).(caller); ok && !a.waiting() {
		a.cancel()
	}
	return ctx.Err() == nil
}
