package pagestore

import (
	"slices"
	"testing"
)

func writePageAt(t *testing.T, s *Store, at, page uint64) {
	t.Helper()
	s.SetIndex(at)
	if err := s.WriteAt(page*size, []byte{byte(at)}); err != nil {
		t.Fatal(err)
	}
}

// Changed is exact for the changes after the first question about a chunk, and an upper bound for earlier ones.
func TestChanged(t *testing.T) {
	var s Store
	if got := s.Changed(5*chunkPages, 1, 2); got != 2 {
		t.Errorf("a store that was loaded at 2 returned %d", got)
	}
	writePageAt(t, &s, 3, 7)
	writePageAt(t, &s, 4, 8)
	if got := s.Changed(7, 1, 5); got != 4 {
		t.Errorf("the first question returned %d; want the chunk's last change, 4", got)
	}
	writePageAt(t, &s, 6, 7)
	writePageAt(t, &s, 7, 9)
	if a, b, c := s.Changed(7, 1, 8), s.Changed(7, 3, 8), s.Changed(8, 1, 8); a != 6 || b != 7 || c != 4 {
		t.Error(a, b, c)
	}
	s.SetIndex(9)
	s.Zero(0, chunkPages*size)
	if got := s.Changed(9, 1, 9); got != 9 {
		t.Errorf("a page was dropped with its chunk at 9, but Changed returned %d", got)
	}
}

func TestChangedSince(t *testing.T) {
	const n = 2 * chunkPages
	var s Store
	writePageAt(t, &s, 1, 0)
	if got := s.ChangedSince(0, n, 1, 1); !slices.Equal(got, []Run{{0, n}}) {
		t.Errorf("since the start: %v, want all pages", got)
	}
	for _, page := range []uint64{3, chunkPages - 1, chunkPages, n, 1 << 16, 1<<20 + 5} {
		writePageAt(t, &s, 2, page)
	}
	if got, want := s.ChangedSince(0, n, 2, 2), []Run{{3, 1}, {chunkPages - 1, 2}}; !slices.Equal(got, want) {
		t.Errorf("since 2: %v, want %v", got, want)
	}
}
