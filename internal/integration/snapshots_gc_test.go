package snapshots_test

import (
	"testing"

	"dmalloc/client"
	"dmalloc/internal/core/image"
	"dmalloc/internal/core/past"
	"dmalloc/internal/server/store"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// SNAPSHOTS2: a file can be loaded again while the collector is still deleting the removed snapshot with the same ID.
func TestCollectorSparesSnapshotStoredAgain(t *testing.T) {
	t.Parallel()
	h := testcluster.New(t, 1, testcluster.Latest)
	ctx, heap := t.Context(), h.Heap()
	snap := testcluster.Must[client.Snapped](t)(heap.Snap(ctx, ""))
	manifest := manifestOf(t, heap, snap.ID).Body
	if err := heap.DropSnapshot(ctx, snap.ID); err != nil {
		t.Fatal(err)
	}
	s := serviceOf(h.Nodes[0])
	h.Wait("the collection of a removed snapshot", func() bool { return !s.SurvivesCollection(t, manifest, false) })
	if !s.SurvivesCollection(t, manifest, true) {
		t.Error("the collector deleted a snapshot that was stored again")
	}
}

// SNAPSHOTS5: the nodes restart after they have stored a snapshot, and the client's request to list it arrives afterwards.
func TestUnlistedSnapshotSurvivesRestart(t *testing.T) {
	t.Parallel()
	h := testcluster.New(t, 1, testcluster.Latest)
	ctx, heap := t.Context(), h.Heap()
	block := testcluster.Must[message.Allocation](t)(heap.Malloc(ctx, 8))
	testcluster.Must[uint64](t)(heap.FetchAdd(ctx, block.Address, 7))
	row := testcluster.Must[client.Snapped](t)(heap.Snap(ctx, "")).Snapshot
	record, images, err := past.Parse(manifestOf(t, heap, row.ID))
	if err != nil {
		t.Fatal(err)
	}
	ids := map[string]string{}
	for _, record.Note = range []string{"late", "abandoned"} {
		ids[record.Note] = testcluster.Must[message.Copy](t)(serviceOf(h.Nodes[0]).Commit(ctx, past.Piece(record, images).Body)).ID
	}
	if err := heap.DropSnapshot(ctx, row.ID); err != nil {
		t.Fatal(err)
	}

	h.Stop(0)
	h.Ready(h.Start(0))
	heap, s := h.Heap(), serviceOf(h.Nodes[0])
	testcluster.Must[[]store.Label](t)(s.Collect())
	row.ID = ids["late"]
	if err := heap.Change(ctx, message.KEEP, row); err != nil {
		t.Fatal(err)
	}

	s.Age()
	if left := testcluster.Must[[]store.Label](t)(s.Collect()); len(left) != 1 {
		t.Errorf("%d labels remain, want only that of the listed snapshot", len(left))
	}
	var got [1]byte
	if err := testcluster.Must[*past.Heap](t)(heap.Past(ctx, row.ID)).ReadAt(got[:], block.Address); err != nil || got[0] != 7 {
		t.Errorf("the snapshot has %d, want 7: %v", got[0], err)
	}
}

func manifestOf(t *testing.T, heap *client.Heap, id string) image.Piece {
	t.Helper()
	var name image.Name
	if err := name.UnmarshalText([]byte(id)); err != nil {
		t.Fatal(err)
	}
	return testcluster.Must[[]image.Piece](t)(heap.Pieces(t.Context(), []message.NodeID{0}).Get([]image.Name{name}))[0]
}
