package integration_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"maps"
	"slices"
	"testing"
	"time"

	"dmalloc/client/snapshots"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// fragile is a cluster with one block of random bytes, and a snapshot whose files a test damages.
type fragile struct {
	maintained
	block message.Addr
	saved []byte // the block in the snapshot
	id    string // of the snapshot
}

// firstScrub is a time by which a node that has just started or taken its first snapshot has read a small store.
const firstScrub = 15 * time.Second

func newFragile(t *testing.T, nodes, size int) *fragile {
	c := &fragile{}
	c.Cluster = testcluster.New(t, nodes, testcluster.Companies(1), func(s *message.Settings) { s.Thresholds.RaftIdleMS = 1000 })
	c.block = ok(c.Heap().Malloc(t.Context(), uint64(size)))(t).Address
	c.saved = c.overwrite(size)
	c.id = ok(c.Heap().Snap(t.Context(), ""))(t).ID
	time.Sleep(firstScrub)
	return c
}

// awaitVerdict logs the last verdict, which shows what the cluster has said instead.
func (c *fragile) awaitVerdict(text string) health.Report {
	c.T.Helper()
	defer func() {
		if c.T.Failed() {
			r := c.status()
			c.T.Logf("the verdict is %q, with the warnings %q", r.Verdict, r.Warnings)
		}
	}()
	return c.maintained.awaitVerdict(text)
}

// overwrite puts new random bytes at the start of the block, and returns them.
func (c *fragile) overwrite(size int) []byte {
	data := make([]byte, size)
	_, _ = rand.Read(data) // it cannot fail
	testcluster.Must[uint64](c.T)(c.Heap().WriteAt(c.T.Context(), data, c.block))
	return data
}

// rot silently damages one page of the block in the snapshots of some nodes.
func (c *fragile) rot(data []byte, page int, nodes ...message.NodeID) {
	c.T.Helper()
	at := page*message.PageSize + 100
	for _, id := range nodes {
		if c.RotChunk(id, data[at:at+32]) == 0 {
			c.T.Fatalf("node %s does not store page %d, want it in a snapshot", id, page)
		}
	}
}

func (c *fragile) all() []message.NodeID { return slices.Sorted(maps.Keys(c.Nodes)) }

// whileStopped stops all nodes, calls f for each, and starts them again.
func (c *fragile) whileStopped(f func(message.NodeID)) {
	ids := c.all()
	for _, id := range ids {
		c.Stop(id)
		f(id)
	}
	for _, id := range ids {
		c.Restart(id)
	}
	c.AwaitStart()
}

func (c *fragile) wantHeap(want []byte) {
	c.T.Helper()
	got := make([]byte, len(want))
	if err := c.Heap().ReadAt(c.T.Context(), got, c.block); err != nil || !bytes.Equal(got, want) {
		c.T.Fatalf("reading the block: error %v, equal %t; want the expected bytes", err, bytes.Equal(got, want))
	}
}

func (c *fragile) wantReadable(id string) {
	c.T.Helper()
	if _, err := c.Heap().SaveSnapshot(c.T.Context(), io.Discard, id, "", nil); err != nil {
		c.T.Fatalf("SaveSnapshot(%.8s) = %v, want success", id, err)
	}
}

// wantRepaired checks that the nodes have repaired a snapshot without being asked to.
func (c *fragile) wantRepaired(id string) {
	c.T.Helper()
	c.awaitVerdict("healthy")
	checked, err := c.Heap().CheckSnapshot(c.T.Context(), id)
	if err != nil || checked.Finding() != "intact" {
		c.T.Fatalf("CheckSnapshot(%.8s) = %q, %v; want nothing left to repair", id, checked.Finding(), err)
	}
	c.wantCopies(len(c.Nodes))
}

func (c *fragile) wantLost() {
	c.T.Helper()
	if r := c.awaitVerdict("no complete copy is left of snapshot " + c.id[:8]); r.State != health.Degraded {
		c.T.Errorf("the cluster is %s, want degraded", r.State)
	}
	if k := testcluster.Must[[]snapshots.Status](c.T)(c.Heap().KeptSnapshots(c.T.Context()))[0]; k.Copies != 0 {
		c.T.Errorf("the snapshot has %d copies, want 0", k.Copies)
	}
}

func (c *fragile) restore(id string) (undo string) {
	c.T.Helper()
	return testcluster.Must[snapshots.RestoreResult](c.T)(c.Heap().Restore(c.T.Context(), id)).Undo.ID
}

func (c *fragile) newSnapshot() string {
	c.T.Helper()
	c.snap()
	return c.snapshots[len(c.snapshots)-1]
}

// The damaged page is still in the heap, so the undo snapshot shares it with the target.
func TestDamagedRestoreIsRepairedFromTheHeap(t *testing.T) {
	slow.Thorough(t)
	for _, size := range []int{1 << 20, 10 << 20} {
		testcluster.Subtest(t, fmt.Sprint(size), func(t *testing.T) {
			c := newFragile(t, 1, size)
			changed := slices.Concat(c.overwrite(100), c.saved[100:])
			c.rot(c.saved, 100, 0)

			undo := c.restore(c.id)
			c.wantHeap(c.saved)
			c.restore(undo)
			c.wantHeap(changed)
		})
	}
}

