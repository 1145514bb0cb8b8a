package integration_test

import (
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/snapshots"
	"dmalloc/internal/core/registers"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

func expectNoValue(t *testing.T, h *client.Heap, addresses ...uint64) {
	t.Helper()
	for _, address := range addresses {
		if r, err := h.ReadRegister(t.Context(), address); message.CodeOf(err) != message.NotWritten || !r.Tag.IsZero() {
			t.Errorf("register %d is %q with tag %s (%v), want not_written", address, r.Value, r.Tag, err)
		}
	}
}

// withEachKindOfRegister runs a test in a cluster of four nodes with plain registers, and in one with signed registers.
func withEachKindOfRegister(t *testing.T, test func(t *testing.T, c *testcluster.Cluster, signed bool)) {
	t.Parallel()
	for name, signed := range map[string]bool{"plain": false, "signed": true} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			kind := func(s *message.Settings) { s.Signed, s.RegisterReplicas = signed, 4 }
			test(t, testcluster.New(t, 4, testcluster.Companies(1), kind), signed)
		})
	}
}

// Node 3 misses the restore, and must not bring the erased register back.
func TestRestoreErasesLaterRegisters(t *testing.T) {
	slow.Thorough(t)
	withEachKindOfRegister(t, func(t *testing.T, c *testcluster.Cluster, _ bool) {
		h, ctx := c.Dial(0).Heap, testContext(t)
		values{2: "old"}.write(ctx, t, h)
		id := ok(h.Snap(ctx, ""))(t).ID
		later := values{1: "later", 3: ""}
		later.write(ctx, t, h)
		c.Stop(3)
		undo := ok(h.Restore(ctx, id))(t).Undo.ID
		if got := diff(ctx, t, h, id, undo); !slices.Equal(got, []string{"register_added 1", "register_added 3"}) {
			t.Errorf("the restore has undone %q", got)
		}
		expectNoValue(t, h, 1, 3)

		c.Ready(c.Start(3))
		c.Wait("the erasure on node 3", func() bool {
			_, err := h.RegisterAt(ctx, 3, 1)
			return message.CodeOf(err) == message.NotWritten
		})
		if rows := ok(h.ListRegisters(ctx, 0, 0, 1))(t); len(rows) != 1 || rows[0].Address != 2 {
			t.Errorf("the first listed register is %+v, want register 2", rows)
		}
		if got := diff(ctx, t, h, id, ok(h.Snap(ctx, ""))(t).ID); len(got) > 0 {
			t.Errorf("after the restore, the snapshot differs by %q", got)
		}

		ok(h.Restore(ctx, undo))(t)
		later.check(ctx, t, h)
	})
}

// Every kind of write must exceed the tag of the erasure, and the retry of the restore must not erase the register again.
func TestErasedRegistersCanBeWritten(t *testing.T) {
	withEachKindOfRegister(t, func(t *testing.T, c *testcluster.Cluster, signed bool) {
		h, ctx := c.Dial(0).Heap, testContext(t)
		empty := ok(h.Snap(ctx, ""))(t).ID
		values{1: "later", 2: "later"}.write(ctx, t, h)
		ok(h.Idempotent(message.ClientID{1}).Restore(ctx, empty))(t)
		expectNoValue(t, h, 1, 2)

		values{1: "again", 3: "first"}.write(ctx, t, h)
		keyed := h.Idempotent(message.ClientID{2})
		if signed { // signed registers take no idempotency key
			keyed = h
		}
		ok(keyed.WriteRegister(ctx, 2, []byte("keyed")))(t)
		ok(h.Idempotent(message.ClientID{1}).Restore(ctx, empty))(t)
		if _, err := h.WriteRegister(ctx, 1, []byte(registers.Tombstone)); message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("writing the tombstone: %v, want invalid_argument", err)
		}
		values{1: "again", 2: "keyed", 3: "first"}.check(ctx, t, h)
	})
}

