package client

import (
	"context"
	"time"

	"dmalloc/internal/core/health"
	"dmalloc/message"
)

// remedyTime is how long the launcher may take to say what it broke on purpose, for the text of an error.
const remedyTimeout = 300 * time.Millisecond

// remedy says what to do about nodes that do not do their work: to end the faults that were made there on purpose or, if there
// are none, what otherwise helps. otherwise may name commands that need a launcher. ctx may be over.
func (h *Heap) remedy(ctx context.Context, nodes []message.NodeID, otherwise string) string {
	if h.cfg.Faults == nil {
		return otherwise
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), remedyTimeout)
	defer cancel()
	faults, _ := h.cfg.Faults(ctx)
	if injected := health.OnPurpose(faults, nodes); injected != "" && len(nodes) > 0 {
		return health.InjectedPrefix + injected
	}
	if h.cfg.States != nil {
		if _, err := h.cfg.States(ctx); message.CodeOf(err) == message.Unsupported {
			return "restart the nodes that are down, on their hosts; `status` lists them"
		}
	}
	return otherwise
}
