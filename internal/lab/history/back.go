package history

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/anishathalye/porcupine"

	"dmalloc/message"
)

// This file is the model of a cell under write-back. The node that holds a lease (the holder) may absorb a write, that is,
// acknowledge it from its cache, and flush it to the company's log later. If the holder loses its cache first, the cell reverts
// to an earlier value. The checker cannot know to which, so the model tracks all the values that the log may have.

// pageState is the state of the part of a cell that is in one page. It changes as follows:
//
//	the holder absorbs v:                     add last to base, last = v, pending
//	a sync, or an access by another node:     base = last, not pending
//	a loss:                                   add last to base, not pending
//	a write of v through the log:             base = v, not pending
//
// A loss can leave any value in base, because it is unknown which were flushed. Once a read has returned one of them, the others
// are gone permanently. The order of the values is not tracked: a write with an unknown outcome can fall between any two, so the
// number of states would explode.
type pageState struct {
	// base lists the values that the log may have, sorted. While a write is pending, they are the log's earlier value and the
	// values absorbed before last. Otherwise there is only one, except between a loss and the next read.
	base    []uint64
	last    uint64 // the latest absorbed value, if pending is set
	pending bool   // the holder has absorbed a write that is not known to be in the log
}

// visible returns the values that a read can return.
func (k pageState) visible() []uint64 {
	if k.pending {
		return []uint64{k.last}
	}
	return k.base
}

// sees reports whether a read can return v, and returns the state after that read.
func (k pageState) sees(v uint64) (pageState, bool) {
	if k.pending {
		return k, k.last == v
	}
	return pageState{base: []uint64{v}}, slices.Contains(k.base, v)
}

// absorb returns the state after the holder has cached a write of v.
// An earlier pending value may or may not have been flushed by now, so it joins base, exactly as it does in lose.
func (k pageState) absorb(v uint64) pageState {
	return pageState{base: k.lose().base, last: v, pending: true}
}

// commit returns the state after the holder has written back its pending value.
func (k pageState) commit() pageState { return pageState{base: k.visible()} }

// lose returns the state after a loss, when the log may or may not have the pending value.
func (k pageState) lose() pageState {
	i, found := slices.BinarySearch(k.base, k.last)
	if !k.pending || found {
		return pageState{base: k.base}
	}
	return pageState{base: slices.Insert(slices.Clone(k.base), i, k.last)}
}

// backState is the state of a cell whose latest writes may exist only at one holder. A cell that spans two pages has two independent
// parts; other cells use the first.
type backState struct {
	parts  [2]pageState
	holder message.NodeID // the node that has the pending writes
}

// pending reports whether the holder has an unflushed write. Both parts always agree on that.
func (s backState) pending() bool { return s.parts[0].pending }

// each applies f to both parts.
func (s backState) each(f func(pageState) pageState) backState {
	return backState{parts: [2]pageState{f(s.parts[0]), f(s.parts[1])}, holder: s.holder}
}

// logged returns the state in which the Raft log has one of the given values, and nothing is pending. The values must be
// sorted.
func logged(values ...uint64) backState {
	return backState{parts: [2]pageState{{base: values}, {base: values}}}
}

// backModel specifies a cell under write-back (HISTORY13). Without losses it is equivalent to cellModel.
func backModel() porcupine.Model {
	m := newModel(logged(0), backStep, backState.String)
	m.Equal = func(a, b any) bool { return a.(backState).key() == b.(backState).key() }
	m.Hash = func(state any) uint64 {
		key := state.(backState).key()
		return uint64(crc32.ChecksumIEEE([]byte(key)))
	}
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

// backStep is the step function of backModel. It returns the state after a call, and whether the call's result is possible.
func backStep(s backState, o Op) (next backState, ok bool) {
	if o.Code != message.Done { // a live allocation must not refuse a call
		return s, false
	}

	holderHasPending := s.pending() && s.holder == o.Holder // the call's own node has unflushed writes
	switch o.Do {
	case Loss:
		if holderHasPending {
			return s.each(pageState.lose), true
		}
		return s, true
	case Sync:
		if holderHasPending {
			return s.each(pageState.commit), true
		}
		return s, true
	case Lease: // a lease is granted only after the previous holder, even the same node, has flushed
		return s.each(pageState.commit), true
	}

	// The holder flushes before another node accesses the cell. An unanswered swap may never have arrived, so it
	// proves no flush.
	unansweredSwap := o.Unknown && o.Do == Swap
	if !holderHasPending && !unansweredSwap {
		s = s.each(pageState.commit)
	}

	switch o.Do {
	case Read:
		return s.read(o)
	case Write:
		// Treating an unanswered write as absorbed also covers the case that it reached the log.
		if o.Absorbed || (o.Unknown && o.Back) {
			s.holder = o.Holder
			return s.each(func(k pageState) pageState { return k.absorb(o.Arg) }), true
		}
		return logged(o.Arg), true
	}
	return s.readModifyWrite(o)
}

// read applies a Read, which may have seen a different value in each page. o.Got is the value in the first page.
func (s backState) read(o Op) (next backState, ok bool) {
	tail := o.Got // the value in the second page
	if o.Torn != "" {
		if !o.Split { // Split means torn exactly at the page boundary, which a loss can explain
			return s, false
		}
		tail = o.Tail
	}

	first, firstOK := s.parts[0].sees(o.Got)
	second, secondOK := s.parts[1].sees(tail)
	return backState{parts: [2]pageState{first, second}, holder: s.holder}, firstOK && secondOK
}

// readModifyWrite applies a Swap or an Add. These go through the log after all absorbed writes, and never span pages.
func (s backState) readModifyWrite(o Op) (next backState, ok bool) {
	now := s.parts[0].visible() // the values that the cell may hold; an answered call narrows them down to one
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
		values := slices.Clone(now) // only the expected value is replaced; with any other, the swap has failed
		values[i] = o.Arg
		slices.Sort(values)
		return logged(values...), true
	case o.Do == Swap && o.Swapped:
		return logged(o.Arg), slices.Contains(now, o.Old)
	case o.Do == Swap: // it has failed
		return logged(o.Got), o.Got != o.Old && slices.Contains(now, o.Got)
	}
	return s, false
}
