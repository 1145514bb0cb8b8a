package ordered

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

func treeOf(items ...int) Tree[int] {
	t := New(cmp.Less[int])
	for _, x := range items {
		t.ReplaceOrInsert(x)
	}
	return t
}

func TestScanBounds(t *testing.T) {
	tree := treeOf(30, 10, 40, 20)
	for name, c := range map[string]struct {
		scan func(f func(int) bool)
		want []int
	}{
		"Ascend":      {func(f func(int) bool) { Ascend(tree, f) }, []int{10, 20, 30, 40}},
		"AscendFrom":  {func(f func(int) bool) { AscendFrom(tree, 20, f) }, []int{20, 30, 40}},
		"AscendRange": {func(f func(int) bool) { AscendRange(tree, 20, 40, f) }, []int{20, 30}},
		"DescendFrom": {func(f func(int) bool) { DescendFrom(tree, 30, f) }, []int{30, 20, 10}},
	} {
		if got := slices.Collect(c.scan); !slices.Equal(got, c.want) {
			t.Errorf("%s visits %v, want %v", name, got, c.want)
		}
	}
}

func TestCloneIsIndependent(t *testing.T) {
	tree := treeOf(1, 2)
	clone := Clone(tree)
	tree.Delete(1)
	clone.ReplaceOrInsert(3)
	if tree.Len() != 1 || !tree.Has(2) || clone.Len() != 3 || !clone.Has(1) {
		t.Errorf("the tree has %d items and its clone %d, want 1 and 3", tree.Len(), clone.Len())
	}
}

// Every read and write of the heap scans a tree.
func TestScansDoNotAllocate(t *testing.T) {
	tree := treeOf(1, 2, 3)
	allocations := testing.AllocsPerRun(10, func() {
		sum := 0
		add := func(x int) bool { sum += x; return true }
		Ascend(tree, add)
		AscendFrom(tree, 2, add)
		AscendRange(tree, 1, 3, add)
		DescendFrom(tree, 2, add)
	})
	if allocations != 0 {
		t.Errorf("four scans allocate %v times, want 0", allocations)
	}
}

// leaves checks the shape of the subtree of n, and returns its depth and its number of leaves.
func leaves(t *testing.T, set *tree[int], n *node[int]) (depth, count int) {
	if items := set.len(n); n != set.root && items < minItems {
		t.Fatalf("a node has only %d items", items)
	}
	if n.isLeaf() {
		return 1, 1
	}
	for i, child := range n.children[:set.len(n)+1] {
		d, c := leaves(t, set, child)
		if i > 0 && d != depth {
			t.Fatalf("siblings have the depths %d and %d", depth, d)
		}
		depth = d
		count += c
	}
	return depth + 1, count
}

// The tree grows to three levels and shrinks to nothing, twice. A clone from each stage must keep its items.
func TestTreeAgreesWithAMap(t *testing.T) {
	const keys = 12_000
	random := rand.New(rand.NewPCG(1, 2))
	set := checkedTreeOf()
	model := map[int]bool{}
	clones := map[Tree[int]][]int{}

	for _, insertions := range []float64{0.9, 0.5, 0.1, 0, 1, 0.3, 0} {
		for _, key := range random.Perm(keys) {
			if set.Has(key) != model[key] {
				t.Fatalf("Has(%d) is %v", key, !model[key])
			}
			change, existed := set.Delete, model[key]
			delete(model, key)
			if random.Float64() < insertions {
				change = set.ReplaceOrInsert
				model[key] = true
			}
			if old, found := change(key); found != existed || (found && old != key) {
				t.Fatalf("a change of %d returns %d, %v", key, old, found)
			}
		}
		clones[Clone(set)] = slices.Sorted(maps.Keys(model))
	}

	for clone, want := range clones {
		leaves(t, clone.(*tree[int]), clone.(*tree[int]).root)
		for from := -1; from <= keys; from += 1 + random.IntN(100) {
			i, found := slices.BinarySearch(want, from)
			if up := slices.Collect(func(f func(int) bool) { AscendFrom(clone, from, f) }); !slices.Equal(up, want[i:]) {
				t.Fatalf("AscendFrom(%d) visits the wrong items", from)
			}
			if found {
				i++
			}
			down := slices.Collect(func(f func(int) bool) { DescendFrom(clone, from, f) })
			if slices.Reverse(down); !slices.Equal(down, want[:i]) {
				t.Fatalf("DescendFrom(%d) visits the wrong items", from)
			}
		}

		if last, ok := clone.Max(); clone.Len() != len(want) || ok != (len(want) > 0) || (ok && last != want[len(want)-1]) {
			t.Fatalf("%d items up to %d, want %d items", clone.Len(), last, len(want))
		}
		for _, key := range want {
			if first, _ := clone.DeleteMin(); first != key {
				t.Fatalf("DeleteMin returns %d, want %d", first, key)
			}
		}
	}
}

func TestAscendingInsertionsFillTheNodes(t *testing.T) {
	const items = 10_000
	set := treeOf().(*tree[int])
	for key := range items {
		set.ReplaceOrInsert(key)
	}
	if _, count := leaves(t, set, set.root); count > items/(maxItems-3) {
		t.Errorf("%d items take %d leaves", items, count)
	}
}
