package client

import (
	"context"

	origin "dmalloc/internal/sys/caller"
	"dmalloc/message"
)

// identifyUser records in m the user on whose behalf it is sent, which decides access to protected memory. Only the client inside
// a node does that, because it serves many users. Nodes identify all other clients by their connections.
func (h *Heap) identifyUser(ctx context.Context, m *message.Message) {
	if inNode := h.cfg.Runs != nil; inNode {
		m.Caller = message.Caller(origin.From(ctx).Identity())
	}
}
