package integration_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

func expectLocksHeld(ctx context.Context, t *testing.T, h *client.Heap, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := h.AcquireLock(ctx, name, client.LockOptions{Wait: client.NoWait}); message.CodeOf(err) != message.Taken {
			t.Fatalf("acquiring lock %s: %v, want taken", name, err)
		}
	}
	for _, v := range ok(h.Verify(ctx, message.LockCompany, false))(t) {
		if v.Wrong != "" {
			t.Error(v.Wrong)
		}
	}
}

// The snapshot lacks one lock, and has the other with a shorter TTL than its present holder relies on.
func TestRestoreKeepsHeldLocks(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c, ctx := testcluster.New(t, 3, testcluster.Companies(1)), testContext(t)
		h := c.Dial(0).Heap
		brief := ok(h.AcquireLock(ctx, "longer", client.LockOptions{TTL: 2 * time.Second}))(t)
		id := ok(h.Snap(ctx, ""))(t).ID
		check(t, h.ReleaseLock(ctx, "longer", brief.Token))

		const ttl = time.Minute
		names, begin := []string{"later", "longer"}, time.Now()
		for _, name := range names {
			ok(h.AcquireLock(ctx, name, client.LockOptions{TTL: ttl, Holder: "present"}))(t)
		}
		for range 2 {
			ok(h.Restore(ctx, id))(t)
			expectLocksHeld(ctx, t, h, names...)
		}

		c.Kill(0, 1, 2)
		for _, n := range []*node.Node{c.Start(0), c.Start(1), c.Start(2)} {
			c.Ready(n)
		}
		h = c.Dial(0).Heap
		expectLocksHeld(ctx, t, h, names...)
		for _, name := range names {
			if got := ok(h.GetLock(ctx, name))(t); got.Holder != "present" {
				t.Errorf("lock %s is held by %q, want present", name, got.Holder)
			}
		}

		ok(h.AcquireLock(ctx, "longer", client.LockOptions{}))(t)
		if waited := time.Since(begin); waited < ttl {
			t.Errorf("the lock was granted again after %v, within its holder's TTL of %v", waited, ttl)
		}
		ok(h.AcquireLock(ctx, "later", client.LockOptions{}))(t)
	})
}

func TestRestoreKeepsLocksOnFullHeap(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, ctx := testcluster.NewSmallLive(t)
		h := c.Heap()
		for size := uint64(1 << 20); size > 0; {
			if _, err := h.Malloc(ctx, size); err != nil {
				size /= 2
			}
		}
		id := ok(h.Snap(ctx, ""))(t).ID
		acquire(t, h, "later")
		ok(h.Restore(ctx, id))(t)
		expectLocksHeld(ctx, t, h, "later")
		ok(h.Restore(ctx, ok(h.Snap(ctx, ""))(t).ID))(t)
		expectLocksHeld(ctx, t, h, "later")
	})
}

func TestSalvageHasTheLocksThatARestoreKept(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, ctx := testcluster.New(t, 3, testcluster.Companies(1)), testContext(t)
		h := c.Dial(0).Heap
		id := ok(h.Snap(ctx, ""))(t).ID
		acquire(t, h, "later")
		check(t, c.KillRestore(ctx, id, testcluster.RestoreCommitted))
		c.Kill(0, 1, 2)
		restored, _ := salvaged(t, c, 0, 1, 2)
		expectLocksHeld(ctx, t, restored, "later")
	})
}

func TestRestoreOfManyLocks(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.New(t, 1, testcluster.Companies(1)).Dial(0).Heap, testContext(t)
		id := ok(h.Snap(ctx, ""))(t).ID
		const twoPages = 1001
		for i := range twoPages {
			ok(h.AcquireLock(ctx, fmt.Sprintf("%04d", i), client.LockOptions{TTL: time.Hour, Holder: "x"}))(t)
		}
		ok(h.Restore(ctx, id))(t)
		expectLocksHeld(ctx, t, h, "0000", "1000")

		holder := strings.Repeat("x", 255)
		for i := range message.MaxHeldLocksBytes / len(holder) {
			ok(h.AcquireLock(ctx, fmt.Sprint("large", i), client.LockOptions{TTL: time.Hour, Holder: holder}))(t)
		}
		token := acquire(t, h, "kept")
		if _, err := h.Restore(ctx, id); message.CodeOf(err) != message.OutOfMemory {
			t.Errorf("a restore with too many locks: %v, want out_of_memory", err)
		}
		check(t, h.ReleaseLock(ctx, "kept", token))
	})
}
