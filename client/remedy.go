package client

import (
	"cmp"
	"context"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// remedyTimeout bounds the requests to the launcher that remedy makes for an error text.
const remedyTimeout = 300 * time.Millisecond

// remedy returns advice about the known problems of some nodes. If none is known, it returns fallback, which must therefore not
// assume that a node is down or that there is a launcher. remedy works even after ctx has ended.
func (h *Heap) remedy(ctx context.Context, nodes []message.NodeID, fallback string) string {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), remedyTimeout)
	defer cancel()

	// The advice is optional, so errors of the launcher are ignored.
	var faults []Fault
	if h.cfg.Faults != nil {
		faults, _ = h.cfg.Faults(ctx)
	}
	states := map[message.NodeID]string{}
	if h.cfg.States != nil {
		processes, _ := h.cfg.States(ctx)
		for _, p := range processes {
			states[p.ID] = p.State
		}
	}
	return cmp.Or(health.Advice(nodes, states, faults), fallback)
}
