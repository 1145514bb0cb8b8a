package memory

import (
	"slices"

	"dmalloc/internal/server/web"
)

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
