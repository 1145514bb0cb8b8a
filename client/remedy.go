package client

import (
	"context"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// remedyTimeout bounds the requests to the launcher that remedy makes for an error text.
const remedyTimeout = 300 * time.Millisecond

// remedy returns advice about nodes that are not working: to heal the faults that were injected there or, if there are none,
// otherwise. otherwise may name commands that need a launcher. remedy works even after ctx has ended.
func (h *Heap) remedy(ctx context.Context, nodes []message.NodeID, otherwise string) string {
	if h.cfg.Faults == nil {
		return otherwise
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), remedyTimeout)
	defer cancel()
	faults, _ := h.cfg.Faults(ctx)
	if injected := health.DescribeFaults(faults, nodes); injected != "" && len(nodes) > 0 {
		return health.InjectedPrefix + injected
	}
	if h.cfg.States != nil {
		if _, err := h.cfg.States(ctx); message.CodeOf(err) == message.Unsupported {
			return "restart the nodes that are down, on their hosts; `status` lists them"
		}
	}
	return otherwise
}
