//go:build long

package past

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// Diff reads only the pages that differ, and each of them once, in whatever order the keys were written.
func TestDiffOfManyKeysReadsLittle(t *testing.T) {
	const keys = 100_000
	o, dice := newOneTable(t), rand.New(rand.NewPCG(1, 2))
	o.put(dice.Perm(keys), 1)
	first := o.snap()
	o.put([]int{77}, 2)
	second := o.snap()
	want := []Change{{Kind: "table_changed", Name: "t", Changed: 1}, {Kind: "key_changed", Name: "t", Key: "77"}}
	if got := o.diff(first, second); !slices.Equal(got, want) || o.pieces > 20 {
		t.Errorf("one changed key took %d chunks: %+v", o.pieces, got)
	}

	o.put(dice.Perm(keys), 2)
	third := o.snap()
	got := o.diff(second, third)
	if len(got) != keys || got[0].Changed != keys-1 || got[77].Key != "76" || got[78].Key != "78" {
		t.Fatalf("%d changes, the first is %+v", len(got), got[0])
	}
	pages := int(second.parts[1].Pages + third.parts[1].Pages)
	if o.pieces > pages*5/4 || o.gets > pages/5 {
		t.Errorf("comparing %d pages took %d chunks in %d requests", pages, o.pieces, o.gets)
	}
	t.Logf("%d pages, %d pieces, %d requests", pages, o.pieces, o.gets)
	for range second.Diff(third) {
		break // Diff must not call the loop's body again
	}
}