// No node has an intact copy, but each chunk is intact somewhere.
func TestDamagedRestoreIsRepairedFromOtherNodes(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newFragile(t, 3, 1<<20)
		c.overwrite(len(c.saved))
		c.rot(c.saved, 1, 0, 1)
		c.rot(c.saved, 100, 1, 2)

		c.restore(c.id)
		c.wantHeap(c.saved)
		c.wantRepaired(c.id)
	})
}

func TestDamagedRestoreIsRefused(t *testing.T) {
	slow.Thorough(t)
	for _, nodes := range []int{1, 3} {
		testcluster.Subtest(t, fmt.Sprint(nodes), func(t *testing.T) {
			c := newFragile(t, nodes, 1<<20)
			var file bytes.Buffer
			ok(c.Heap().SaveSnapshot(t.Context(), &file, c.id, "", nil))(t)
			current := c.overwrite(len(c.saved))
			c.rot(c.saved, 100, c.all()...)

			// The nodes are busy with other snapshots, which must not look like progress with this one.
			c.must(c.Heap().Schedule(t.Context(), message.Schedule{EveryMS: 2000, Keep: 1}))
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			if _, err := c.Heap().Restore(ctx, c.id); message.CodeOf(err) != message.Missing {
				t.Fatalf("Restore = %v, want Missing", err)
			}
			c.must(c.Heap().Schedule(t.Context(), message.Schedule{}))
			c.wantHeap(current)
			c.wantLost()

			ok(c.Heap().LoadSnapshot(t.Context(), &file, nil))(t) // as `status` advises
			c.restore(c.id)
			c.wantHeap(c.saved)
		})
	}
}

// The damaged chunk is not in the target, but in a later snapshot with which the undo snapshot would share it.
func TestDamagedChunkIsNotSharedByTheUndoSnapshot(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newFragile(t, 1, 1<<20)
		current := c.overwrite(len(c.saved))
		c.newSnapshot()
		c.rot(current, 100, 0)

		undo := c.restore(c.id)
		c.wantReadable(undo)
		c.restore(undo)
		c.wantHeap(current)
	})
}

func TestDamagedFilesOfOneNodeAreRepaired(t *testing.T) {
	slow.Thorough(t)
	type damage struct {
		files   string
		how     testcluster.Damage
		running bool
		found   time.Duration
	}
	for _, d := range []damage{
		{testcluster.ChunkFiles, testcluster.Delete, false, 0},
		{testcluster.ChunkFiles, testcluster.Truncate, false, 0},
		{testcluster.ChunkFiles, testcluster.Rot, false, firstScrub},
		{testcluster.IndexFiles, testcluster.Delete, false, firstScrub},
		{testcluster.IndexFiles, testcluster.Truncate, false, firstScrub},
		{"MANIFEST-*", testcluster.Delete, false, 0},
		{testcluster.ChunkFiles, testcluster.Delete, true, 10 * time.Second},
		{testcluster.ChunkFiles, testcluster.Truncate, true, 10 * time.Second},
		{testcluster.ChunkFiles, testcluster.Scramble, true, 10 * time.Second},
		{testcluster.IndexFiles, testcluster.Delete, true, 10 * time.Second},
		{testcluster.IndexFiles, testcluster.Truncate, true, 10 * time.Second},
		{testcluster.IndexFiles, testcluster.Scramble, true, 10 * time.Second},
	} {
		testcluster.Subtest(t, fmt.Sprint(d), func(t *testing.T) {
			c := newFragile(t, 3, 256<<10)
			c.overwrite(len(c.saved))
			if !d.running {
				c.Stop(1)
			}
			c.DamageSnapshotFiles(1, d.files, d.how)
			if !d.running {
				c.Ready(c.Restart(1))
			}
			time.Sleep(d.found)
			c.awaitVerdict("healthy")

			c.Stop(1) // an open file could hide that it has been deleted
			c.Ready(c.Restart(1))
			c.wantRepaired(c.id)
		})
	}
}

func TestDamagedFilesOfAllNodesAreReported(t *testing.T) {
	slow.Thorough(t)
	for _, how := range []testcluster.Damage{testcluster.Delete, testcluster.Truncate, testcluster.Rot} {
		testcluster.Subtest(t, string(how), func(t *testing.T) {
			c := newFragile(t, 3, 256<<10)
			c.overwrite(len(c.saved) / 4 * 3) // the rest is in both snapshots
			time.Sleep(5 * time.Second)       // the logs are compacted; replaying them would write the snapshot again
			c.whileStopped(func(id message.NodeID) {
				if how == testcluster.Rot {
					c.rot(c.saved, 1, id)
					c.rot(c.saved, 60, id)
				} else {
					c.DamageSnapshotFiles(id, testcluster.ChunkFiles, how)
				}
			})

			later := c.newSnapshot()
			c.wantReadable(later)
			c.wantLost()
			c.must(c.Heap().DropSnapshot(t.Context(), c.id))
			c.wantRepaired(later)
		})
	}
}

