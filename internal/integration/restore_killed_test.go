package integration_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

func expectVerdictPart(t *testing.T, h *client.Conn, want string) {
	t.Helper()
	if got := ok(h.Status(t.Context()))(t).Verdict; !strings.Contains(got, want) {
		t.Errorf("the verdict is %q, want %q", got, want)
	}
}

func TestKilledRestoreReleasesWrites(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, ctx := testcluster.New(t, 3), testContext(t)
		h := c.Dial(0)
		x := ok(h.Malloc(ctx, 8))(t)
		write := func(limit time.Duration) error {
			ctx, cancel := context.WithTimeout(ctx, limit)
			defer cancel()
			_, err := h.FetchAdd(ctx, x.Address, 1)
			return err
		}
		check(t, c.KillRestore(ctx, ok(h.Snap(ctx, ""))(t).ID, testcluster.RestoreFrozen))
		if err := write(1500 * time.Millisecond); err == nil || !strings.Contains(err.Error(), "restore has paused writes") { // KillRestore returns 1 s after the kill
			t.Errorf("a blocked write: %v", err)
		}
		expectVerdictPart(t, h, "degraded: a snapshot restore has paused writes")
		check(t, write(3*time.Second))
		time.Sleep(time.Second)
		expectVerdictPart(t, h, "healthy")

		// The hold of an ordinary snapshot stays until the next log entry if its client dies, but it blocks nothing.
		m := message.New(message.SNAP)
		m.Value, m.Token, m.Length = message.SnapHold, 1, 1000
		check(t, ok(c.Heap().RPC.Forward(ctx, 1, m))(t).Err())
		time.Sleep(2 * time.Second)
		expectVerdictPart(t, h, "healthy")
	})
}

// A client that works for long keeps its freeze. One whose link stalls in every attempt asks for more patience.
func TestSlowRestoreSucceeds(t *testing.T) {
	for stalls, want := range map[bool]int32{false: 1, true: 4} {
		testcluster.Subtest(t, fmt.Sprint("stalls ", stalls), func(t *testing.T) {
			c, ctx := testcluster.New(t, 3, testcluster.Companies(1)), testContext(t)
			h := c.Dial(0)
			var attempts atomic.Int32
			ok(h.Restore(wait.WithProgress(ctx, func(format string, args ...any) {
				if format == "%s" && args[0] == testcluster.RestoreFrozen {
					attempts.Add(1)
					c.Clients.Stall(stalls)
					time.Sleep(6 * time.Second)
					c.Clients.Stall(false)
				}
			}), ok(h.Snap(ctx, ""))(t).ID))(t)
			if attempts.Load() != want {
				t.Errorf("%d attempts, want %d", attempts.Load(), want)
			}
		})
	}
}

// The nodes finish plain registers. For signed ones, the status asks for another restore.
func TestKilledRestoreOfRegisters(t *testing.T) {
	slow.Thorough(t)
	for _, signed := range []bool{false, true} {
		testcluster.Subtest(t, fmt.Sprint("signed ", signed), func(t *testing.T) {
			c := testcluster.New(t, 4, testcluster.Companies(1), func(s *message.Settings) {
				s.Signed, s.RegisterReplicas = signed, 4
			})
			h, ctx := c.Dial(0), testContext(t)
			values{1: "old"}.write(ctx, t, h.Heap)
			id := ok(h.Snap(ctx, ""))(t).ID
			values{1: "new"}.write(ctx, t, h.Heap)
			check(t, c.KillRestore(ctx, id, testcluster.RestoreCommitted))
			time.Sleep(3 * time.Second)
			if signed {
				expectVerdictPart(t, h, "degraded: the registers of snapshot "+id[:8])
				ok(h.Restore(ctx, id))(t)
				time.Sleep(3 * time.Second)
			}
			values{1: "old"}.check(ctx, t, h.Heap)
			expectVerdictPart(t, h, "healthy")

			check(t, c.KillRestore(ctx, id, testcluster.RestoreCommitted))
			time.Sleep(3 * time.Second)
			check(t, h.DropSnapshot(ctx, id))
			time.Sleep(3 * time.Second)
			expectVerdictPart(t, h, "healthy")
		})
	}
}
