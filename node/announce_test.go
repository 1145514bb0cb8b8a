package node_test

import (
	"context"
	"testing"
	"time"

	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/company/recovery"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// The founder of a new generation refuses all requests until every node knows that generation.
func TestFounderWaitsForHolders(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
		defer cancel()
		s := testcluster.Private[*recovery.Service](h.Nodes[2])
		const c = 1
		r := &owner.Replica{ID: c, Generation: 1, Replica: 99}
		refused := func() (is bool) {
			m := message.New(message.READ)
			return s.RejectUnannounced(r, m, func(a *message.Message) { is = a.Status == message.NotLeader }) && is
		}
		if refused() {
			t.Error("the node rejects requests although no generation began on it")
		}
		s.BeginGeneration(c, 99)
		if !refused() {
			t.Error("the node serves requests before the generation is announced")
		}
		for refused() && ctx.Err() == nil {
			s.Announce(r)
		}
		if refused() {
			t.Error("the node rejects requests after the generation was announced")
		}
	})
}
