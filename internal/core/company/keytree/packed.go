package keytree

import (
	"bytes"
	"slices"
)

// packed is a sorted list of keys. data holds their common prefix, followed by the rest of each key. For example, the keys "car" and
// "cats" have the data "carts" and the bounds 2, 3 and 5.
type packed struct {
	data []byte
	// bounds[0] is the length of the prefix, and bounds[i+1] is where key i ends. It is empty if there never was a key.
	bounds []uint32
}

func (p *packed) len() int { return max(len(p.bounds)-1, 0) }

func (p *packed) prefix() []byte { return p.data[:p.bounds[0]] }

func (p *packed) suffix(i int) []byte { return p.data[p.bounds[i]:p.bounds[i+1]] }

// appendKey appends key i to b.
func (p *packed) appendKey(b []byte, i int) []byte {
	return append(append(b, p.prefix()...), p.suffix(i)...)
}

// equal reports whether key i is key.
func (p *packed) equal(i int, key []byte) bool {
	rest, ok := bytes.CutPrefix(key, p.prefix())
	return ok && bytes.Equal(rest, p.suffix(i))
}

// search returns the position of the first key that is not less than key, and whether the two are equal.
func (p *packed) search(key []byte) (i int, found bool) {
	end := p.len()
	if end == 0 {
		return 0, false
	}

	// A key without the common prefix comes before or after all keys. One that is only a part of the prefix compares as less.
	data, bounds := p.data, p.bounds
	shared := min(len(key), int(bounds[0]))
	if order := bytes.Compare(key[:shared], data[:bounds[0]]); order < 0 {
		return 0, false
	} else if order > 0 {
		return end, false
	}

	key = key[shared:]
	for i < end {
		middle := int(uint(i+end) / 2)
		switch order := compare(data[bounds[middle]:bounds[middle+1]], key); {
		case order < 0:
			i = middle + 1
		case order > 0:
			end = middle
		default:
			return middle, true
		}
	}
	return i, false
}

// compare is bytes.Compare, without the call if the first bytes decide. After the common prefix, they usually do.
func compare(a, b []byte) int {
	if len(a) > 0 && len(b) > 0 && a[0] != b[0] {
		return int(a[0]) - int(b[0])
	}
	return bytes.Compare(a, b)
}

// assign copies another list, into the present arrays if it fits.
func (p *packed) assign(q packed) {
	p.data = append(p.data[:0], q.data...)
	p.bounds = append(p.bounds[:0], q.bounds...)
}

// insert adds a key at position i.
func (p *packed) insert(i int, key []byte) {
	if p.len() == 0 { // a single key is all prefix, and has an empty suffix
		p.data = append(p.data[:0], key...)
		p.bounds = append(p.bounds[:0], uint32(len(key)), uint32(len(key)))
		return
	}

	if !bytes.HasPrefix(key, p.prefix()) { // shorten the prefix to what the new key shares
		p.assign(p.repack(0, p.len(), commonLength(key, p.prefix())))
	}

	// Insert the key's suffix and its bound, and move the later bounds by its length.
	suffix, at := key[p.bounds[0]:], p.bounds[i]
	step := growStep * max(len(suffix), 4) / 2 // if data must grow, make space for growStep/2 suffixes like this one
	p.data = reserve(p.data, len(suffix), step)
	p.data = slices.Insert(p.data, int(at), suffix...)
	p.bounds = insert(p.bounds, i, at)
	for k := range p.bounds[i+1:] {
		p.bounds[i+1+k] += uint32(len(suffix))
	}
}

// remove deletes the keys from position i up to end.
func (p *packed) remove(i, end int) {
	from, to := p.bounds[i], p.bounds[end]
	n := end - i
	p.data = append(p.data[:from], p.data[to:]...)
	// Release an array that is mostly unused. Data of up to inlineBytes may be part of the leaf's own allocation, and stays.
	if len(p.data) > inlineBytes && len(p.data) < cap(p.data)/3 {
		p.data = slices.Clone(p.data)
	}

	for k := i + 1; k < len(p.bounds)-n; k++ { // the later bounds move down by n places, and by the bytes removed
		p.bounds[k] = p.bounds[k+n] - (to - from)
	}
	p.bounds = p.bounds[:len(p.bounds)-n]
}

// slice copies the keys from one position up to another, which must be greater, with the longest possible prefix. The keys are
// sorted, so all of them share what the first and the last share.
func (p *packed) slice(from, to int) packed {
	return p.repack(from, to, len(p.prefix())+commonLength(p.suffix(from), p.suffix(to-1)))
}

// repack copies the keys from one position up to another, with a common prefix of the given length. That may be shorter than the
// present prefix, whose end then moves into each suffix, or longer, if those keys share more.
func (p *packed) repack(from, to, length int) packed {
	prefix := p.prefix()
	kept := min(length, len(prefix)) // the bytes of the old prefix that stay in the new one
	moved := length - kept           // the bytes that move from each suffix into the prefix
	// Each suffix grows by as many bytes as the prefix shrinks, or the other way around.
	size := length + int(p.bounds[to]-p.bounds[from]) + (to-from)*(len(prefix)-length)

	q := packed{
		data:   slices.Grow([]byte(nil), size),
		bounds: slices.Grow([]uint32(nil), to-from+1),
	}
	q.data = append(q.data, prefix[:kept]...)
	q.data = append(q.data, p.suffix(from)[:moved]...)
	q.bounds = append(q.bounds, uint32(length))
	for i := from; i < to; i++ {
		q.data = append(q.data, prefix[kept:]...)
		q.data = append(q.data, p.suffix(i)[moved:]...)
		q.bounds = append(q.bounds, uint32(len(q.data)))
	}
	return q
}

func commonLength(a, b []byte) (n int) {
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}

// growStep is how many elements the arrays of a node grow by. Doubling them would waste too much on long keys.
const growStep = 16

// reserve ensures capacity for n more elements. If it has to allocate, it adds capacity for at least step elements.
func reserve[T any](s []T, n, step int) []T {
	if len(s)+n <= cap(s) {
		return s
	}
	return append(slices.Grow([]T(nil), len(s)+max(n, step)), s...)
}

func insert[T any](s []T, i int, v T) []T {
	s = reserve(s, 1, growStep)[:len(s)+1]
	copy(s[i+1:], s[i:])
	s[i] = v
	return s
}

// join concatenates two lists. The keys of a come before those of b. The result may share their arrays.
func join(a, b *packed) packed {
	switch {
	case a.len() == 0:
		return *b
	case b.len() == 0:
		return *a
	}

	// Give both lists the same prefix. The suffixes of b can then follow those of a, with their bounds shifted.
	length := commonLength(a.prefix(), b.prefix())
	p, q := a.repack(0, a.len(), length), b.repack(0, b.len(), length)
	shift := uint32(len(p.data) - length)
	for i := range q.bounds {
		q.bounds[i] += shift
	}
	return packed{slices.Concat(p.data, q.data[length:]), slices.Concat(p.bounds, q.bounds[1:])}
}

// after returns the smallest byte string that is greater than key.
func after(key []byte) []byte { return append(slices.Clip(key), 0) }
