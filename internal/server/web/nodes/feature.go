package nodes

import (
	"slices"

	"dmalloc/internal/server/web"
)

// Feature returns the package's routes and their schemas.
func Feature() web.Feature {
	return web.Feature{
		Routes: slices.Concat(memberRoutes(), controlRoutes(), faultRoutes(), monkeyRoutes()),
		TypeNames: map[string]string{
			"message.Removal":     "RemoveNodeResult",
			"nodes.stopResult":    "StopNodeResult",
			"nodes.startResult":   "StartNodeResult",
			"admin.Successor":     "LeaderFailover",
			"health.Fault":        "Fault",
			"nodes.faultList":     "FaultList",
			"nodes.healedList":    "HealResult",
			"nodes.corruptResult": "CorruptNodeResult",
			"message.Flip":        "BitFlip",
			"message.MemoryFlip":  "MemoryFlip",
			"message.Monkey":      "ChaosMonkeyStatus",
		},
		// The fault `drop replies` spares these routes, because users need their responses to end the fault.
		NeverDropped: []string{"/v1/faults", "/v1/nodes", "/v1/monkey"},
	}
}
