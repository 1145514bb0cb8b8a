package pagestore

import "testing"

// Changed reports every change made after its first call.
func TestChanged(t *testing.T) {
	var s Store
	write := func(at uint64, page uint64, p string) {
		s.SetIndex(at)
		if err := s.WriteAt(page*size, []byte(p)); err != nil {
			t.Fatal(err)
		}
	}
	write(3, 7, "a")
	if got := s.Changed(7, 1, 5); got != 5 {
		t.Errorf("the first call, at 5, returned %d; want 5", got)
	}
	write(6, 7, "a")
	write(7, 9, "b")
	if a, b, c := s.Changed(7, 1, 8), s.Changed(7, 3, 8), s.Changed(8, 1, 8); a != 6 || b != 7 || c != 5 {
		t.Error(a, b, c)
	}
	s.SetIndex(9)
	s.Zero(9*size, size)
	if got := s.Changed(9, 1, 9); got != 9 {
		t.Errorf("a page was dropped at 9, but Changed returned %d", got)
	}
}
