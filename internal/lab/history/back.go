package history

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/anishathalye/porcupine"

	"dmalloc/message"
)

// kept is the state of the part of a cell that is in one page. If nothing is pending, the log has one of the values in base; there are
// several only between a loss and the next read. Otherwise last is the latest absorbed value, and base lists what the log may have
// instead: its earlier value, and the values absorbed since.
//
//	absorb v:  add last to base, last = v    sync, or access elsewhere:  base = last
//	loss:      add last to base              write v through the log:    base = v
//
// A loss can leave any of these values, because it is unknown which were flushed. Once one is observed, the others are gone
// permanently. Their order is not tracked: a write with an unknown outcome can fall between any two, so the number of states would
// explode.
type kept struct {
	base    []uint64 // sorted
	last    uint64
	pending bool
}

// visible returns the values that a read can return.
func (k kept) visible() []uint64 {
	if k.pending {
		return []uint64{k.last}
	}
	return k.base
}

// sees reports whether a read can return v, and returns the state after that read.
func (k kept) sees(v uint64) (kept, bool) {
	if k.pending {
		return k, k.last == v
	}
	return kept{base: []uint64{v}}, slices.Contains(k.base, v)
}

func (k kept) absorb(v uint64) kept { return kept{k.lose().base, v, true} }

func (k kept) commit() kept { return kept{base: k.visible()} }

func (k kept) lose() kept {
	i, found := slices.BinarySearch(k.base, k.last)
	if !k.pending || found {
		return kept{base: k.base}
	}
	return kept{base: slices.Insert(slices.Clone(k.base), i, k.last)}
}

// backState is the state of a cell whose latest writes may exist only at one holder. A cell that spans two pages has two independent
// parts; other cells use the first.
type backState struct {
	parts  [2]kept
	holder message.NodeID // the node that has the pending writes
}

func (s backState) pending() bool { return s.parts[0].pending }

// each applies f to both parts.
func (s backState) each(f func(kept) kept) backState {
	return backState{[2]kept{f(s.parts[0]), f(s.parts[1])}, s.holder}
}

// logged returns the state in which the log has one of the given values, and nothing is pending.
func logged(values ...uint64) backState {
	return backState{parts: [2]kept{{base: values}, {base: values}}}
}

// backModel specifies a cell under write-back (HISTORY13). Without losses it is equivalent to cellModel.
func backModel() porcupine.Model {
	m := newModel(logged(0), backStep, backState.String)
	m.Equal = func(a, b any) bool { return a.(backState).key() == b.(backState).key() }
	m.Hash = func(state any) uint64 { return uint64(crc32.ChecksumIEEE([]byte(state.(backState).key()))) }
	return m
}

// key returns a canonical encoding of the state.
func (s backState) key() string {
	var b []byte
	for _, k := range s.parts {
		b = binary.AppendUvarint(b, uint64(len(k.base)))
		b, _ = binary.Append(b, binary.LittleEndian, k.base) // fails only for types without a fixed size
	}
	if s.pending() {
		b, _ = binary.Append(b, binary.LittleEndian, []uint64{uint64(s.holder), s.parts[0].last, s.parts[1].last})
	}
	return string(b)
}

func (s backState) String() string {
	words := Join(s.parts[0].visible(), " or ", FormatValue)
	if second := Join(s.parts[1].visible(), " or ", FormatValue); second != words {
		words += " | " + second
	}
	if s.pending() {
		words += fmt.Sprintf(", cached by node %s", s.holder)
	}
	return words
}

func backStep(s backState, o Op) (next backState, ok bool) {
	if o.Code != message.Done {
		return s, false
	}
	switch o.Do {
	case Loss:
		if s.pending() && s.holder == o.Holder {
			return s.each(kept.lose), true
		}
		return s, true
	case Sync:
		if s.pending() && s.holder == o.Holder {
			return s.each(kept.commit), true
		}
		return s, true
	case Hold: // a lease is granted only after the previous holder, even the same node, has flushed
		return s.each(kept.commit), true
	}
	// The holder flushes before another node accesses the cell.
	foreign := !s.pending() || s.holder != o.Holder
	if foreign && !(o.Unknown && o.Do == Swap) {
		s = s.each(kept.commit)
	}
	switch o.Do {
	case Read:
		return s.read(o)
	case Write:
		// Treating an unanswered write as absorbed also covers the case that it reached the log.
		if o.Absorbed || o.Unknown && o.Back {
			s.holder = o.Holder
			return s.each(func(k kept) kept { return k.absorb(o.Arg) }), true
		}
		return logged(o.Arg), true
	}
	return s.count(o)
}

func (s backState) read(o Op) (next backState, ok bool) {
	tail := o.Got
	if o.Torn != "" {
		if !o.Split {
			return s, false
		}
		tail = o.Tail
	}
	first, ok := s.parts[0].sees(o.Got)
	second, both := s.parts[1].sees(tail)
	return backState{[2]kept{first, second}, s.holder}, ok && both
}

// count applies a Swap or an Add. These go through the log after all absorbed writes, and never span pages.
func (s backState) count(o Op) (next backState, ok bool) {
	now := s.parts[0].visible()
	switch {
	case o.Do == Add && o.Unknown:
		sums := make([]uint64, len(now))
		for i, v := range now {
			sums[i] = v + o.Arg
		}
		return logged(sums...), true
	case o.Do == Add:
		return logged(o.Got + o.Arg), slices.Contains(now, o.Got)
	case o.Do == Swap && o.Unknown:
		i := slices.Index(now, o.Old)
		if i < 0 {
			return s, true // the swap failed or never arrived
		}
		values := slices.Clone(now)
		values[i] = o.Arg
		slices.Sort(values)
		return logged(values...), true
	case o.Do == Swap && o.Swapped:
		return logged(o.Arg), slices.Contains(now, o.Old)
	case o.Do == Swap:
		return logged(o.Got), o.Got != o.Old && slices.Contains(now, o.Got)
	}
	return s, false
}
