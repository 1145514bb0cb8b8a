package ordered

import "dmalloc/internal/core/integrity"

// Tree is an ordered set. The functions of this package accept only trees that New, NewChecked or Clone has returned.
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

type tree[T any] struct {
	root  *node[T] // nil until the first insertion
	size  integrity.Number[int]
	owner *owner

	less func(a, b T) bool
	sum  func(T) uint32
	what string
}

// owner identifies the tree that may change a node in place. It has a size, so that each owner has its own address.
type owner struct{ _ byte }

// New returns an empty tree whose items have no checksums. Two items are equal if neither is less than the other.
func New[T any](less func(a, b T) bool) Tree[T] {
	return NewChecked("an index", less, func(T) uint32 { return 0 })
}

// NewChecked is New for a tree that checks its items. sum must cover all that less reads, and all that an item refers to. None of
// that may change while the item is in the tree. what names the set in an integrity.Damage.
func NewChecked[T any](what string, less func(a, b T) bool, sum func(T) uint32) Tree[T] {
	return &tree[T]{owner: new(owner), less: less, sum: sum, what: what}
}

// Clone copies a tree in constant time. The two share their nodes until one of them changes. Clone counts as a write
// to t; afterwards, the two trees may be used concurrently.
func Clone[T any](t Tree[T]) Tree[T] {
	original := t.(*tree[T])
	clone := *original
	original.owner, clone.owner = new(owner), new(owner)
	return &clone
}

// Tamper injects damage. It replaces the item that equals the given one, if there is one, but keeps the old checksum. Clones are
// not affected.
func Tamper[T any](set Tree[T], item T) {
	t := set.(*tree[T])
	if old, found := t.Get(item); found {
		t.put(item, t.sum(old))
	}
}

func (t *tree[T]) Len() int { return t.size.Get(t.what) }

func (t *tree[T]) Has(key T) bool {
	_, found := t.Get(key)
	return found
}

func (t *tree[T]) Get(key T) (item T, found bool) {
	for n := t.root; n != nil; {
		i, found := t.search(n, key)
		if found {
			return n.items[i], true
		}
		n = n.child(i)
	}
	return item, false
}

func (t *tree[T]) Min() (item T, found bool) {
	if t.Len() == 0 {
		return item, false
	}
	n := t.root
	for !n.isLeaf() {
		n = n.children[0]
	}
	return t.item(n, 0), true
}

func (t *tree[T]) Max() (item T, found bool) {
	if t.Len() == 0 {
		return item, false
	}
	n := t.root
	for !n.isLeaf() {
		n = n.children[t.len(n)]
	}
	return t.item(n, t.len(n)-1), true
}

func (t *tree[T]) ReplaceOrInsert(item T) (old T, replaced bool) { return t.put(item, t.sum(item)) }

// put stores an item. It makes room in each node before it enters it, so that a split never has to travel upward.
func (t *tree[T]) put(item T, sum uint32) (old T, replaced bool) {
	if t.root == nil {
		t.root = t.newNode(false)
	} else if t.len(t.root) == maxItems {
		full := t.root
		t.root = t.newNode(true)
		t.root.children[0] = full
	}

	n := t.own(&t.root)
	for {
		i, found := t.search(n, item)
		switch {
		case found:
			old = n.items[i]
			n.items[i], n.sums[i] = item, sum
			return old, true
		case n.isLeaf():
			t.insertAt(n, i, item, sum)
			t.size.Add(1)
			return old, false
		case t.len(n.children[i]) == maxItems:
			t.relieve(n, i) // changes n, so search it again
		default:
			n = t.own(&n.children[i])
		}
	}
}

func (t *tree[T]) Delete(key T) (old T, found bool) {
	if t.Len() == 0 {
		return old, false
	}

	old, found = t.delete(t.own(&t.root), key)
	if found {
		t.size.Add(-1)
	}
	if t.len(t.root) == 0 && !t.root.isLeaf() {
		t.root = t.root.children[0]
	}
	return old, found
}

func (t *tree[T]) DeleteMin() (old T, found bool) {
	if first, ok := t.Min(); ok {
		return t.Delete(first)
	}
	return old, false
}

// delete removes key from the subtree of n, which t owns. That may leave n with too few items.
func (t *tree[T]) delete(n *node[T], key T) (old T, found bool) {
	i, found := t.search(n, key)
	switch {
	case n.isLeaf():
		if found {
			old, _ = t.removeAt(n, i)
		}
		return old, found
	case found:
		old = n.items[i]
		n.items[i], n.sums[i] = t.removeLast(t.own(&n.children[i]))
	default:
		old, found = t.delete(t.own(&n.children[i]), key)
	}
	t.refill(n, i)
	return old, found
}

// removeLast is delete for the greatest item, which it returns with its sum.
func (t *tree[T]) removeLast(n *node[T]) (item T, sum uint32) {
	last := t.len(n)
	if n.isLeaf() {
		return t.removeAt(n, last-1)
	}
	item, sum = t.removeLast(t.own(&n.children[last]))
	t.refill(n, last)
	return item, sum
}
