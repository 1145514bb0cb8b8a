package ordered

import (
	"cmp"
	"math/rand/v2"
	"testing"

	"dmalloc/internal/core/integrity"
)

func checkedTreeOf(items ...int) Tree[int] {
	t := NewChecked("the numbers", cmp.Less[int], func(x int) uint32 { return integrity.Hash(0).Word(uint64(x)).Sum() })
	for _, x := range items {
		t.ReplaceOrInsert(x)
	}
	return t
}

func damageIn(f func()) (err error) {
	defer integrity.Catch(&err)
	f()
	return nil
}

func scrubAll(t Tree[int]) {
	var at any
	for done := false; !done; {
		at, done = Scrub(t, at, 7)
	}
}

// ORDERED1 to ORDERED3: after a flip in a key or a length, each search is right or fails, and the scrub fails.
func TestDamageNeverMisleadsASearch(t *testing.T) {
	const items = 300 // the even numbers from 0 on
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		set := checkedTreeOf().(*tree[int])
		for _, i := range random.Perm(items) {
			set.ReplaceOrInsert(2 * i)
		}
		n := set.root
		if random.IntN(3) > 0 {
			n = n.children[random.IntN(set.len(n)+1)]
		}
		if random.IntN(4) > 0 {
			n.items[random.IntN(set.len(n))] ^= 1 << random.IntN(11)
		} else {
			n.len ^= 1 << random.IntN(7)
		}

		for key := range 2*items - 1 {
			expect := func(want int) func(int) bool {
				return func(got int) bool {
					if got != want {
						t.Fatalf("a scan from %d begins with %d", key, got)
					}
					return false
				}
			}
			_ = damageIn(func() { AscendFrom(set, key, expect(key+key%2)) })
			_ = damageIn(func() { DescendFrom(set, key, expect(key-key%2)) })
			_ = damageIn(func() {
				if found := set.Has(key); found != (key%2 == 0) {
					t.Fatalf("Has(%d) is %v", key, found)
				}
			})
		}
		if damageIn(func() { scrubAll(set) }) == nil {
			t.Fatal("the scrub finds no damage")
		}
	}
}

func TestTamperSparesClones(t *testing.T) {
	type entry struct{ key, value int }
	set := NewChecked("the entries", func(a, b entry) bool { return a.key < b.key }, func(e entry) uint32 { return uint32(e.value) })
	set.ReplaceOrInsert(entry{1, 1000})
	clone := Clone(set)
	Tamper(set, entry{1, 9000})

	if err := damageIn(func() { set.ReplaceOrInsert(entry{1, 5}) }); err == nil || err.Error() != "found damage in the entries" {
		t.Errorf("replacing the damaged item: %v", err)
	}
	if got, _ := clone.Get(entry{key: 1}); got.value != 1000 {
		t.Errorf("the clone has %v", got)
	}
}
