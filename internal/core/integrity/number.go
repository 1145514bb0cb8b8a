package integrity

// Number is an integer that is stored twice, so that damage to either copy is noticed. Its zero value is 0.
type Number[N ~int | ~uint64] struct{ value, again N }

// Get returns the number. If it is damaged, Get calls Fail with what.
func (n *Number[N]) Get(what string) N {
	if n.value != n.again {
		Fail("%s", what)
	}
	return n.value
}

// Set replaces the number.
func (n *Number[N]) Set(value N) { n.value, n.again = value, value }

// Add adds to the number. Any damage remains, for Get to notice.
func (n *Number[N]) Add(delta N) {
	n.value += delta
	n.again += delta
}
