package ordered

import "github.com/google/btree"

const degree = 32 // 31 to 63 items per node

// Tree is an ordered set. The functions of this package accept only trees that New or Clone has returned.
type Tree[T any] interface {
	Len() int
	Has(key T) bool
	Get(key T) (item T, found bool)
	Min() (item T, found bool)
	Max() (item T, found bool)
	ReplaceOrInsert(item T) (old T, replaced bool)
	Delete(key T) (old T, found bool)
	DeleteMin() (old T, found bool)
}

// New returns an empty tree. Two items are equal if neither is less than the other.
func New[T any](less func(a, b T) bool) Tree[T] { return btree.NewG(degree, less) }

// Clone copies a tree in constant time. The two share their nodes until one of them changes. Clone counts as a write
// to t; afterwards, the two trees may be used concurrently.
func Clone[T any](t Tree[T]) Tree[T] { return t.(*btree.BTreeG[T]).Clone() }

// Ascend calls f for each item in ascending order, until f returns false.
func Ascend[T any](t Tree[T], f func(T) bool) { t.(*btree.BTreeG[T]).Ascend(f) }

// AscendFrom is Ascend for the items that are not less than from.
func AscendFrom[T any](t Tree[T], from T, f func(T) bool) {
	t.(*btree.BTreeG[T]).AscendGreaterOrEqual(from, f)
}

// AscendRange is Ascend for the items in [from, before).
func AscendRange[T any](t Tree[T], from, before T, f func(T) bool) {
	t.(*btree.BTreeG[T]).AscendRange(from, before, f)
}

// DescendFrom calls f for the items that are not greater than from, in descending order, until f returns false.
func DescendFrom[T any](t Tree[T], from T, f func(T) bool) {
	t.(*btree.BTreeG[T]).DescendLessOrEqual(from, f)
}
