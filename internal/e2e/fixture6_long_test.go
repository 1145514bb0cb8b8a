//go:build long

package e2e

import (
	"testing"
	"time"

	"dmalloc/client"
)

// expectFormat6Cluster reads everything that the released cluster stored.
func expectFormat6Cluster(t *testing.T, l *live) {
	t.Helper()
	ctx, heap := t.Context(), l.dial(0)
	expectLaterChanges(t, l)
	expectFormat6Data(t, l)

	for _, g := range format6Generations {
		name := g.prefix + "-lock"
		expectDeadline(t, name, g.lockDeadline, func() (time.Duration, error) {
			held, err := heap.GetLock(ctx, name)
			if err == nil && (held.Holder != "alice" || held.Token != g.token) {
				t.Errorf("%s is %+v, but alice held it with token %d", name, held, g.token)
			}
			return held.Left, err
		})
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
