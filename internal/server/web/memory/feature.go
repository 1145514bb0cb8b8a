package memory

import (
	"context"
	"slices"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/message"
)

// Heap is what these routes need of the node's client.
type Heap interface {
	MallocWith(ctx context.Context, size uint64, o client.MallocOptions) (message.Allocation, error)
	MakeBlock(ctx context.Context, size uint64, o client.MallocOptions) (x message.Allocation, created bool, err error)
	Free(ctx context.Context, a message.Addr) error
	Lookup(ctx context.Context, a message.Addr) (message.Allocation, error)
	// Table lists up to limit allocations in address order, starting at from. A shorter result is the last.
	Table(ctx context.Context, from message.Addr, limit int) ([]message.Allocation, error)
	Companies(ctx context.Context) ([]client.Company, error)
	// PinAllocation is Pin for Lookup. It fails if the heap has been restored since the first result.
	PinAllocation(ctx context.Context, a message.Addr) (message.Allocation, error)
	ReadAt(ctx context.Context, p []byte, a message.Addr) error                  // all of p or an error
	Write(ctx context.Context, p []byte, a message.Addr) (client.Written, error) // does not keep p
	CompareAndSwap(ctx context.Context, a message.Addr, old, new uint64) (current uint64, swapped bool, err error)
	FetchAdd(ctx context.Context, a message.Addr, delta uint64) (old uint64, err error)
}

// Feature returns the package's routes and their schemas.
func Feature() web.Feature {
	return web.Feature{
		Routes: slices.Concat(allocationRoutes(), memoryRoutes()),
		TypeNames: map[string]string{
			"message.Allocation":       "Allocation",
			"message.Block":            "Block",
			"memory.mallocResult":      "MallocResult",
			"memory.makeBlockResult":   "MakeBlockResult",
			"memory.allocationPage":    "AllocationPage",
			"memory.allocationDetails": "AllocationDetails",
			"memory.allocationCompany": "AllocationCompany",
			"memory.writeResult":       "WriteResult",
			"memory.swapResult":        "CompareAndSwapResult",
			"memory.addResult":         "FetchAddResult",
		},
	}
}