// A snapshot of a cluster without registers differs from one that leaves them out, also in a file.
func TestSnapshotWithNoRegisters(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx := testContext(t)
		source := testcluster.New(t, 1, testcluster.Companies(1)).Heap()
		h := testcluster.New(t, 1, testcluster.Companies(1)).Heap()
		restore := func(s client.CreatedSnapshot, hasRegisters bool) {
			t.Helper()
			if f := ok(h.LoadSnapshot(ctx, saveSnapshot(ctx, t, source, s.ID, ""), nil))(t); f.HasRegisters != hasRegisters {
				t.Errorf("HasRegisters = %t, want %t", f.HasRegisters, hasRegisters)
			}
			ok(h.Restore(ctx, s.ID))(t)
		}

		values{1: "later"}.write(ctx, t, h)
		restore(ok(source.SnapWithout(ctx, "", snapshots.Registers))(t), false)
		values{1: "later"}.check(ctx, t, h)
		restore(ok(source.Snap(ctx, ""))(t), true)
		expectNoValue(t, h, 1)
	})
}

func TestKilledRestoreErasesRegisters(t *testing.T) {
	withEachKindOfRegister(t, func(t *testing.T, c *testcluster.Cluster, signed bool) {
		h, ctx := c.Dial(0).Heap, testContext(t)
		id := ok(h.Snap(ctx, ""))(t).ID
		values{1: "later"}.write(ctx, t, h)
		check(t, c.KillRestore(ctx, id, testcluster.RestoreCommitted))
		if signed {
			undo := ok(h.FindSnapshot(ctx, message.LastSnapshot))(t).ID
			if err := h.DropSnapshot(ctx, undo); message.CodeOf(err) != message.Busy {
				t.Errorf("removing the undo snapshot of an unfinished restore: %v, want busy", err)
			}
			if _, err := h.Snap(ctx, ""); message.CodeOf(err) != message.Busy || !strings.Contains(err.Error(), "`snap restore "+id[:8]+"`") {
				t.Errorf("a snapshot during an unfinished restore: %v, want busy and the command that finishes it", err)
			}
			ok(h.SnapWithout(ctx, "", snapshots.Registers))(t)
			ok(h.Restore(ctx, id))(t)
		}
		c.WaitDirectory("the end of the restore", func(d *message.Directory) bool { return d.Restoring == nil })
		expectNoValue(t, h, 1)
		ok(h.Snap(ctx, ""))(t)
	})
}

// A restore runs after the snapshot has read the registers, and before it captures the heap.
func TestSnapshotDuringARestoreIsNotMixed(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, ctx := testcluster.New(t, 1, testcluster.Companies(1)), testContext(t)
		admin, slow := c.Dial(0), c.Dial(0)
		id := ok(admin.Snap(ctx, ""))(t).ID
		ok(admin.Malloc(ctx, 8))(t)
		values{1: "later"}.write(ctx, t, admin.Heap)

		var read, restored atomic.Bool
		slow.SetTrace(func(e client.Event) {
			switch m := e.Message; {
			case m == nil:
			case m.Op == message.REGGET:
				read.Store(true)
			case m.Op == message.DIRECTORY && m.Value == message.DirectoryLinearizable && read.Load() && !restored.Swap(true):
				time.Sleep(time.Second)
				ok(admin.Restore(ctx, id))(t)
			}
		})
		got := diff(ctx, t, admin.Heap, id, ok(slow.Snap(ctx, ""))(t).ID)
		if len(got) > 0 || !restored.Load() {
			t.Errorf("the snapshot differs from the restored one by %s; overlapped: %t", strings.Join(got, ", "), restored.Load())
		}
	})
}

func TestHTTPExplainsAnErasedRegister(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		api := testcluster.NewAPI(t, 1)
		h, ctx := api.Dial(0).Heap, testContext(t)
		id := ok(h.Snap(ctx, ""))(t).ID
		values{1: "later"}.write(ctx, t, h)
		ok(h.Restore(ctx, id))(t)
		w := api.Send(0, "GET /registers/1")
		if w.Code != http.StatusNotFound || !strings.Contains(w.Body.String(), "a restore has undone its writes") {
			t.Errorf("got %d %s, want 404 and the restore as the cause", w.Code, w.Body)
		}
	})
}
