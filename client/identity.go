package client

import (
	"context"

	origin "dmalloc/internal/sys/caller"
	"dmalloc/message"
)

// stateCaller notes in m for whom a node's own client sends it. Nodes identify all other clients by their connections.
func (h *Heap) stateCaller(ctx context.Context, m *message.Message) {
	if h.cfg.Runs != nil {
		m.Caller = message.Caller(origin.From(ctx).Identity())
	}
}
