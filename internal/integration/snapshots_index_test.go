package integration_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// wantSetAside checks that each node has kept the chunks of its damaged store, once.
func (c *fragile) wantSetAside() {
	c.T.Helper()
	for _, id := range c.all() {
		kept, _ := filepath.Glob(filepath.Join(c.Dir(id), "snapshots.damaged-*", testcluster.ChunkFiles))
		if len(kept) != 1 {
			c.T.Errorf("node %s has set aside the files %q, want one file of chunks", id, kept)
		}
	}
}

func TestDamagedIndexOfAllNodesBlocksNoBackup(t *testing.T) {
	slow.Thorough(t)
	for _, size := range []int{256 << 10, 2560 << 10} {
		for _, how := range []testcluster.Damage{testcluster.Delete, testcluster.Rot} {
			for _, first := range []string{"snap", "load"} {
				testcluster.Subtest(t, fmt.Sprint(size, how, first), func(t *testing.T) {
					c := newFragile(t, 3, size)
					var file bytes.Buffer
					ok(c.Heap().SaveSnapshot(t.Context(), &file, c.id, "", nil))(t)
					current := c.overwrite(size)
					c.whileStopped(func(id message.NodeID) { c.DamageSnapshotFiles(id, testcluster.IndexFiles, how) })

					if first == "snap" {
						c.wantReadable(c.newSnapshot())
						c.wantSetAside()
					}
					ok(c.Heap().LoadSnapshot(t.Context(), &file, nil))(t)
					undo := c.restore(c.id)
					c.wantHeap(c.saved)
					c.restore(undo)
					c.wantHeap(current)
					c.wantRepaired(c.id)
				})
			}
		}
	}
}

// The deleted files stay readable while the nodes have them open.
func TestDamagedIndexOfAllRunningNodesIsRescued(t *testing.T) {
	slow.Thorough(t)
	for _, nodes := range []int{1, 3} {
		testcluster.Subtest(t, fmt.Sprint(nodes), func(t *testing.T) {
			c := newFragile(t, nodes, 256<<10)
			c.overwrite(len(c.saved))
			for _, id := range c.all() {
				c.DamageSnapshotFiles(id, testcluster.IndexFiles, testcluster.Delete)
			}
			time.Sleep(firstScrub)
			c.wantRepaired(c.id)

			c.whileStopped(func(message.NodeID) {})
			c.restore(c.id)
			c.wantHeap(c.saved)
		})
	}
}

func TestDamagedSnapshotIsRepairedByALoad(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c := newFragile(t, 3, 256<<10)
		var file bytes.Buffer
		ok(c.Heap().SaveSnapshot(t.Context(), &file, c.id, "", nil))(t)
		c.overwrite(len(c.saved))
		time.Sleep(5 * time.Second) // the logs are compacted; replaying them would write the snapshot again
		c.whileStopped(func(id message.NodeID) { c.DamageSnapshotFiles(id, testcluster.IndexFiles, testcluster.Delete) })
		time.Sleep(firstScrub)
		c.wantLost()
		c.wantSetAside()
		if warnings := strings.Join(c.status().Warnings, "\n"); !strings.Contains(warnings, health.LostSnapshotAdvice) {
			t.Errorf("the warnings are %q, want the advice %q", warnings, health.LostSnapshotAdvice)
		}

		ok(c.Heap().LoadSnapshot(t.Context(), &file, nil))(t)
		time.Sleep(time.Second)
		if r := c.status(); r.State != health.Healthy {
			t.Errorf("a second after the load, the verdict is %q with the warnings %q; want healthy", r.Verdict, r.Warnings)
		}
	})
}

// A snapshot with registers begins with an upload.
func TestDamagedDirectoryIsFoundByAnUpload(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newFragile(t, 1, 256<<10)
		var file bytes.Buffer
		ok(c.Heap().SaveSnapshot(t.Context(), &file, c.id, "", nil))(t)
		c.ExpectDamage(0)
		c.must(os.RemoveAll(filepath.Join(c.Dir(0), "snapshots")))

		ok(c.Heap().LoadSnapshot(t.Context(), &file, nil))(t)
		c.whileStopped(func(message.NodeID) {})
		c.wantRepaired(c.id)
	})
}
