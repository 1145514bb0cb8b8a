package company

import (
	"bytes"
	"cmp"
	"iter"
	"slices"

	"dmalloc/block"
	"dmalloc/internal/core/company/keytree"
	"dmalloc/message"
)

// The values of keys are stored in arenas (table.go). Removing values leaves gaps, which are the free ranges inside the arenas.
// They still count against the company's capacity, and compaction gives them back. docs/design/memory.md has the design.
//
// The leader plans a pass over the company (Compaction), and logs it as a series of short steps, each a COMPACT request that all
// owners apply (compact). A pass has two phases:
//
//  1. Trim: a COMPACT without keys cuts entirely free pages out of the arenas. No value moves.
//  2. Pack: a COMPACT with keys moves their values into a new arena that they fill, and trims the pages that they vacate. Only
//     values smaller than a page move, because a larger one has its pages to itself.
//
// c.tables.space tracks the gaps. Its Len counts them, Free is their total size, and Whole is the part of that in entirely free
// pages. StoredSize is the memory of a key and its value together.
//
//	COMPACT1  A step changes only the addresses of values. It ignores locks, because a prepared transaction looks a key up again when
//	    it commits, and the space that it has reserved is not free.
//	COMPACT2  A step releases more pages than it takes, or does nothing. So it works in a full company, and steps cannot go on forever.
//	COMPACT3  The plan is not replicated state. A step only names keys, and is safe however late or often it is applied.

// These constants decide the result of a log entry, so all replicas must agree on them.
const (
	trimGaps = 512 // how many gaps one step cuts out of the arenas
	minGain  = 16  // values move only if that releases a sixteenth of their StoredSize
)

// These constants only guide the leader.
const (
	// gapShare makes a pass due when the gaps reach a quarter of the keys and values. A pass leaves less than half of that, so the
	// removals before the next one pay for its scan.
	gapShare  = 4
	stepBytes = 256 << 10 // the StoredSize of the keys of one step; these are fewer than message.MaxItems
	scanKeys  = 2048      // how many keys are scanned while the company cannot apply entries
)

// gapLimit is the total size of the gaps at which a pass is due. InTables is the memory of all keys and values. A configured
// threshold, if there is one, replaces the formula.
func (c *Company) gapLimit() uint64 {
	return cmp.Or(uint64(c.thresholds.CompactionBytes), max(arenaSize, c.InTables()/gapShare))
}

// NeedsCompaction reports, in constant time, whether the leader should begin a pass. A company that is frozen for a snapshot
// would refuse the steps.
func (c *Company) NeedsCompaction() bool {
	return c.freeze.token == 0 && c.tables.space.Free() >= c.gapLimit()
}

// Compaction yields the COMPACT requests of one pass. The caller applies each before it takes the next. view calls its argument with
// the company, for a short read; entries may be applied between two such calls. If view stops calling its argument, the pass ends.
func Compaction(view func(func(*Company))) iter.Seq[*message.Message] {
	return func(yield func(*message.Message) bool) {
		var gaps int    // bounds the trimming while writers keep leaving new gaps
		var step uint32 // the StoredSize of the keys that one step names
		view(func(c *Company) {
			gaps = c.tables.space.Len()
			step = cmp.Or(uint32(c.thresholds.CompactionBytes), stepBytes)
		})
		// holds evaluates a condition on the company's present state.
		holds := func(condition func(*Company) bool) (ok bool) {
			view(func(c *Company) { ok = condition(c) })
			return ok
		}

		// First, cut the free pages out of the arenas. That moves no value.
		hasFreePages := func(c *Company) bool { return c.tables.space.Whole() > 0 }
		for ; gaps > 0 && holds(hasFreePages); gaps -= trimGaps {
			if !yield(message.New(message.COMPACT)) {
				return
			}
		}

		// Then, if many gaps remain, pack the small values, a step at a time.
		stillFragmented := func(c *Company) bool { return c.tables.space.Free() >= c.gapLimit()/2 }
		if !holds(stillFragmented) {
			return
		}
		for all := listSmallValues(view); len(all) > 0; {
			m := message.New(message.COMPACT) // its CheckKey items only carry the keys, and check nothing
			for size := uint32(0); size < step && len(all) > 0; all = all[1:] {
				m.Data = message.AppendItem(m.Data, &message.Item{Kind: message.CheckKey, Key: []byte(all[0].key)})
				size += all[0].storedSize
			}

			worthMoving := holds(func(c *Company) bool { return len(c.valuesToMove(m)) > 0 })
			if worthMoving && !yield(m) {
				return
			}
		}
	}
}

// sharesPages reports whether a value is small enough to have neighbors in its pages.
func sharesPages(k keytree.Entry) bool { return k.Size() > 0 && k.Extent().Size < message.PageSize }

// listedValue is a row of the leader's plan, which may have millions.
type listedValue struct {
	key        string
	at         uint32 // the value's address, in the short form of Company.at
	storedSize uint32
}

