package wait

import "context"

type progressKey struct{}

// WithProgress returns a context in which long work reports its progress by calling report, which must be safe for concurrent use.
func WithProgress(ctx context.Context, report func(format string, args ...any)) context.Context {
	return context.WithValue(ctx, progressKey{}, report)
}

// Report describes the progress of long work to the caller, if it has asked for that with WithProgress.
func Report(ctx context.Context, format string, args ...any) {
	if report, ok := ctx.Value(progressKey{}).(func(string, ...any)); ok {
		report(format, args...)
	}
}
