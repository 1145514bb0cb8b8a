package bitflip

import (
	"iter"
	"math/rand/v2"
	"reflect"
	"runtime/debug"
	"unsafe"
)

// Kind says what a region holds.
type Kind string

const (
	Data    Kind = "data"    // numbers, flags and bytes
	Length  Kind = "length"  // the length or capacity of a slice or string; a flip can make the program use memory that it does not own
	Pointer Kind = "pointer" // a flip can do the same, or crash the garbage collector
	Unused  Kind = "unused"  // the padding of a struct, or the spare capacity of a slice
)

// Region is a field, or an array of numbers.
type Region struct {
	// Path has the names of the fields that lead to the region, as in ".records.root.items.size". It omits indexes, and all nodes
	// of a recursive structure have the path of the first.
	Path string
	Type reflect.Type
	Kind Kind
	Size int // in bytes

	start unsafe.Pointer
	// entry is set if start points into a copy of a map's entry.
	entry *mapEntry
}

// mapEntry is an addressable copy of an entry of a map.
type mapEntry struct{ of, key, value reflect.Value }

// Flip inverts a bit, from 0 to 8*Size-1. It reports false if the memory is read-only, as that of a string constant is.
func (r Region) Flip(bit int) (flipped bool) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() { flipped = recover() == nil }()

	if e := r.entry; e != nil {
		e.of.SetMapIndex(e.key, reflect.Value{})
		defer e.of.SetMapIndex(e.key, e.value)
	}
	unsafe.Slice((*byte)(r.start), r.Size)[bit/8] ^= 1 << (bit % 8)
	return true
}

// Pick chooses a bit among the regions that accept returns true for. It reports false if there are none.
func Pick(random *rand.Rand, regions iter.Seq[Region], accept func(Region) bool) (chosen Region, bit int, ok bool) {
	total := 0
	for r := range regions {
		if !accept(r) {
			continue
		}
		total += r.Size
		if random.IntN(total) < r.Size { // reservoir sampling
			chosen = r
		}
	}
	if total == 0 {
		return Region{}, 0, false
	}
	return chosen, random.IntN(8 * chosen.Size), true
}
