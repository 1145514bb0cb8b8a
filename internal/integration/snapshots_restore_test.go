package integration_test

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/snapshots"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Whoever restores may die while all companies are frozen. Their leaders then give the restore up, and it is not done later.
func TestAbandonedRestore(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		heap := h.Heap()
		x := testcluster.Must[message.Allocation](t)(heap.Malloc(ctx, 8))
		before := testcluster.Must[*message.Directory](t)(heap.Decided(ctx))
		const token = 99
		c, _ := x.Address.Company()
		freeze := message.New(message.SNAP)
		freeze.Company, freeze.Value, freeze.Token = c, message.SnapHold, token
		if a := testcluster.Must[*message.Message](t)(heap.RPC.Forward(ctx, c, freeze)); a.Status != message.Done {
			t.Fatal(a)
		}
		short, end := context.WithTimeout(ctx, 300*time.Millisecond)
		if _, err := heap.FetchAdd(short, x.Address, 1); message.CodeOf(err) != message.Timeout {
			t.Errorf("a frozen company counts: %v", err)
		}
		end()
		if err := snapshots.AbortRestore(ctx, heap.SnapshotClient, c, before.Company(c).Generation+1, token); err != nil { // as if it had been restored meanwhile
			t.Error(err)
		}
		if err := snapshots.AbortRestore(ctx, heap.SnapshotClient, c, before.Company(c).Generation, token); err != nil {
			t.Error(err)
		}
		if _, err := heap.FetchAdd(ctx, x.Address, 1); err != nil {
			t.Error(err)
		}
		if err := heap.RPC.Change(ctx, message.RESTORE, message.Restore{Epoch: before.Epoch}); message.CodeOf(err) != message.Stale {
			t.Errorf("the restore is done later: %v", err)
		}
	})
}

// A company without a majority costs a snapshot a few seconds and the others a second; it can be left out.
func TestSnapWithout(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 5)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		heap := h.Nodes[2].Heap()
		d := testcluster.Must[*message.Directory](t)(heap.Decided(ctx))
		h.Stop(0)
		h.Stop(1)
		var dead []message.CompanyID
		for _, c := range d.Companies[1:] {
			if slices.Contains(c.OwnerNodes(), 0) && slices.Contains(c.OwnerNodes(), 1) {
				dead = append(dead, c.ID)
			}
		}
		if len(dead) == 0 || len(dead) == len(d.Companies)-1 {
			t.Fatalf("%v of %d companies are dead", dead, len(d.Companies)-1)
		}
		_, err := heap.Snap(ctx, "")
		if err == nil || !strings.Contains(err.Error(), "--without "+dead[0].String()) {
			t.Errorf("%v", err)
		}
		s := testcluster.Must[client.CreatedSnapshot](t)(heap.SnapWithout(ctx, "half", dead...))
		if !s.Incomplete || s.Companies != len(d.Companies)-1-len(dead) {
			t.Errorf("%+v", s)
		}
		if _, err := heap.Restore(ctx, s.ID); message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("companies that were left out can be lost: %v", err)
		}

		var file bytes.Buffer
		testcluster.Must[client.SnapFile](t)(heap.SaveSnapshot(ctx, &file, s.ID, "", nil))
		other := testcluster.New(t, 1).Heap()
		if loaded := testcluster.Must[client.SnapFile](t)(other.LoadSnapshot(ctx, &file, nil)); !loaded.Incomplete {
			t.Errorf("the file does not say that companies are missing: %+v", loaded)
		}
		if _, err := other.Restore(ctx, s.ID); err == nil || !strings.Contains(err.Error(), "left out") {
			t.Errorf("restoring the file: %v", err)
		}
	})
}

func TestCanceledRestoreSaysThatItHappened(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 3)
		a.Do(t, "POST /v1/snapshots {}")
		h := a.Dial(0)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		r, err := h.Restore(wait.WithProgress(ctx, func(format string, _ ...any) {
			if strings.HasPrefix(format, "loading") {
				cancel()
			}
		}), ok(h.Decided(ctx))(t).Snapshots[0].ID)
		if message.CodeOf(err) != message.Canceled || !strings.Contains(err.Error(), "has been rolled back (snapshot "+r.Undo.ID[:8]) {
			t.Error(err)
		}
	})
}
