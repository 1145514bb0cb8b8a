package integration_test

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/iotest"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// fill allocates size bytes and writes random data to them.
func fill(ctx context.Context, t *testing.T, heap *client.Heap, dice *rand.Rand, size uint64) (message.Allocation, []byte) {
	t.Helper()
	x, err := heap.Malloc(ctx, size)
	if err != nil {
		t.Fatal(err)
	}
	b := make([]byte, size)
	for i := range b {
		b[i] = byte(dice.Uint32())
	}
	if _, err := heap.Write(ctx, b, x.Address); err != nil {
		t.Fatal(err)
	}
	return x, b
}

func readPast(ctx context.Context, t *testing.T, heap *client.Heap, id string, a message.Addr, size int) []byte {
	t.Helper()
	past, err := heap.Past(ctx, id)
	if err != nil {
		t.Fatal(err)
	}
	b := make([]byte, size)
	if err := past.ReadAt(b, a); err != nil {
		t.Fatal(err)
	}
	return b
}

// A snapshot moves through files into a cluster with fewer companies. What two snapshots share is transferred once.
func TestExportAndUpload(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		from, to := testcluster.New(t, 3, testcluster.Companies(5)), testcluster.New(t, 4, testcluster.Companies(2))
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		dice := rand.New(rand.NewPCG(1, 2))
		type stored struct {
			at    message.Addr
			bytes []byte
		}
		var all []stored
		seen := map[message.CompanyID]bool{}
		for len(seen) < 5 {
			x, b := fill(ctx, t, from.Heap(), dice, 700_001)
			all, seen[x.Blocks[0].Company] = append(all, stored{x.Address, b}), true
		}
		first, err := from.Heap().Snap(ctx, "the first")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := from.Heap().Write(ctx, []byte("changed"), all[0].at); err != nil {
			t.Fatal(err)
		}
		second, err := from.Heap().Snap(ctx, "")
		if err != nil {
			t.Fatal(err)
		}
		var whole, rest bytes.Buffer
		saved, err := from.Heap().SaveSnapshot(ctx, &whole, first.ID[:8], "", nil)
		if err != nil || saved.Bytes != uint64(whole.Len()) || saved.ID != first.ID {
			t.Fatalf("%+v %v", saved, err)
		}
		if _, err = from.Heap().SaveSnapshot(ctx, &rest, second.ID, first.ID, nil); err != nil || rest.Len() > whole.Len()/10 {
			t.Fatalf("what has changed takes %d bytes of %d: %v", rest.Len(), whole.Len(), err)
		}

		heap := to.Heap()
		if _, err := heap.LoadSnapshot(ctx, bytes.NewReader(rest.Bytes()), nil); message.CodeOf(err) != message.Missing {
			t.Errorf("a file was taken that needs another one: %v", err)
		}
		if _, err := heap.LoadSnapshot(ctx, bytes.NewReader(whole.Bytes()[:whole.Len()/2]), nil); message.CodeOf(err) != message.Corrupt {
			t.Errorf("half a file was taken: %v", err)
		}
		loaded, err := heap.LoadSnapshot(ctx, iotest.HalfReader(bytes.NewReader(whole.Bytes())), nil)
		if err != nil || loaded.ID != first.ID || loaded.Allocations != first.Allocations || loaded.Size != first.Size || loaded.Note != first.Note || loaded.TakenMS != first.TakenMS {
			t.Fatalf("%+v came as %+v: %v", first, loaded, err)
		}
		d, err := heap.Directory(ctx)
		if err != nil {
			t.Fatal(err)
		}
		for company := range seen { // a majority has it at once, and all soon
			to.Wait("all who keep a company to have it", func() bool {
				for _, id := range ring.SnapshotNodes(d, company) {
					c, err := askStore[message.Copy](snapshotsOf(to.Nodes[id]), message.KEPT, []byte(first.ID))
					if err != nil || !slices.Contains(c.Companies, company) {
						return false
					}
				}
				return true
			})
		}
		if again, err := heap.LoadSnapshot(ctx, bytes.NewReader(whole.Bytes()), nil); err != nil || !again.Known {
			t.Errorf("the same file again: %+v %v", again, err)
		}
		loaded, err = heap.LoadSnapshot(ctx, bytes.NewReader(rest.Bytes()), nil)
		if err != nil || loaded.ID != second.ID || loaded.Size != second.Size || loaded.Since != first.ID {
			t.Fatalf("%+v came as %+v: %v", second, loaded, err)
		}
		for _, x := range all {
			if !bytes.Equal(readPast(ctx, t, heap, first.ID, x.at, len(x.bytes)), x.bytes) {
				t.Errorf("the bytes at %s are others in the first snapshot", x.at)
			}
		}
		if got := readPast(ctx, t, heap, second.ID, all[0].at, 7); string(got) != "changed" {
			t.Errorf("the second snapshot has %q", got)
		}
		for id, n := range to.Nodes {
			unlock := testcluster.Lock(snapshotsOf(n), "uploads")
			left := testcluster.FieldValue(snapshotsOf(n), "uploads", "byToken").Len()
			if unlock(); left > 0 {
				t.Errorf("node %s still has %d drafts", id, left)
			}
		}
	})
}
