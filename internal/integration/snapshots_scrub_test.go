package integration_test

import (
	"bytes"
	"context"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client/snapshots"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

const storeDir = "snapshots" // in a node's directory

// closeStore closes a node's store, whose cache would hide damage, and returns its directory. The node reopens the store once the
// clock advances or a request arrives.
func closeStore(t *testing.T, n *node.Node) string {
	t.Helper()
	time.Sleep(time.Second) // queries and repairs finish
	synctest.Wait()
	s := snapshotsOf(n)
	defer testcluster.Lock(s)()
	opened := testcluster.Field[*chunkstore.Store](s, "opened")
	check(t, (*opened).Close())
	*opened = nil
	return filepath.Join((*testcluster.Field[service.Host](s, "host")).Dir(), storeDir)
}

// flipBits damages a node's store files that match pattern, as bit rot would.
func flipBits(t *testing.T, n *node.Node, pattern string, every int) {
	t.Helper()
	dir := closeStore(t, n)
	all, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil || len(all) == 0 {
		t.Fatal(all, err)
	}
	for _, name := range all {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		begin, end := len(b)/2, len(b)*3/4
		if every == 1 { // nodes need not have the same chunks at the same places
			begin, end = 0, len(b)
		}
		for at := begin; at < end; at += every {
			b[at] ^= 8
		}
		if err := os.WriteFile(name, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// corruptIndex damages all index files of a node's store, from the start of each file.
func corruptIndex(t *testing.T, n *node.Node) {
	t.Helper()
	dir := closeStore(t, n)
	all, err := filepath.Glob(filepath.Join(dir, "*.sst"))
	if err != nil || len(all) == 0 {
		t.Fatal(all, err)
	}
	for _, name := range all {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for at := 0; at < len(b)*3/4; at += 50 {
			b[at] ^= 8
		}
		if err := os.WriteFile(name, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// `snap check` finds flipped bits and repairs them from other nodes. If no node has a chunk, it names the lost
// allocation.
func TestScrubRepairsFlippedBits(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		h.ExpectDamage(0, 1, 2)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		heap := h.Heap()
		c := rand.NewChaCha8([32]byte{3})
		want := map[message.Addr][]byte{}
		for range 4 {
			x, err := heap.Malloc(ctx, 256<<10)
			if err != nil {
				t.Fatal(err)
			}
			b := make([]byte, 256<<10)
			_, _ = c.Read(b)
			if _, err := heap.WriteAt(ctx, b, x.Address); err != nil {
				t.Fatal(err)
			}
			want[x.Address] = b
		}
		s, err := heap.Snap(ctx, "")
		if err != nil {
			t.Fatal(err)
		}
		whole := func() bool {
			// KeptSnapshots gives up on nodes that the race detector slows down, and their abandoned queries would pile up.
			all, err := snapshots.StatusExcept(ctx, heap.SnapshotClient, message.NoNode)
			return err == nil && len(all) == 1 && all[0].Copies == 3
		}
		h.Wait("all nodes to have the snapshot", whole)
		check := func(id message.NodeID) (x message.Checked) {
			t.Helper()
			c, err := heap.CheckSnapshot(ctx, s.ID)
			if err != nil || len(c.Nodes) != 3 || len(c.Silent) > 0 {
				t.Fatalf("%+v %v", c, err)
			}
			return c.Nodes[id]
		}
		if x := check(1); x.Mended != 0 || x.Pieces < 200 {
			t.Errorf("nothing was damaged, and yet: %+v", x)
		}

		flipBits(t, h.Nodes[1], "*.blob", 40000)
		if x := check(1); x.Mended == 0 || x.Lost != 0 {
			t.Errorf("damaged chunks were not repaired: %+v", x)
		}
		if x := check(1); x.Mended != 0 {
			t.Errorf("the repair did not last: %+v", x)
		}

		h.Wait("the snapshot to be whole again", whole)

		flipBits(t, h.Nodes[2], "*.sst", 100)
		if x := check(2); !x.Anew && x.Mended == 0 {
			t.Errorf("a damaged list was not noticed: %+v", x)
		}
		h.Wait("the snapshot to be whole again", whole)
		past, err := heap.Past(ctx, s.ID)
		if err != nil {
			t.Fatal(err)
		}
		for a, b := range want {
			got := make([]byte, len(b))
			if err := past.ReadAt(got, a); err != nil || !bytes.Equal(got, b) {
				t.Errorf("%s is not what it was: %v", a, err)
			}
		}

		for id := range message.NodeID(2) { // one copy is enough for all others
			corruptIndex(t, h.Nodes[id])
		}
		for id := range message.NodeID(2) {
			if x := check(id); x.Lost != 0 {
				t.Errorf("node 2 has all, and yet node %s says %+v", id, x)
			}
		}
		h.Wait("the snapshot to be whole again", whole)

		for a := range want { // otherwise the nodes would repair the snapshot from the heap
			testcluster.Must[uint64](t)(heap.WriteAt(ctx, bytes.Repeat([]byte{1}, 256<<10), a))
		}
		for _, n := range h.Nodes { // all of them, so nobody has them
			flipBits(t, n, "../"+storeDir+"*/*.blob", 1) // also in the stores that were set aside above
		}
		lost, err := heap.CheckSnapshot(ctx, s.ID)
		if message.CodeOf(err) != message.Corrupt || len(lost.Loss.Allocations)+len(lost.Loss.Companies) == 0 {
			t.Errorf("what is lost was not named: %+v %v", lost, err)
		}
		t.Log(err)

		if err := heap.DropSnapshot(ctx, s.ID); err != nil {
			t.Fatal(err)
		}
		if _, err := heap.CheckSnapshot(ctx, s.ID); message.CodeOf(err) != message.Missing {
			t.Errorf("a removed snapshot is reported as %v", err)
		}
	})
}
