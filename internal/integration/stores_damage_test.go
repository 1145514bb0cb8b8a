package integration_test

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/internal/testing/matrix"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// discardDelay is a time by which a node has deleted a damaged store of snapshots that is no longer needed.
const discardDelay = 4 * time.Minute

// receiptCluster is a cluster with one company, which compacts its log often.
type receiptCluster struct {
	maintained
	block  message.Addr
	leaves []client.LeafID
}

func newReceiptCluster(t *testing.T, nodes int) *receiptCluster {
	c := &receiptCluster{}
	c.Cluster = testcluster.New(t, nodes, testcluster.Companies(1), func(s *message.Settings) { s.Thresholds.RaftSnapshotEntries = 20 })
	c.block = ok(c.Heap().Malloc(t.Context(), 8))(t).Address
	c.compact()
	return c
}

// compact writes with receipts until every node has a new Raft snapshot of the company, and so has synced its receipts.
func (c *receiptCluster) compact() {
	c.T.Helper()
	raftSnapshots := func(id message.NodeID) string {
		all, _ := filepath.Glob(filepath.Join(c.Dir(id), "raft/*/*/snapshot-part-*/snapshot-1-*/snapshot-????????????????"))
		return strings.Join(all, " ")
	}
	for id := range c.Nodes {
		before := raftSnapshots(id)
		c.Wait("a Raft snapshot of node "+id.String(), func() bool {
			asked, got := client.WithReceipts(c.T.Context())
			testcluster.Must[uint64](c.T)(c.Heap().WriteAt(asked, []byte{1}, c.block))
			c.leaves = append(c.leaves, got.Leaves()...)
			time.Sleep(200 * time.Millisecond)
			return raftSnapshots(id) != before
		})
	}
}

// proofs returns a node's proof of every receipt.
func (c *receiptCluster) proofs(id message.NodeID) (all []byte) {
	c.T.Helper()
	for _, leaf := range c.leaves {
		m := message.New(message.PROVE)
		m.Company = leaf.Company
		message.Set(m, message.TreeRequest{Size: uint64(len(c.leaves)), Leaf: leaf.Number})
		all = append(all, testcluster.Must[*message.Message](c.T)(c.Heap().Ask(c.T.Context(), id, m)).Data...)
	}
	return all
}

// damage changes the first byte of the files of a node that match a pattern, or removes them if they are empty.
func (c maintained) damage(id message.NodeID, pattern string) {
	c.T.Helper()
	c.ExpectDamage(id)
	synctest.Wait()
	paths := testcluster.Must[[]string](c.T)(filepath.Glob(filepath.Join(c.Dir(id), pattern)))
	if len(paths) == 0 {
		c.T.Fatalf("node %s has no file %s", id, pattern)
	}
	for _, path := range paths {
		data := testcluster.Must[[]byte](c.T)(os.ReadFile(path))
		c.must(os.Remove(path)) // a new inode shows the change, even if the clock has not advanced
		if len(data) > 0 {
			data[0] ^= 1
			c.must(os.WriteFile(path, data, 0o600))
		}
	}
}

func (c maintained) setAside(id message.NodeID, store string) []string {
	return chunkstore.FindSetAside(filepath.Join(c.Dir(id), store))
}

// A new kind of file fails this test until somebody has decided what a node must do if it is damaged.
func TestEveryFileOfANodeHasAKind(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newReceiptCluster(t, 3)
		ok(c.Heap().Snap(t.Context(), ""))(t)
		time.Sleep(time.Second) // every node has the snapshot
		synctest.Wait()
		files := matrix.FilesByKind(c.Dir(0))
		unknown := files[""]
		c.Stop(0)
		maps.Copy(files, matrix.FilesByKind(c.Dir(0)))

		if len(files[""]) > 0 {
			t.Errorf("the files %q of a running node and %q are of no kind in matrix.FileKinds", unknown, files[""])
		}
		for _, kind := range matrix.FileKinds() {
			if !kind.Transient && len(files[kind.Pattern]) == 0 {
				t.Errorf("the node has no file %s", kind.Pattern)
			}
		}
	})
}

// RECEIPTS3, RECEIPTS4
func TestDamagedReceiptsOfARunningNodeAreFetchedAgain(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newReceiptCluster(t, 3)
		c.damage(1, "receipts/*.sst")
		time.Sleep(firstScrub)
		c.compact()

		c.Stop(1) // its cache could hide the damage
		c.Ready(c.Restart(1))
		if !bytes.Equal(c.proofs(1), c.proofs(0)) {
			t.Error("the repaired node has other proofs than an intact one")
		}
		if dirs := c.setAside(1, "receipts"); len(dirs) > 0 {
			t.Errorf("the node still has %q, want them deleted", dirs)
		}
	})
}

func TestDamagedListOfTablesLosesNothingOnASingleNode(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newReceiptCluster(t, 1)
		id := ok(c.Heap().Snap(t.Context(), ""))(t).ID
		c.compact() // the log can no longer write the snapshot again
		want := c.proofs(0)
		c.Stop(0)
		c.damage(0, "*s/MANIFEST-*")
		c.Ready(c.Restart(0))

		time.Sleep(discardDelay)
		if dirs := append(c.setAside(0, "receipts"), c.setAside(0, "snapshots")...); len(dirs) > 0 {
			t.Errorf("the node still has %q, want them deleted", dirs)
		}
		if !bytes.Equal(c.proofs(0), want) {
			t.Error("the proofs have changed")
		}
		if checked, err := c.Heap().CheckSnapshot(t.Context(), id); err != nil || checked.Finding() != "intact" {
			t.Errorf("CheckSnapshot = %q, %v; want it intact", checked.Finding(), err)
		}
	})
}

// SNAPSHOTS3, RECEIPTS4
func TestDamagedStoresWithTheOnlyCopiesAreKept(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c := newReceiptCluster(t, 1)
		ok(c.Heap().Snap(t.Context(), ""))(t)
		c.compact()
		c.Stop(0)
		c.damage(0, "*s/*.sst")
		c.Ready(c.Restart(0))

		time.Sleep(discardDelay)
		warnings := strings.Join(c.status().Warnings, "\n")
		for _, store := range []string{"receipts", "snapshots"} {
			if dirs := c.setAside(0, store); len(dirs) != 1 || !strings.Contains(warnings, health.KeptStore(dirs[0])) {
				t.Errorf("the node has set aside %q, and the warnings are %q; want one store of %s, which they name", dirs, warnings, store)
			}
		}

		// New receipts do not depend on the lost ones.
		asked, got := client.WithReceipts(t.Context())
		ok(c.Heap().WriteAt(asked, []byte{2}, c.block))(t)
		ok(c.Heap().Receipt(t.Context(), got.Leaves()[0]))(t)
	})
}
