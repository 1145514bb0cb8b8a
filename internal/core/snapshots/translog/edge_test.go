package translog

import (
	"bytes"
	"fmt"
	"testing"

	"golang.org/x/mod/sumdb/tlog"
	"pgregory.net/rapid"
)

// An edge that is encoded and decoded after each leaf gives the same roots and stored hashes as tlog with all hashes.
func TestEdge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var e Edge
		var kept []Hash
		reader := tlog.HashReaderFunc(func(indexes []int64) (hashes []Hash, err error) {
			for _, i := range indexes {
				hashes = append(hashes, kept[i])
			}
			return hashes, nil
		})
		for n := range int64(rapid.IntRange(0, 70).Draw(t, "leaves")) {
			leaf := fmt.Appendf(nil, "leaf %d", n)
			want, err := tlog.StoredHashes(n, leaf, reader)
			if err != nil {
				t.Fatal(err)
			}
			if got := e.Append(HashOf(leaf)); fmt.Sprint(got) != fmt.Sprint(want) {
				t.Fatalf("leaf %d: %v, not %v", n, got, want)
			}
			kept = append(kept, want...)
			if rapid.Bool().Draw(t, "crash") {
				b := e.AppendBinary(nil)
				again, err := ParseEdge(b)
				if err != nil || len(b) > MaxEdge {
					t.Fatal(err)
				}
				if again != e {
					t.Fatalf("after %d leaves an edge is decoded as another one", n+1)
				}
				e = again
			}
		}
		root, err := tlog.TreeHash(e.Size(), reader)
		if err != nil {
			t.Fatal(err)
		}
		if c := e.Checkpoint(Origin{cluster, 1, 0}); c.Root != root || c.Size != e.Size() {
			t.Fatalf("the root of %d leaves is %s, not %s", c.Size, c.Root, root)
		}
	})
}

// TRANSLOG1: any edge that decodes has exactly that encoding.
func FuzzEdge(f *testing.F) {
	l := newLog(1, 13)
	f.Add(l.edge.AppendBinary(nil))
	f.Add(new(Edge).AppendBinary(nil))
	f.Add([]byte{0x40, 0, 0, 0, 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		if e, err := ParseEdge(b); err == nil && !bytes.Equal(e.AppendBinary(nil), b) {
			t.Fatalf("%x is an edge, and is written %x", b, e.AppendBinary(nil))
		}
	})
}
