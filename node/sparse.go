package node

import (
	"context"
	"slices"

	"dmalloc/internal/preload/ctlsock"
	"dmalloc/message"
)

// answerSparse handles SPARSE by passing it to this node's mapd, which checks that the mapping admits the caller.
func answerSparse(n *Node, m *message.Message, reply func(*message.Message)) {
	request := *m
	request.Data = slices.Clone(m.Data) // the node's own client reuses its buffer once it stops waiting

	n.runSlow(&request, reply, queryTimeout, func(ctx context.Context) (*message.Message, error) {
		return ctlsock.RelaySparse(ctx, ctlsock.Path(n.cfg.Settings.Cluster, n.cfg.ID), &request)
	})
}
