package ordered

// Ascend calls f for each item in ascending order, until f returns false. The tree must not change during a scan.
func Ascend[T any](set Tree[T], f func(T) bool) {
	t := set.(*tree[T])
	t.ascend(t.root, nil, f)
}

// AscendFrom is Ascend for the items that are not less than from.
func AscendFrom[T any](set Tree[T], from T, f func(T) bool) {
	t := set.(*tree[T])
	t.ascend(t.root, &from, f)
}

// AscendRange is Ascend for the items in [from, before).
func AscendRange[T any](set Tree[T], from, before T, f func(T) bool) {
	t := set.(*tree[T])
	t.ascend(t.root, &from, func(item T) bool { return t.less(item, before) && f(item) })
}

// DescendFrom calls f for the items that are not greater than from, in descending order, until f returns false.
func DescendFrom[T any](set Tree[T], from T, f func(T) bool) {
	t := set.(*tree[T])
	t.descend(t.root, &from, f)
}

// Scrub checks the given number of items, at least one, and reports whether it has reached the end of the tree. from is nil or
// the result next of the previous call. The tree may change between two calls.
func Scrub[T any](set Tree[T], from any, items int) (next any, done bool) {
	return ScrubWith(set, from, items, func(T) {})
}

// ScrubWith is Scrub for items that refer to more than their sums cover. It calls check for each.
func ScrubWith[T any](set Tree[T], from any, items int, check func(T)) (next any, done bool) {
	t := set.(*tree[T])
	t.Len() // checks the count

	var start *T
	if from != nil {
		start = new(from.(T))
	}
	items = max(items, 1)
	done = t.ascend(t.root, start, func(item T) bool {
		if items == 0 {
			next = item
			return false
		}
		check(item)
		items--
		return true
	})
	return next, done
}

// ascend scans the subtree of n, all of it if from is nil. It returns false as soon as f does.
func (t *tree[T]) ascend(n *node[T], from *T, f func(T) bool) bool {
	if n == nil {
		return true
	}

	i, found := 0, false
	if from != nil {
		i, found = t.search(n, *from)
	}
	if !found && !t.ascend(n.child(i), from, f) {
		return false
	}
	for ; i < t.len(n); i++ {
		if !f(t.item(n, i)) || !t.ascend(n.child(i+1), nil, f) {
			return false
		}
	}
	return true
}

// descend is ascend in the other direction.
func (t *tree[T]) descend(n *node[T], from *T, f func(T) bool) bool {
	if n == nil {
		return true
	}

	end, found := t.len(n), false
	if from != nil {
		end, found = t.search(n, *from)
	}
	if found {
		end++
	} else if !t.descend(n.child(end), from, f) {
		return false
	}
	for i := end - 1; i >= 0; i-- {
		if !f(t.item(n, i)) || !t.descend(n.child(i), nil, f) {
			return false
		}
	}
	return true
}
