package block

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
)

// The set grows to many segments and shrinks to nothing, twice.
func TestSetMatchesASortedSlice(t *testing.T) {
	var s set
	var want []pair
	holds := func(s sealed, p pair) bool { return s.open() == p }
	random := rand.New(rand.NewPCG(1, 2))
	for step := range 24_000 {
		p, growing := pair{16 + 16*random.Uint64N(200), 16 * random.Uint64N(20)}, step/6000%2 == 0
		if !growing && len(want) > 0 && step%4 > 0 {
			p = want[random.IntN(len(want))]
		}
		i, found := slices.BinarySearchFunc(want, p, func(a, b pair) int { return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(a.second, b.second)) })
		padded := slices.Concat([]pair{{}}, want[max(i-1, 0):min(i+1, len(want))], []pair{{}})[min(i, 1):]
		if before, next := s.around(p); before != padded[0] || next != padded[1] || s.has(p) != found {
			t.Fatalf("step %d: %v is between %v and %v, want %v", step, p, before, next, padded[:2])
		}
		if growing && !found {
			s.insert(p)
			want = slices.Insert(want, i, p)
		} else if s.delete(p); found {
			want = slices.Delete(want, i, i+1)
		}
		if s.len() != len(want) || s.len() > 0 && s.max() != want[s.len()-1] || step%500 == 0 && !slices.EqualFunc(slices.Concat(s.segments...), want, holds) {
			t.Fatalf("step %d: the set differs", step)
		}
	}
}

func TestTakeAll(t *testing.T) {
	s := New(4096, 8192)
	if err := s.TakeAll([]Extent{{4112, 16}, {4160, 32}, {4096, 16}}); err != nil || s.Free() != 4096-64 || s.Len() != 2 || s.Check() != nil {
		t.Errorf("%v\n%s", err, s)
	}
	for _, bad := range [][]Extent{{{4096, 32}, {4112, 16}}, {{4096, 16}, {4096, 16}}, {{4096, 8}, {4104, 8}}, {{4096, 16}, {4112, 0}}, {{8176, 16}, {8192, 16}}} {
		if New(4096, 8192).TakeAll(bad) == nil {
			t.Errorf("%v were accepted", bad)
		}
	}
}
