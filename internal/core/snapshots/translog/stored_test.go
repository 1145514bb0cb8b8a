package translog

import (
	"testing"

	"golang.org/x/mod/sumdb/tlog"
)

// A tree can be continued from its edge alone, and from its stored hashes.
func TestStoredEdge(t *testing.T) {
	stored := map[int64]Hash{}
	read := tlog.HashReaderFunc(func(at []int64) (all []Hash, err error) {
		for _, i := range at {
			all = append(all, stored[i])
		}
		return all, nil
	})
	var e Edge
	for n := range int64(70) {
		e.Stored(func(at int64, h Hash) {
			if stored[at] != h {
				t.Fatalf("of %d leaves, hash %d is another one", n, at)
			}
		})
		if again, err := EdgeOf(n, read); err != nil || again != e {
			t.Fatalf("%d leaves: %v", n, err)
		}
		for i, h := range e.Append(HashOf([]byte{byte(n)})) {
			stored[First(n)+int64(i)] = h
		}
	}
}
