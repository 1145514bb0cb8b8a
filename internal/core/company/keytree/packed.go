package keytree

import (
	"bytes"
	"slices"

	"dmalloc/message"
)

// packed is a sorted list of keys. data holds their common prefix, followed by the rest of each key. For example, the keys "car" and
// "cats" have the data "carts" and the bounds 2, 3 and 5.
type packed struct {
	data []byte
	// bounds[0] is the length of the prefix, and bounds[i+1] is where key i ends. It is empty if there never was a key.
	bounds []bound
}

// bound is the offset at which a part of packed.data ends, which is the prefix or a suffix. Its other bits are checks (guard.go):
//
//	bits 0 to 16   the offset
//	bits 17 to 18  the part's length modulo 3, which a flipped bit in either of its offsets changes
//	bits 19 to 23  the XOR of the part's bytes, folded
//	bits 24 to 31  the tag, which checks the entry or child that belongs to the key
//
// Adding to a bound moves its offset, and keeps its checks.
type bound uint32

const (
	offsetBits = 17
	tagShift   = 24

	// The largest list is that of two nodes being merged: a full one, and one that has just become too small.
	_ = uint(1<<offsetBits - (maxKeys+maxKeys/4+1)*message.MaxKey)
)

// boundOf returns the bound of a part that ends at an offset.
func boundOf(end int, part []byte, tag uint8) bound {
	x := foldBytes(part)
	check := bound((x^x>>5)&31)<<2 | bound(uint32(len(part))%3)
	return bound(end) | check<<offsetBits | bound(tag)<<tagShift
}

func (b bound) offset() int { return int(b & (1<<offsetBits - 1)) }

func (b bound) tag() uint8 { return uint8(b >> tagShift) }

func (p *packed) len() int { return max(len(p.bounds)-1, 0) }

func (p *packed) tag(i int) uint8 { return p.bounds[i+1].tag() }

func (p *packed) setTag(i int, tag uint8) { p.bounds[i+1] ^= bound(p.tag(i)^tag) << tagShift }

// between returns the data between two bounds. It checks only that they make a range.
func between(data []byte, from, to bound) []byte {
	start, end := from.offset(), to.offset()
	if start > end || end > len(data) {
		failIndex()
	}
	return data[start:end]
}

// part returns the data between two consecutive bounds, and checks both the data and the offsets.
func (p *packed) part(from, to bound) []byte {
	part := between(p.data, from, to)
	if to != boundOf(to.offset(), part, to.tag()) {
		failIndex()
	}
	return part
}

// prefix returns the common prefix. It belongs to no entry, so its tag is always 0.
func (p *packed) prefix() []byte {
	if p.bounds[0].tag() != 0 {
		failIndex()
	}
	return p.part(0, p.bounds[0])
}

func (p *packed) suffix(i int) []byte { return p.part(p.bounds[i], p.bounds[i+1]) }

// start returns the checked offset at which the suffix of key i begins. i may be the number of keys.
func (p *packed) start(i int) int {
	if i == 0 {
		return len(p.prefix())
	}
	return p.bounds[i-1].offset() + len(p.suffix(i-1))
}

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
//
// A damaged key can lead the search astray, but then the search ends next to it. So it is enough to check the keys on both sides of
// the result.
func (p *packed) search(key []byte) (i int, found bool) {
	if p.len() == 0 {
		return 0, false
	}
	i, found = p.seek(key)
	p.prefix()
	if i < p.len() {
		p.suffix(i)
	}
	if i > 0 && !found {
		p.suffix(i - 1)
	}
	return i, found
}

// seek is search without its checks. The list must not be empty.
func (p *packed) seek(key []byte) (i int, found bool) {
	end := p.len()

	// A key without the common prefix comes before or after all keys. One that is only a part of the prefix compares as less.
	data, bounds := p.data, p.bounds
	prefix := between(data, 0, bounds[0])
	shared := min(len(key), len(prefix))
	if order := bytes.Compare(key[:shared], prefix); order < 0 {
		return 0, false
	} else if order > 0 {
		return end, false
	}

	key = key[shared:]
	for i < end {
		middle := int(uint(i+end) / 2)
		switch order := compare(between(data, bounds[middle], bounds[middle+1]), key); {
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

// insert adds a key at position i, with the tag of its entry or child.
func (p *packed) insert(i int, key []byte, tag uint8) {
	if p.len() == 0 { // a single key is all prefix, and has an empty suffix
		p.data = append(p.data[:0], key...)
		p.bounds = append(p.bounds[:0], boundOf(len(key), key, 0), boundOf(len(key), nil, tag))
		return
	}

	prefix := p.prefix()
	shared := len(prefix)
	if !bytes.HasPrefix(key, prefix) { // shorten the prefix to what the new key shares
		shared = commonLength(key, prefix)
		p.assign(p.repack(0, p.len(), shared))
	}

	// Insert the key's suffix and its bound, and move the later bounds by its length.
	suffix, at := key[shared:], p.start(i)
	step := growStep * max(len(suffix), 4) / 2 // if data must grow, make space for growStep/2 suffixes like this one
	p.data = reserve(p.data, len(suffix), step)
	p.data = slices.Insert(p.data, at, suffix...)
	p.bounds = insert(p.bounds, i+1, boundOf(at+len(suffix), suffix, tag))
	for k := range p.bounds[i+2:] {
		p.bounds[i+2+k] += bound(len(suffix))
	}
}

// remove deletes the keys from position i up to end.
func (p *packed) remove(i, end int) {
	from, to := p.start(i), p.start(end)
	n := end - i
	p.data = append(p.data[:from], p.data[to:]...)
	// Release an array that is mostly unused. Data of up to inlineBytes may be part of the leaf's own allocation, and stays.
	if len(p.data) > inlineBytes && len(p.data) < cap(p.data)/3 {
		p.data = slices.Clone(p.data)
	}

	for k := i + 1; k < len(p.bounds)-n; k++ { // the later bounds move down by n places, and by the bytes removed
		p.bounds[k] = p.bounds[k+n] - bound(to-from)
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
	size := length + p.start(to) - p.start(from) + (to-from)*(len(prefix)-length)

	q := packed{
		data:   slices.Grow([]byte(nil), size),
		bounds: slices.Grow([]bound(nil), to-from+1),
	}
	q.data = append(q.data, prefix[:kept]...)
	q.data = append(q.data, p.suffix(from)[:moved]...)
	q.bounds = append(q.bounds, boundOf(length, q.data, 0))
	for i := from; i < to; i++ {
		start := len(q.data)
		q.data = append(q.data, prefix[kept:]...)
		q.data = append(q.data, p.suffix(i)[moved:]...)
		q.bounds = append(q.bounds, boundOf(len(q.data), q.data[start:], p.tag(i)))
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
	shift := bound(len(p.data) - length)
	for i := range q.bounds {
		q.bounds[i] += shift
	}
	return packed{slices.Concat(p.data, q.data[length:]), slices.Concat(p.bounds, q.bounds[1:])}
}

// after returns the smallest byte string that is greater than key.
func after(key []byte) []byte { return append(slices.Clip(key), 0) }
