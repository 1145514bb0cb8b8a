package ordered

import (
	"cmp"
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
