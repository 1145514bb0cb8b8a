package integration_test

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
	chunks "dmalloc/client/snapshots"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/snapshots"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// pausedHost has a store of its own, and calls beforeRead when the service is about to read the directory.
type pausedHost struct {
	service.Host
	ctx        context.Context //nolint:containedctx // it is what Context returns
	dir        string
	beforeRead func()
}

func (h *pausedHost) Context() context.Context { return h.ctx }
func (h *pausedHost) Dir() string              { return h.dir }

func (h *pausedHost) Heap() *client.Heap {
	h.beforeRead()
	return h.Host.Heap()
}

// survivesCollection stores an unlisted snapshot in a new service beside s, shows it a directory of epoch listedAt that lists the
// snapshot, and collects garbage. If storeAgain is set, the snapshot is stored again and listed after the collector has selected it, too late for the collector's read of the directory.
func survivesCollection(t *testing.T, s *snapshots.Service, manifest []byte, listedAt uint64, storeAgain bool) bool {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	host := &pausedHost{Host: *testcluster.Field[service.Host](s, "host"), ctx: ctx, dir: t.TempDir()}
	fresh := snapshots.New(host, *testcluster.Field[snapshots.Config](s, "cfg"))
	defer fresh.Service().Close()
	store := func() {
		stored, err := askStore[message.Copy](fresh, message.STORE, manifest)
		if err != nil {
			t.Error(err)
		}
		fresh.Service().Learn(&message.Directory{Epoch: listedAt, Snapshots: []message.Snapshot{{ID: stored.ID}}})
	}
	store()
	time.AfterFunc(time.Second, stop) // if there is nothing to collect
	host.beforeRead = func() {
		if storeAgain {
			store()
		}
		time.AfterFunc(time.Millisecond, stop) // before the next collection
	}
	fresh.Service().Run()
	return len(testcluster.Must[[]message.Copy](t)(askStore[[]message.Copy](fresh, message.KEPT, nil))) > 0
}

// SNAPSHOTS2: a file can be loaded again while the collector is still deleting the removed snapshot with the same ID.
func TestCollectorSparesSnapshotStoredAgain(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 1)
		ctx, heap := t.Context(), h.Heap()
		snap := testcluster.Must[client.CreatedSnapshot](t)(heap.Snap(ctx, ""))
		manifest, listed := manifestOf(t, heap, snap.ID).Body, ok(heap.Decided(ctx))(t).Epoch
		if err := heap.DropSnapshot(ctx, snap.ID); err != nil {
			t.Fatal(err)
		}
		s := snapshotsOf(h.Nodes[0])
		h.Wait("the collection of a removed snapshot", func() bool { return !survivesCollection(t, s, manifest, math.MaxUint32, false) })
		if !survivesCollection(t, s, manifest, math.MaxUint32, true) {
			t.Error("the collector deleted a snapshot that was stored again")
		}
		if !survivesCollection(t, s, manifest, listed, false) {
			t.Error("a directory from before the snapshot was removed has ended the protection of its new copy")
		}
	})
}

// A node that is slower than the majority writes its cut after the manifest has arrived. The cut's label must not outlive the snapshot.
func TestLateCutIsReleased(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 1, testcluster.Companies(1))
		ctx, heap, s := t.Context(), h.Heap(), snapshotsOf(h.Nodes[0])
		snap := ok(heap.Snap(ctx, ""))(t)
		const token = 99
		manifest := message.New(message.STORE)
		manifest.Data = manifestOf(t, heap, snap.ID).Body
		message.Set(manifest, message.StoreRequest{Step: message.StoreManifest, Token: token})
		replies := make(chan *message.Message, 1)
		s.Service().Handlers[message.STORE](manifest, func(a *message.Message) { replies <- a })
		if a := <-replies; a.Err() != nil {
			t.Fatal(a)
		}
		for _, step := range []uint64{message.SnapHold, message.SnapCapture} {
			m := message.New(message.SNAP)
			m.Company, m.Value, m.Token, m.Length = 1, step, token, 1000
			if a := ok(heap.RPC.Forward(ctx, 1, m))(t); a.Status != message.Done {
				t.Fatal(a)
			}
		}
		labels := func() int { return len(ok((*testcluster.Field[*chunkstore.Store](s, "opened")).Labels())(t)) }
		synctest.Wait()
		before := labels()
		if time.Sleep(time.Second); labels() != before-1 {
			t.Errorf("%d of %d labels are left, want all but the cut's", labels(), before)
		}
	})
}

// SNAPSHOTS5: the nodes restart after they have stored a snapshot, and the client's request to list it arrives afterwards.
func TestUnlistedSnapshotSurvivesRestart(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 1)
		ctx, heap := t.Context(), h.Heap()
		block := testcluster.Must[message.Allocation](t)(heap.Malloc(ctx, 8))
		testcluster.Must[uint64](t)(heap.FetchAdd(ctx, block.Address, 7))
		row := testcluster.Must[client.CreatedSnapshot](t)(heap.Snap(ctx, "")).Snapshot
		record, images, err := past.Parse(manifestOf(t, heap, row.ID))
		if err != nil {
			t.Fatal(err)
		}
		ids := map[string]string{}
		for _, record.Note = range []string{"late", "abandoned"} {
			ids[record.Note] = testcluster.Must[message.Copy](t)(askStore[message.Copy](snapshotsOf(h.Nodes[0]), message.STORE, past.Piece(record, images).Body)).ID
		}
		if err := heap.DropSnapshot(ctx, row.ID); err != nil {
			t.Fatal(err)
		}

		h.Stop(0)
		h.Ready(h.Start(0))
		heap = h.Heap()
		time.Sleep(5 * time.Second) // the node collects garbage when it starts, and retries until it can read the directory
		row.ID = ids["late"]
		if err := heap.RPC.Change(ctx, message.KEEP, row); err != nil {
			t.Fatal(err)
		}

		time.Sleep(2*time.Minute + time.Second) // the protection of unlisted snapshots ends
		synctest.Wait()
		if left := testcluster.Must[[]chunkstore.Label](t)((*testcluster.Field[*chunkstore.Store](snapshotsOf(h.Nodes[0]), "opened")).Labels()); len(left) != 1 {
			t.Errorf("%d labels remain, want only that of the listed snapshot", len(left))
		}
		var got [1]byte
		if err := testcluster.Must[*past.Heap](t)(heap.Past(ctx, row.ID)).ReadAt(got[:], block.Address); err != nil || got[0] != 7 {
			t.Errorf("the snapshot has %d, want 7: %v", got[0], err)
		}
	})
}

func manifestOf(t *testing.T, heap *client.Heap, id string) image.Piece {
	t.Helper()
	var name image.Name
	if err := name.UnmarshalText([]byte(id)); err != nil {
		t.Fatal(err)
	}
	return testcluster.Must[[]image.Piece](t)(chunks.NewChunkReader(t.Context(), heap.SnapshotClient, []message.NodeID{0}).Get([]image.Name{name}))[0]
}