// The snapshot follows the damage at once, before any periodic check.
func TestDamagedFileIsNotSharedByANewSnapshot(t *testing.T) {
	for _, how := range []testcluster.Damage{testcluster.Delete, testcluster.Truncate, testcluster.Scramble} {
		testcluster.Subtest(t, string(how), func(t *testing.T) {
			c := newFragile(t, 1, 1<<20)
			c.DamageSnapshotFiles(0, testcluster.ChunkFiles, how)
			later := c.newSnapshot()

			c.overwrite(len(c.saved))
			c.whileStopped(func(message.NodeID) {})
			c.wantReadable(later)
		})
	}
}

// A deleted file stays readable while the node has it open.
func TestDamagedFileIsUndeleted(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newFragile(t, 1, 1<<20)
		c.overwrite(len(c.saved))
		c.DamageSnapshotFiles(0, testcluster.ChunkFiles, testcluster.Delete)
		time.Sleep(10 * time.Second)

		c.whileStopped(func(message.NodeID) {})
		c.wantRepaired(c.id)
	})
}

func TestDeletedStoreOfARunningNodeIsReplaced(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newFragile(t, 3, 256<<10)
		c.DamageSnapshotFiles(1, testcluster.AllFiles, testcluster.Delete)
		time.Sleep(10 * time.Second)
		c.wantRepaired(c.id)

		c.Stop(1)
		c.Ready(c.Restart(1))
		c.wantRepaired(c.id)
	})
}

// The nodes have the index in their caches, so no lookup meets the damage. They must find it while they can still rescue the snapshots.
func TestDamagedIndexIsFoundBehindTheCache(t *testing.T) {
	slow.Thorough(t)
	snap := func(c *fragile) { c.newSnapshot() }
	check := func(c *fragile) {
		testcluster.Must[snapshots.CheckResult](c.T)(c.Heap().CheckSnapshot(c.T.Context(), c.newSnapshot()))
	}
	restore := func(c *fragile) { c.restore(c.id) }

	for _, test := range []struct {
		name string
		how  testcluster.Damage
		find func(*fragile)
	}{
		{"patrol", testcluster.Scramble, func(*fragile) {}},
		{"snap", testcluster.Scramble, snap},
		{"check", testcluster.Scramble, check},
		{"check", testcluster.Rot, check},
		{"restore", testcluster.Rot, restore},
	} {
		testcluster.Subtest(t, fmt.Sprint(test.how, " ", test.name), func(t *testing.T) {
			c := newFragile(t, 3, 256<<10)
			c.wantRepaired(c.id) // which fills the caches
			c.overwrite(len(c.saved))
			time.Sleep(firstScrub) // the logs are compacted; replaying them would write the snapshot again
			for _, id := range c.all() {
				c.DamageSnapshotFiles(id, testcluster.IndexFiles, test.how)
			}

			test.find(c)
			time.Sleep(10 * time.Second)

			c.whileStopped(func(message.NodeID) {})
			for _, id := range append(c.snapshots, c.id) {
				c.wantReadable(id)
			}
			c.wantRepaired(c.id)
		})
	}
}

func TestDamagedChunkIsFoundByTheScrub(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c := newFragile(t, 1, 256<<10)
		c.overwrite(len(c.saved))
		c.rot(c.saved, 1, 0)
		time.Sleep(time.Hour)
		c.wantLost()
	})
}

func TestDamagedChunkIsFoundByARead(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newFragile(t, 1, 256<<10)
		c.overwrite(len(c.saved))
		c.rot(c.saved, 1, 0)
		if _, err := c.Heap().SaveSnapshot(t.Context(), io.Discard, c.id, "", nil); err == nil {
			t.Fatal("SaveSnapshot succeeded, want an error")
		}
		c.wantLost()
	})
}

func TestDamagedChunkIsRepairedFromTheHeapByACheck(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newFragile(t, 1, 256<<10)
		c.rot(c.saved, 1, 0)
		const want = "intact; node 0 had 1 corrupt chunk, repaired from the heap"
		if got := ok(c.Heap().CheckSnapshot(t.Context(), c.id))(t).Finding(); got != want {
			t.Errorf("the check found %q, want %q", got, want)
		}
	})
}

// The leaving node has the only intact copy of a chunk.
func TestDamagedCopiesAreRepairedBeforeARemoval(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newFragile(t, 3, 256<<10)
		c.overwrite(len(c.saved))
		c.rot(c.saved, 1, 1, 2)

		c.must(c.remove(0))
		c.Stop(0)
		c.wantReadable(c.id)
	})
}

// Without a verification, every later snapshot would share the damaged chunk, and the schedule would keep none that is intact.
func TestDamagedChunkDoesNotSpoilTheSchedule(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newFragile(t, 1, 256<<10)
		c.must(c.Heap().Schedule(t.Context(), message.Schedule{EveryMS: 60_000, Keep: 1}))
		time.Sleep(30 * time.Second)
		c.rot(c.saved, 1, 0)
		time.Sleep(40 * time.Second)

		c.overwrite(len(c.saved))
		c.wantReadable(message.LastSnapshot)
	})
}