// listSmallValues returns the values that share pages, in address order. No index leads from an address to its key, so it scans.
func listSmallValues(view func(func(*Company))) (all []listedValue) {
	end := bytes.Repeat([]byte{0xff}, message.MaxKey+1) // greater than every key

	// Scan scanKeys keys in each call of view, so that entries can be applied in between. next is where to resume; nil at the end.
	for next := []byte{}; next != nil; {
		from := next
		left := scanKeys
		all = slices.Grow(all, scanKeys)
		next = nil
		view(func(c *Company) {
			c.tables.keys.Range(from, end, func(key []byte, k keytree.Entry) bool {
				left--
				if left < 0 {
					next = bytes.Clone(key)
				} else if sharesPages(k) {
					all = append(all, listedValue{
						key:        string(key),
						at:         c.at(k.At),
						storedSize: uint32(StoredSize(key, k.Size())),
					})
				}
				return next == nil
			})
		})
	}

	slices.SortFunc(all, func(a, b listedValue) int { return cmp.Compare(a.at, b.at) })
	return all
}

// movedValue is a key whose value a step moves.
type movedValue struct {
	key []byte
	keytree.Entry
}

// valuesToMove returns the small values that a COMPACT names, in address order, or none if moving them gains too little: COMPACT2.
func (c *Company) valuesToMove(m *message.Message) []movedValue {
	items, _ := message.ParseItems(m.Data) // malformed items name no keys
	all := make([]movedValue, 0, len(items))
	for i := range items {
		if k, _ := c.tables.keys.Find(items[i].Key); sharesPages(k) {
			all = append(all, movedValue{items[i].Key, k})
		}
	}
	slices.SortFunc(all, func(a, b movedValue) int { return cmp.Compare(a.At, b.At) })
	all = slices.CompactFunc(all, func(a, b movedValue) bool { return a.At == b.At }) // a key that is named twice moves once

	// Find the whole pages that moving the values would vacate. Widen each value by the gaps next to it, but not beyond its own
	// pages. Widened values that touch form a run, all of which would be free afterwards.
	var size, stored, vacated uint64 // the footprints of the values, their StoredSize, and the bytes of the vacated pages
	var run block.Extent             // the current run; Pages returns the whole pages in it
	for _, v := range all {
		from, to := v.At, v.Extent().End()
		if gap, ok := c.tables.space.Contains(from - 1); ok {
			from = max(gap.Addr, from&^pageMask)
		}
		if gap, ok := c.tables.space.Contains(to); ok {
			to = min(gap.End(), (to+pageMask)&^pageMask)
		}

		if from > run.End() { // the value does not adjoin the run: count the run's whole pages, and begin another
			vacated += run.Pages().Size
			run.Addr = from
		}
		run.Size = uint64(to - run.Addr)
		size += v.Extent().Size
		stored += StoredSize(v.key, v.Size())
	}
	vacated += run.Pages().Size

	// The vacated pages must exceed the pages of the new arena by the minimum gain.
	newPages := (size + pageMask) &^ pageMask
	if vacated <= newPages+stored/minGain {
		return nil
	}
	return all
}

// compact applies COMPACT. With keys, it moves their values. Without keys, it cuts the largest runs of free pages out of the
// arenas.
func (c *Company) compact(_ *entry, m *message.Message) Result {
	if len(m.Data) > 0 {
		c.moveValues(c.valuesToMove(m))
		return Result{}
	}
	for n := 0; n < trimGaps && c.tables.space.Whole() > 0; n++ {
		c.trimArenas(c.tables.space.LargestPages())
	}
	return Result{}
}

// moveValues packs values into a new arena. It frees their old pages before it writes the new ones, so that the pages in use never
// grow.
func (c *Company) moveValues(all []movedValue) {
	var size uint64
	for _, v := range all {
		size += v.Extent().Size
	}
	arena, ok := c.openArena((size + pageMask) &^ pageMask) // fails if there is nothing to move
	if !ok {
		return
	}
	// Take the space for all values at once. Copy each value into a buffer and free its old space, and then write the buffer.
	c.checkArenas(c.tables.space.TakeAt(block.Extent{Addr: arena, Size: size}))

	packed := make([]byte, size)
	at := arena
	for _, v := range all {
		old := v.Extent()
		c.pages.ReadAt(c.off(old.Addr), packed[at-arena:][:old.Size])

		c.pages.Zero(c.off(old.Addr), old.Size)
		c.checkArenas(c.tables.space.Give(old))
		gap, _ := c.tables.space.Contains(old.Addr) // the old space, merged with the gaps around it
		c.trimArenas(gap.Pages())                   // release the gap's whole pages

		v.At = at
		at += message.Addr(old.Size)
		c.tables.keys.Put(v.key, v.Entry)
	}
	c.checkArenas(c.pages.WriteAt(c.off(arena), packed))
}
