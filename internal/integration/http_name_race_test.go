package integration_test

import (
	"strings"
	"sync/atomic"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Between the two steps of the request, the name gets a new allocation, and another one takes its address.
func TestAllocationOfANameThatMoves(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, ctx := testcluster.NewAPI(t, 1), t.Context()
		conn := c.Dial(0)
		a := ok(conn.MallocNamed(ctx, 64, "x"))(t).Address
		var moved atomic.Bool
		c.Heap().SetTrace(func(e client.Event) {
			if e.Message != nil && e.Message.Op == message.DUMP && !moved.Swap(true) {
				check(t, conn.Free(ctx, a))
				if other := ok(conn.Malloc(ctx, 64))(t); other.Address != a {
					t.Errorf("%s was not reused", a)
				}
				ok(conn.MallocNamed(ctx, 77, "x"))(t)
			}
		})
		if got := c.Send(0, "GET /v1/allocations/x").Body.String(); !strings.Contains(got, `"size":77`) {
			t.Errorf("got %s", got)
		}
	})
}
