package integration_test

import (
	"strings"
	"testing"
	"time"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

func TestClientRefusesAnotherCluster(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, ctx := testcluster.New(t, 3), t.Context() // without a deadline, the client must give up by itself
		h := c.Dial(0)
		a := testcluster.Must[message.Allocation](t)(h.Malloc(ctx, 8)).Address
		c.Kill(0, 1, 2)
		time.Sleep(time.Second)
		other := c.Impostor()
		theirs := other.Dial(0)
		if b := testcluster.Must[message.Allocation](t)(theirs.Malloc(ctx, 8)).Address; b != a {
			t.Fatalf("the clusters have allocated %s and %s, but the test needs one address", a, b)
		}
		_, err := h.FetchAdd(ctx, a, 1)
		if message.CodeOf(err) != message.Unavailable || !strings.Contains(err.Error(), "another cluster now answers at the addresses of nodes 0, 1 and 2; nothing was changed") {
			t.Errorf("a change for the first cluster ended with %v", err)
		}
		if n := testcluster.Must[uint64](t)(theirs.FetchAdd(ctx, a, 0)); n != 0 {
			t.Errorf("the other cluster's word has become %d", n)
		}

		other.Kill(0, 1, 2)
		for id := range message.NodeID(3) {
			c.Restart(id)
		}
		c.AwaitStart()
		if _, err := h.FetchAdd(ctx, a, 1); err != nil {
			t.Errorf("after the first cluster has returned: %v", err)
		}
	})
}

// A client may learn of a new company before one of its owners does. That owner's reply must let it try again.
func TestUnknownCompanyIsNotFinal(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		m := message.New(message.TABLE)
		m.Company = 9
		a, err := testcluster.New(t, 1).Dial(0).Ask(t.Context(), 0, m)
		if err == nil {
			err = a.Err()
		}
		if message.CodeOf(err) != message.Stale {
			t.Errorf("got %v (%s), want %s", err, message.CodeOf(err), message.Stale)
		}
	})
}
