package image

import (
	"testing"

	"pgregory.net/rapid"

	"dmalloc/internal/core/company/pagestore"
	"dmalloc/message"
)

// IMAGE2: the root does not depend on which trees are reused.
func TestWritePagesIgnoresHistory(t *testing.T) {
	number := rapid.OneOf(rapid.Uint64Range(0, 40), rapid.Uint64Range(500, 530), rapid.Uint64Range(1000, 2100), rapid.Uint64Range(32_760, 33_300))
	rapid.Check(t, func(t *rapid.T) {
		store, memStore, written, want := pagestore.New(0, nil), NewMemStore(), new(WrittenPages), map[uint64][]byte{}
		for round := range rapid.IntRange(1, 12).Draw(t, "rounds") {
			for _, i := range rapid.SliceOfN(number, 0, 6).Draw(t, "written") {
				want[i] = []byte{byte(round + 1)}
				if err := store.WriteAt(i*message.PageSize, want[i]); err != nil {
					t.Fatal(err)
				}
			}
			first, n := number.Draw(t, "zeroed"), rapid.SampledFrom([]uint64{0, 1, 600, 40_000}).Draw(t, "pages")
			store.Zero(first*message.PageSize, n*message.PageSize)
			for i := range want {
				if i >= first && i < first+n {
					delete(want, i)
				}
			}
			switch rapid.IntRange(0, 9).Draw(t, "event") {
			case 0:
				memStore = NewMemStore()
			case 1:
				store.Snapshot() // one that is not written
				continue
			}
			root, count, err := WritePages(memStore, store.Snapshot(), written)
			if fresh := write(t, NewMemStore(), want); err != nil || count != uint64(len(want)) || (root == nil) != (fresh == nil) || root != nil && *root != *fresh {
				t.Fatalf("round %d: %d pages with root %v, want %d with %v: %v", round, count, root, len(want), fresh, err)
			}
		}
	})
}

type countingSink struct {
	Sink
	calls int
}

func (s *countingSink) Have(n Name) (bool, error) {
	s.calls++
	return s.Sink.Have(n)
}

func TestWritePagesSkipsUnchangedTrees(t *testing.T) {
	store, sink, written := pagestore.New(0, nil), &countingSink{Sink: NewMemStore()}, new(WrittenPages)
	for i := range uint64(1000) { // each in a tree of its own
		if err := store.WriteAt(i*width*message.PageSize, []byte{1}); err != nil {
			t.Fatal(err)
		}
	}
	for _, value := range []byte{2, 3} {
		sink.calls = 0
		if err := store.WriteAt(0, []byte{value}); err != nil {
			t.Fatal(err)
		}
		if _, _, err := WritePages(sink, store.Snapshot(), written); err != nil {
			t.Fatal(err)
		}
	}
	if sink.calls > 2*width+3 {
		t.Errorf("a change of one page looked up %d trees", sink.calls)
	}
}
