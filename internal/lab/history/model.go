package history

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/anishathalye/porcupine"

	"dmalloc/message"
)

// newModel converts a sequential specification for porcupine. An Op holds both a call and its result, so it is passed as
// porcupine's input, and porcupine's output is unused.
func newModel[S any](initial S, step func(S, Op) (S, bool), format func(S) string) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return initial },
		Step: func(state, input, _ any) (bool, any) {
			next, ok := step(state.(S), input.(Op))
			return ok, next
		},
		DescribeOperation: func(input, _ any) string { return input.(Op).String() },
		DescribeState:     func(state any) string { return format(state.(S)) },
	}
}

// cellModel specifies a register or a byte range that is read and written as a whole. Its initial value is 0.
func cellModel() porcupine.Model { return newModel(0, cellStep, FormatValue) }

// cellStep returns the value after a call, and whether the call's result is possible if the cell held s.
func cellStep(s uint64, o Op) (next uint64, ok bool) {
	if o.Code != message.Done {
		return s, false // a live allocation must not refuse a call
	}
	switch o.Do {
	case Sync, Lease:
		return s, true
	case Read:
		return s, o.Torn == "" && o.Got == s
	case Write:
		return o.Arg, true
	case Add:
		return s + o.Arg, o.Unknown || o.Got == s // an unanswered call has no result to check
	case Swap:
		switch {
		case o.Unknown && s == o.Old:
			return o.Arg, true
		case o.Unknown:
			return s, true
		case s == o.Old:
			return o.Arg, o.Swapped
		}
		return s, !o.Swapped && o.Got == s // the swap must have failed, and have reported the current value
	}
	return s, false
}

// Extent is the address range of an allocation.
type Extent struct {
	Addr message.Addr
	Size uint64
}

func (e Extent) end() message.Addr { return e.Addr + message.Addr(e.Size) }

func (e Extent) String() string { return fmt.Sprintf("%s+%d", e.Addr, e.Size) }

// tableModel specifies the allocation table: a set of allocations that never overlap. A state is a slice that is sorted by
// address. The search returns to earlier states, so tableStep copies the slice before it changes it.
func tableModel() porcupine.Model {
	format := func(live []Extent) string { return "{" + Join(live, " ", Extent.String) + "}" }
	m := newModel(nil, tableStep, format)
	m.Equal = func(a, b any) bool { return slices.Equal(a.([]Extent), b.([]Extent)) }
	m.Hash = func(state any) (hash uint64) {
		for _, e := range state.([]Extent) {
			hash = hash*1021 + uint64(e.end())
		}
		return hash
	}
	return m
}

// tableStep returns the live allocations after a call, sorted by address, and whether the call's result is possible.
func tableStep(live []Extent, o Op) (next []Extent, ok bool) {
	i, found := slices.BinarySearchFunc(live, o.Addr, func(e Extent, a message.Addr) int {
		return cmp.Compare(e.Addr, a)
	})

	switch o.Do {
	case Malloc:
		if o.Code != message.Done || o.Torn != "" || found {
			return live, false
		}
		e := Extent{o.Addr, o.Size}
		overlapsPrevious := i > 0 && live[i-1].end() > e.Addr
		overlapsNext := i < len(live) && live[i].Addr < e.end()
		if overlapsPrevious || overlapsNext {
			return live, false
		}
		return slices.Insert(slices.Clone(live), i, e), true
	case Free:
		switch {
		case found && (o.Unknown || o.Code == message.Done):
			return slices.Delete(slices.Clone(live), i, i+1), true
		case !found:
			return live, o.Unknown || o.Code != message.Done // a free of a block that is not live must not succeed
		}
	}
	return live, false
}

// modelOf returns the model for the calls to one key. Only a history with a Loss gets a model that allows losses.
func modelOf(s Space, ops []Op) porcupine.Model {
	switch {
	case s == Table:
		return tableModel()
	case lossy(ops):
		return backModel()
	}
	return cellModel()
}

// lossy reports whether a history has a Loss.
func lossy(ops []Op) bool { return slices.ContainsFunc(ops, func(o Op) bool { return o.Do == Loss }) }

// operations converts a history for porcupine.
func operations(ops []Op) []porcupine.Operation {
	out := make([]porcupine.Operation, len(ops))
	for i, o := range ops {
		out[i] = porcupine.Operation{ClientId: o.Client, Input: o, Output: nil, Call: o.Call, Return: o.Return}
	}
	return out
}

// split partitions a history: cells and registers by key, and mallocs and frees by groups of overlapping allocations. The keys are
// sorted.
func split(ops []Op) (keys []Key, parts map[Key][]Op) {
	parts = map[Key][]Op{}
	group := tableGroups(ops)
	for _, o := range ops {
		if o.Do == Peek {
			continue // a read of freed memory belongs to no key; the function reused checks it
		}
		if o.Key.Space == Table {
			o.Key.ID = group(o.Addr)
		}
		parts[o.Key] = append(parts[o.Key], o)
	}

	keys = slices.SortedFunc(maps.Keys(parts), func(a, b Key) int {
		return cmp.Or(cmp.Compare(a.Space, b.Space), cmp.Compare(a.ID, b.ID))
	})
	return keys, parts
}

// tableGroups divides the address space into numbered ranges such that no allocation spans two of them. It returns a function that
// maps an address to the number of its range.
func tableGroups(ops []Op) func(message.Addr) uint64 {
	var all []Extent
	for _, o := range ops {
		if o.Key.Space == Table && (o.Do == Malloc || o.Do == Free) {
			all = append(all, Extent{o.Addr, max(o.Size, 1)})
		}
	}
	slices.SortFunc(all, func(a, b Extent) int { return cmp.Compare(a.Addr, b.Addr) })

	// Merge overlapping extents into ranges, and keep the first address of each.
	var begins []message.Addr
	end := message.Addr(0)
	for _, e := range all {
		if len(begins) == 0 || e.Addr >= end {
			begins = append(begins, e.Addr)
		}
		end = max(end, e.end())
	}

	return func(a message.Addr) uint64 {
		i, found := slices.BinarySearch(begins, a)
		if !found {
			i--
		}
		return uint64(max(i, 0))
	}
}
