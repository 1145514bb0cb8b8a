package wait

import (
	"context"
	"time"
)

type allowanceKey struct{}

// WithAllowance returns a context whose work may take longer than usual, because it waits for slow networks or disks. allowance
// returns by how much.
func WithAllowance(ctx context.Context, allowance func() time.Duration) context.Context {
	return context.WithValue(ctx, allowanceKey{}, allowance)
}

// Extend adds the context's allowance, if it has one, to a timeout that was chosen for a fast cluster.
func Extend(ctx context.Context, timeout time.Duration) time.Duration {
	if allowance, _ := ctx.Value(allowanceKey{}).(func() time.Duration); allowance != nil {
		return max(timeout, timeout+allowance()) // max guards against overflow, because a huge timeout may stand for no limit
	}
	return timeout
}

// Within is context.WithTimeout for work that waits for other nodes. It adds the context's allowance to the timeout.
func Within(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, Extend(ctx, timeout))
}
