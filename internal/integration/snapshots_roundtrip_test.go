package integration_test

import (
	"bytes"
	"context"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A snapshot survives export, removal and import, and restoring it brings back the old bytes.
func TestExportImportRestore(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		heap := testcluster.Smoke(t, 1, testcluster.Companies(1)).Heap()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		address := testcluster.Must[message.Allocation](t)(heap.Malloc(ctx, 3)).Address
		write := func(text string) { testcluster.Must[uint64](t)(heap.WriteAt(ctx, []byte(text), address)) }

		write("old")
		id := testcluster.Must[client.CreatedSnapshot](t)(heap.Snap(ctx, "before")).ID
		write("new")

		var file bytes.Buffer
		testcluster.Must[client.SnapFile](t)(heap.SaveSnapshot(ctx, &file, id, "", nil))
		if err := heap.DropSnapshot(ctx, id); err != nil {
			t.Fatal(err)
		}
		if f := testcluster.Must[client.SnapFile](t)(heap.LoadSnapshot(ctx, &file, nil)); f.ID != id || f.Known {
			t.Fatalf("imported %+v, want the new snapshot %s", f, id)
		}

		if r := testcluster.Must[client.Restored](t)(heap.Restore(ctx, id)); r.Undo.Undoes != id {
			t.Errorf("the undo snapshot is %+v", r.Undo)
		}
		got := make([]byte, 3)
		if err := heap.ReadAt(ctx, got, address); err != nil || string(got) != "old" {
			t.Errorf("after the restore: %q, %v", got, err)
		}
	})
}
