package node

import (
	"context"
	"testing"
	"time"

	"dmalloc/internal/server/owner"
	"dmalloc/message"
)

// The founder of a new generation refuses all requests until every node has heard of that generation.
func TestFounderWaitsForHolders(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 3, -1)
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	n := h.nodes[2]
	const c = 1
	r := &owner.Replica{ID: c, Generation: 1, Replica: 99}
	refused := func() (is bool) {
		m := message.New(message.READ)
		return n.quiet(r, m, func(a *message.Message) { is = a.Status == message.NotLeader }) && is
	}
	if refused() {
		t.Error("nothing began here, and it refuses")
	}
	n.unheard.begin(c, 99)
	if !refused() {
		t.Error("nobody has heard, and it answers")
	}
	for refused() && ctx.Err() == nil {
		n.cry(r)
	}
	if refused() {
		t.Error("all have heard, and it refuses")
	}
}
