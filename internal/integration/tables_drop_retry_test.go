package integration_test

import (
	"testing"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// The directory stores its refusal of a drop that somebody else has finished. A retry must succeed all the same.
func TestRetryOfAnOvertakenDrop(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, ctx, key := testcluster.New(t, 1), t.Context(), message.ClientID{1}
		first, other := c.Dial(0), c.Dial(0)
		makeTable(ctx, t, first, "t")
		overtaken, retried := false, false
		first.SetTrace(func(e client.Event) {
			switch {
			case e.Message == nil:
			case e.Message.Op == message.TABLEDROP && !overtaken:
				overtaken = true
				check(t, other.DropTable(ctx, "t"))
			case e.Message.Op == message.RECORD && overtaken && !retried: // before the first attempt stores its result
				retried = true
				check(t, other.Idempotent(key).DropTable(ctx, "t"))
			}
		})
		check(t, first.Idempotent(key).DropTable(ctx, "t"))
		if !retried {
			t.Error("the drop was not retried")
		}
	})
}
