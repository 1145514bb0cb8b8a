package company

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"testing"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// churn sets and deletes random keys, with values of many sizes.
func (d *driver) churn(random *rand.Rand, format, changes, keys int) {
	for range changes {
		key := fmt.Sprintf("%s\x01%d", tablePrefix, random.IntN(keys))
		x := setValue(key, []int{0, 1, 16, 17, 100, 100, 700, 5000}[random.IntN(8)])
		if random.IntN(4) == 0 {
			x = dropValue(key)
		}
		d.doIn(format, changeOf(x))
	}
}

// cut takes a snapshot through the log, as a cluster of the given format does.
func (d *driver) cut(t *testing.T, format int, sink image.Sink, drawn *ChunkCache) image.Name {
	t.Helper()
	d.next++
	a := d.Apply(d.next, &message.Batch{Format: format, Messages: []*message.Message{snap(message.SnapHold, 7, 1000), snap(message.SnapCapture, 7, 0)}})
	name, _, err := a.Cuts[0].WriteChunks(sink, drawn)
	if err != nil {
		t.Fatal(err)
	}
	return name
}

// Replicas that run the release of format 5 must arrive at the same state and the same root hash. The expected values come from
// the code that had the released encodings, so they must not change.
func TestFormat5KeepsItsHashes(t *testing.T) {
	d, random := newLarge(), rand.New(rand.NewPCG(5, 5))
	store, drawn := image.NewMemStore(), new(ChunkCache)
	var root image.Name
	for range 3 {
		d.churn(random, 0, 10_000, 12_000)
		root = d.cut(t, 0, store, drawn)
	}
	got := fmt.Sprintf("%.8x %.8x %.16s", root[:], sha256.Sum256(saved(t, d.Snapshot())), sumsOf(d.Company, 0).Root)
	if want := "c9608756b144972d 92a33efd1e9400ec b21ea1e8136afc98"; got != want {
		t.Errorf("the heap snapshot, the Raft snapshot and the checksum are %s, want %s", got, want)
	}
}

// A replica that has taken every snapshot, one that has just loaded a Raft snapshot, and one that is restored from the heap snapshot
// all compute the same root.
func TestRootIsIndependentOfHistory(t *testing.T) {
	d, random := newLarge(), rand.New(rand.NewPCG(6, 6))
	store, drawn := image.NewMemStore(), new(ChunkCache)
	for round, changes := range []int{5000, 1, 0, 30, 2000, 1} {
		d.churn(random, 6, changes, 4000)
		restarted := &driver{Company: d.Company, next: d.next}
		restarted.reload(t)
		root := d.cut(t, 6, store, drawn)
		if other := restarted.cut(t, 6, image.NewMemStore(), new(ChunkCache)); other != root {
			t.Fatalf("round %d: the root is %s, but %s after a restart", round, root, other)
		}
		if again, im, err := restoreCompany(t, store, root, true).Snapshot().WriteChunks(store, new(ChunkCache)); err != nil || again != root || im.Keys != uint64(d.tables.keys.Len()) {
			t.Fatalf("round %d: the root is %s, but %s with %d keys after a restore: %v", round, root, again, im.Keys, err)
		}
	}
}

// byteCounter counts the bytes that are offered to a sink.
type byteCounter struct {
	image.Sink
	bytes int
}

func (s *byteCounter) Put(n image.Name, p image.Piece) error {
	s.bytes += len(p.Body)
	return s.Sink.Put(n, p)
}

func TestSnapshotOfOnePutIsSmall(t *testing.T) {
	d, sink, drawn := newLarge(), &byteCounter{Sink: image.NewMemStore()}, new(ChunkCache)
	for i := range 50_000 {
		d.doIn(6, putOf(i, []byte("v")))
	}
	d.cut(t, 6, sink, drawn)
	whole := sink.bytes
	d.doIn(6, putOf(1, []byte("w")))
	if d.cut(t, 6, sink, drawn); sink.bytes-whole > 192<<10 { // a tree of 32 pages, and some chunks of keys
		t.Errorf("one put led to %d bytes of chunks; the whole table has %d", sink.bytes-whole, whole)
	}
}
