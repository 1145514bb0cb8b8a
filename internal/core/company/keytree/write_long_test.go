//go:build long

package keytree

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/testing/slow"
)

// KEYTREE4 and KEYTREE5, also when the sink loses its chunks or fails, and when snapshots are written out of order.
func TestRootDependsOnlyOnTheKeys(t *testing.T) {
	for seed := range uint64(slow.Rounds(3)) {
		m, memStore, last := newModel(seed), image.NewMemStore(), new(Written)
		var older *Tree
		var olderRoot image.Name
		for round := range 60 {
			if m.step(t, []int{1, 10, 300, 6000}[m.random.IntN(4)]); m.Len() == 0 {
				continue
			}
			frozen := m.Snapshot()
			switch m.random.IntN(10) {
			case 0:
				memStore = image.NewMemStore()
			case 1:
				if _, err := frozen.Write(&meter{MemStore: memStore, failAt: 1}, last); !errors.Is(err, errInjected) {
					t.Fatalf("seed %d, round %d: the sink failed, but Write returned %v", seed, round, err)
				}
			}
			root := mustWrite(t, frozen, memStore, last)
			want, rebuilt := m.rows(), New(0, 0)
			var stream, read []byte
			for _, r := range want {
				rebuilt.Put([]byte(r.key), r.Entry)
				stream = AppendRow(stream, []byte(r.key), r.Entry)
			}
			if fresh := mustWrite(t, rebuilt.Snapshot(), image.NewMemStore(), new(Written)); fresh != root {
				t.Fatalf("seed %d, round %d: KEYTREE4: the root is %s, but %s without a history", seed, round, root, fresh)
			}
			if err := image.Read(memStore, root, func(p []byte) error { read = append(read, p...); return nil }); err != nil || !bytes.Equal(read, stream) {
				t.Fatalf("seed %d, round %d: KEYTREE5: the stream differs: %v", seed, round, err)
			}
			for range 5 {
				var got []row
				from, before := m.key(m.random.IntN(12_000)), m.key(m.random.IntN(12_000))
				if err := Open(memStore, root).Range([]byte(from), []byte(before), collect(&got)); err != nil || !slices.Equal(got, within(want, from, before)) {
					t.Fatalf("seed %d, round %d: wrong stored range from %q to %q: %v", seed, round, from, before, err)
				}
			}
			if older != nil && round%7 == 0 && mustWrite(t, older, memStore, last) != olderRoot {
				t.Fatalf("seed %d, round %d: an older snapshot has another root when it is written later", seed, round)
			}
			older, olderRoot = frozen, root
		}
	}
}
