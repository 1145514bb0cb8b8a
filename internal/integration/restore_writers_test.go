package integration_test

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// expectNotLost checks that a register has the value, or that the undo snapshot does.
func expectNotLost(ctx context.Context, t *testing.T, h *client.Heap, undo string, address uint64, value string) {
	t.Helper()
	for r, err := range ok(h.Past(ctx, undo))(t).Registers() {
		check(t, err)
		if r.Address == address && string(r.Value) == value {
			return
		}
	}
	if r, err := h.ReadRegister(ctx, address); string(r.Value) != value {
		t.Errorf("register %d is %q (%v), and the undo snapshot lacks the acknowledged value %q too", address, r.Value, err, value)
	}
}

// Writes begin at one step of a restore after another. Register 1 is restored, 2 is erased, and the third is new.
func TestRegisterWritesDuringARestore(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, ctx := testcluster.New(t, 3, testcluster.Companies(1)), testContext(t)
		admin, h := c.Dial(0), c.Dial(1).Heap
		values{1: "saved"}.write(ctx, t, h)
		id := ok(h.Snap(ctx, ""))(t).ID

		for i, step := range []message.Op{message.REGGET, message.RESTORE, message.REGPUT} {
			values{1: "before", 2: "before"}.write(ctx, t, h)
			addresses, value := []uint64{1, 2, uint64(3 + i)}, "at "+step.String()
			var writers sync.WaitGroup
			write := sync.OnceFunc(func() {
				for _, address := range addresses {
					writers.Go(func() {
						if _, err := h.WriteRegister(ctx, address, []byte(value)); err != nil {
							t.Errorf("the write %s: %v", value, err)
						}
					})
				}
			})
			admin.SetTrace(func(e client.Event) {
				if e.Message != nil && e.Message.Op == step {
					write()
					time.Sleep(100 * time.Millisecond) // lets the writes finish, unless they are paused
				}
			})
			undo := ok(admin.Restore(ctx, id))(t).Undo.ID
			admin.SetTrace(nil)
			writers.Wait()
			for _, address := range addresses {
				expectNotLost(ctx, t, h, undo, address, value)
			}
		}
	})
}

// A whole restore runs after a write has chosen its tag.
func TestRestoreOvertakesARegisterWrite(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, ctx := testcluster.New(t, 3, testcluster.Companies(1)), testContext(t)
		admin, slow := c.Dial(0), c.Dial(1)
		values{1: "saved"}.write(ctx, t, admin.Heap)
		id := ok(admin.Snap(ctx, ""))(t).ID
		var armed atomic.Bool
		slow.SetTrace(func(e client.Event) {
			if m := e.Message; m != nil && m.Op == message.REGPUT && string(m.Data) == "slow" && armed.Swap(false) {
				ok(admin.Restore(ctx, id))(t)
			}
		})
		write := func(h *client.Heap) error {
			armed.Store(true)
			_, err := h.WriteRegister(ctx, 1, []byte("slow"))
			if armed.Load() {
				t.Fatal("no restore has run")
			}
			return err
		}

		check(t, write(slow.Heap))
		values{1: "slow"}.check(ctx, t, admin.Heap)

		// A keyed write cannot change its tag.
		if err := write(slow.Idempotent(message.ClientID{1})); message.CodeOf(err) != message.TooOld {
			t.Errorf("a keyed write: %v, want too_old", err)
		}
		values{1: "saved"}.check(ctx, t, admin.Heap)

		ok(slow.Idempotent(message.ClientID{2}).WriteRegister(ctx, 2, []byte("first")))(t)
		values{2: "first"}.check(ctx, t, admin.Heap)
	})
}

func TestKilledRestoreResumesRegisterWrites(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, ctx := testcluster.New(t, 3, testcluster.Companies(1)), testContext(t)
		h := c.Dial(0).Heap
		values{1: "saved"}.write(ctx, t, h)
		id := ok(h.Snap(ctx, ""))(t).ID

		// The client gives up before it has frozen a company, so only the registers' replicas can cancel its restore.
		restoring, giveUp := context.WithCancel(ctx)
		defer giveUp()
		admin := c.Dial(1)
		admin.SetTrace(func(e client.Event) {
			if e.Message != nil && e.Message.Op == message.REGGET {
				giveUp()
			}
		})
		if _, err := admin.Restore(restoring, id); err == nil {
			t.Fatal("the canceled restore has succeeded")
		}

		hasty, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		defer cancel()
		_, err := h.WriteRegister(hasty, 1, []byte("hasty"))
		if message.CodeOf(err) != message.Timeout || !strings.Contains(err.Error(), "restore has paused writes; the outcome is unknown") {
			t.Errorf("a write during the pause: %v, want a timeout that names the restore", err)
		}
		values{1: "patient"}.write(ctx, t, h)
		values{1: "patient"}.check(ctx, t, h)
	})
}
