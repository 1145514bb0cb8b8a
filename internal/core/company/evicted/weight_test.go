package evicted

import "testing"

func TestWeightRaisesTheLimitOnTombstones(t *testing.T) {
	const want = MaxTombstones + 10
	s := Set{Weight: 2}
	for key := range uint64(want) {
		s.Add(attempt(1+key, 1, 7), 0, 0)
	}

	loaded, err := Parse(s.Append(nil), 0)
	if err != nil {
		t.Fatal(err)
	}
	loaded.Add(attempt(want+1, 1, 7), 0, 0) // without a weight, this replaces a tombstone
	if s.len() != want || loaded.len() != want {
		t.Errorf("%d tombstones with weight 2, and %d after one more with weight 1, want %d each", s.len(), loaded.len(), want)
	}
}
