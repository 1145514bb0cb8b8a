package cache

import (
	"cmp"
	"slices"
)

// span is the half-open address range [from, to).
type span struct{ from, to uint64 }

// spans is a sorted list of spans that neither overlap nor adjoin.
type spans []span

// add returns the union of s and x. It does not modify s.
func (s spans) add(x span) spans {
	out := make(spans, 0, len(s)+1)
	i := 0
	for ; i < len(s) && s[i].to < x.from; i++ {
		out = append(out, s[i])
	}
	for ; i < len(s) && s[i].from <= x.to; i++ {
		x = span{min(x.from, s[i].from), max(x.to, s[i].to)}
	}
	return append(append(out, x), s[i:]...)
}

// remove returns the spans without the addresses of x.
func (s spans) remove(x span) (out spans) {
	for _, y := range s {
		if y.from < min(y.to, x.from) {
			out = append(out, span{y.from, min(y.to, x.from)})
		}
		if max(y.from, x.to) < y.to {
			out = append(out, span{max(y.from, x.to), y.to})
		}
	}
	return out
}

// bytes returns the total size of the spans.
func (s spans) bytes() (n uint64) {
	for _, x := range s {
		n += x.to - x.from
	}
	return n
}

// sorted reports whether s satisfies the invariant of its type.
func (s spans) sorted() bool {
	for i, x := range s {
		empty := x.from >= x.to
		if empty || (i > 0 && s[i-1].to >= x.from) {
			return false
		}
	}
	return true
}

// join sorts spans, and merges those that overlap or adjoin.
func join(all []span) (out spans) {
	slices.SortFunc(all, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	for _, x := range all {
		if last := len(out) - 1; last >= 0 && out[last].to >= x.from {
			out[last].to = max(out[last].to, x.to)
		} else {
			out = append(out, x)
		}
	}
	return out
}
