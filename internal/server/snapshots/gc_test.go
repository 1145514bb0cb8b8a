package snapshots_test

import (
	"testing"

	"dmalloc/client"
	"dmalloc/internal/core/image"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// SNAPSHOTS2: a file can be loaded again while the collector is still deleting the removed snapshot with the same ID.
func TestCollectorSparesSnapshotStoredAgain(t *testing.T) {
	t.Parallel()
	h := testcluster.New(t, 1, testcluster.Latest)
	ctx, heap := t.Context(), h.Heap()
	snap := testcluster.Must[client.Snapped](t)(heap.Snap(ctx, ""))
	var name image.Name
	if err := name.UnmarshalText([]byte(snap.ID)); err != nil {
		t.Fatal(err)
	}
	manifest := testcluster.Must[[]image.Piece](t)(heap.Pieces(ctx, []message.NodeID{0}).Get([]image.Name{name}))[0].Body
	if err := heap.DropSnapshot(ctx, snap.ID); err != nil {
		t.Fatal(err)
	}
	s := serviceOf(h.Nodes[0])
	h.Wait("the collection of a removed snapshot", func() bool { return !s.SurvivesCollection(t, manifest, false) })
	if !s.SurvivesCollection(t, manifest, true) {
		t.Error("the collector deleted a snapshot that was stored again")
	}
}
