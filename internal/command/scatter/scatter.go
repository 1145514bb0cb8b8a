package scatter

import (
	"context"

	"dmalloc/internal/core/cluster/packing"
)

type key struct{}

// Allocations returns a context whose allocations are scattered.
func Allocations(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// Grouping returns which companies an allocation with this context fills one after another.
func Grouping(ctx context.Context) packing.Grouping {
	if ctx.Value(key{}) != nil {
		return packing.ByOwners
	}
	return packing.ByHosts
}
