package stub

import (
	"context"

	"dmalloc/message"
)

// Lookup asks the cluster, because a fake transaction has no allocations of its own.
func (t *Transaction) Lookup(ctx context.Context, a message.Addr) (message.Allocation, error) {
	return t.f.Lookup(ctx, a)
}

// Named asks the cluster too.
func (t *Transaction) Named(ctx context.Context, name string) (message.Addr, error) {
	return t.f.Named(ctx, name)
}
