//go:build long

package e2e

import (
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// expectFormat6Cluster reads everything that the released cluster stored.
func expectFormat6Cluster(t *testing.T, l *live) {
	t.Helper()
	ctx, heap := t.Context(), l.dial(0)
	expectLaterChanges(t, l)
	expectFormat6Data(t, l)

	for _, g := range format6Generations {
		name := g.prefix + "-lock"
		// A new leader starts a lock's TTL again, so the lock lasts at least until its deadline, and may be held after it.
		held, err := heap.GetLock(ctx, name)
		atLeast := time.Until(time.Unix(g.lockDeadline, 0)) - 2*time.Second // the deadline is rounded
		expired := message.CodeOf(err) == message.Missing && atLeast < 0
		if !expired && (err != nil || held.Holder != "alice" || held.Token != g.token || held.Left < atLeast) {
			t.Errorf("%s is %+v (error %v), but alice held it with token %d for another %v", name, held, err, g.token, atLeast)
		}
		_ = heap.ReleaseLock(ctx, name, g.token) // it may have expired
		if next, err := heap.AcquireLock(ctx, name, client.LockOptions{Wait: client.NoWait}); err != nil || next.Token <= g.token {
			t.Errorf("the token of %s after %d is %d (error %v)", name, g.token, next.Token, err)
		}

		pages := g.prefix + "-pages"
		pager, err := heap.AcquireLock(ctx, "pager:"+pages, client.LockOptions{TTL: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		if batch, err := heap.PollPager(ctx, pages, pager.Token, client.PagerPoll{}); err != nil || string(batch.Options) != `{"greeting":"hello"}` {
			t.Errorf("the pager of %s gets the options %s (error %v)", pages, batch.Options, err)
		}
	}
}
