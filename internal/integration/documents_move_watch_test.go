package integration_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// While a slot is leaving a company, reads cannot confirm that one of its documents is gone. A watcher must back off.
func TestWatchBacksOffDuringAMove(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, ctx := testcluster.New(t, 1, testcluster.Companies(2)), t.Context()
		mover, watcher := c.Dial(0), c.Dial(0)
		ok(mover.MakeNamespace(ctx, "n", message.Pager{}))(t)
		was := ok(mover.PutDocument(ctx, "n/d", &client.Document{}, client.AnyVersion))(t)
		check(t, mover.DropDocument(ctx, "n/d", client.AnyVersion))
		home := ok(mover.TablePlace(ctx, "n", "d"))(t)
		var requests atomic.Int64
		watcher.SetTrace(func(e client.Event) {
			if e.Message != nil && e.Message.Op == message.GET {
				requests.Add(1)
			}
		})
		mover.SetTrace(func(e client.Event) {
			if e.Message == nil || e.Message.Op != message.CHANGE || e.Message.Txn.IsZero() { // the decision, which follows PREPARE
				return
			}
			for range 8 { // advance both logs
				ok(watcher.Malloc(ctx, 8))(t)
			}
			brief, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
			defer cancel()
			_ = watcher.WatchDocuments(brief, []client.Seen{{Name: "n/d", Hash: was.Hash, Rev: was.Rev}}, func(client.DocumentEvent) error { return nil })
			mover.SetTrace(nil)
		})
		check(t, mover.MoveSlots(ctx, "n", ok(mover.Decided(ctx))(t).Table("n").SlotsOf(home), 3-home))
		if n := requests.Load(); n < 2 || n > 30 {
			t.Errorf("the watcher read %d times in half a second, expected a few", n)
		}
	})
}
