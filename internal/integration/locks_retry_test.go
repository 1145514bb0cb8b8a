package integration_test

import (
	"context"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// The first attempt is refused, finds the lock released, takes it, and ends before it has stored its outcome. The retry gets the
// stored refusal while someone else has the lock. It must go on to the stored success.
func TestRetriedAcquisitionFindsItsSecondStep(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, ctx := testcluster.New(t, 3), t.Context()
		h, other := c.Dial(0), c.Dial(1)
		options := client.LockOptions{TTL: time.Hour, Wait: client.NoWait}
		held := ok(other.AcquireLock(ctx, "job", options))(t)

		id := newClientID()
		first, interrupt := context.WithCancel(ctx)
		defer interrupt()
		changes := 0
		h.SetTrace(func(e client.Event) {
			switch m := e.Message; {
			case m == nil:
			case m.Op == message.CHANGE:
				changes++
			case changes == 1 && m.Status == message.Conflict:
				check(t, other.ReleaseLock(ctx, "job", held.Token))
			case changes == 2 && m.Op == message.OK:
				interrupt()
			}
		})
		if _, err := h.Idempotent(id).AcquireLock(first, "job", options); message.CodeOf(err) != message.Canceled {
			t.Fatalf("the first attempt returned %v, want canceled", err)
		}
		h.SetTrace(nil)
		won := ok(other.GetLock(ctx, "job"))(t).Token
		check(t, other.ReleaseLock(ctx, "job", won))
		ok(other.AcquireLock(ctx, "job", options))(t)

		if got, err := h.Idempotent(id).AcquireLock(ctx, "job", options); err != nil || got.Token != won {
			t.Errorf("the retry returned token %d and error %v, want token %d", got.Token, err, won)
		}
	})
}

// One attempt waits for the lock while another one is refused. The first must not take the lock afterwards.
func TestRefusedAcquisitionStopsItsOtherAttempts(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, ctx, id := testcluster.New(t, 1), t.Context(), newClientID()
		other, results := c.Dial(0), make(chan error)
		options := client.LockOptions{TTL: time.Hour, Wait: 3 * time.Second}
		held := ok(other.AcquireLock(ctx, "job", options))(t)
		for range 2 {
			h := c.Dial(0)
			h.SetTrace(func(e client.Event) {
				if m := e.Message; m != nil && m.Op == message.OK && m.Company == message.LockCompany && m.Seq != 0 && m.Status == message.Done {
					t.Errorf("a refused request has changed the lock: %v", m)
				}
			})
			go func() { _, err := h.Idempotent(id).AcquireLock(ctx, "job", options); results <- err }()
			time.Sleep(2 * time.Second)
		}
		first := <-results
		check(t, other.ReleaseLock(ctx, "job", held.Token))
		if second := <-results; message.CodeOf(first) != message.Taken || message.CodeOf(second) != message.Taken {
			t.Errorf("the attempts returned %v and %v, want taken", first, second)
		}
	})
}
