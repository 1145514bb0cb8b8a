package company

import (
	"math"
	"slices"

	"dmalloc/block"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// This file decides whether a change of keys fits into the company. A key takes memory in two places: its value is in the pages
// of an arena, and the key itself is in the index, where it costs keyCost. From format 6 on, both count against the capacity.
//
// A full company must still accept the changes that do not grow its data, or users could not free any space. Such a change may
// need new space for a while, so the pages may exceed the capacity by a margin, the reserve. These are the quantities, in bytes:
//
//	pageBytes    the pages that allocations and arenas overlap
//	inUse        pageBytes, without the entirely free pages inside arenas, plus the cost of the keys
//	pageBudget   the capacity, rounded up to pages: the limit for a change that grows the data
//	reserveSize  how far beyond pageBudget other changes may go
//
// place applies the following rules, which docs/design/memory.md explains.
//
//	KEYS1  A change that grows the data is accepted only if the keys and the pages in use fit into the capacity afterward.
//	KEYS2  Deleting a key, or replacing a value by one that is no larger, is never refused for lack of space.
//	KEYS3  Other changes that do not grow the data may take pages beyond the capacity, up to the reserve. From format 8 on, the
//	    change that crosses the end of the reserve still completes.
//	KEYS4  A step of a slot move that brings no keys, or brings them back, is accepted even beyond the reserve: see moveExempt.
//	KEYS5  From format 8 on, a change that only sets a lock or a pager's progress note is accepted beyond the reserve too. The
//	    number and size of such keys bound the excess: see onlyCoordinates.
//
// All figures derive from the keys, the arenas and the prepared transactions, so a replica that loads a snapshot has the same.

const (
	// keyOverhead is what a key counts in addition to its bytes. It covers the key's entry and the free space in the index's nodes.
	keyOverhead = 80
	// minReserve is the smallest reserve. It holds message.MaxData bytes of values, with their padding.
	minReserve = 4 << 20
	// reserveShare is the fraction of a large capacity that is its reserve: one sixteenth.
	reserveShare = 16
	// maxLockSize bounds the key and the value of a lock together. Each has a prefix and a name of up to 255 bytes.
	maxLockSize = 528
)

// inPlace is what place returns instead of an address for a value that overwrites the key's current one.
const inPlace message.Addr = 0

// keyCost is what a key counts against the capacity. A table's marker is free, because dropping the table sets it, and that must
// work in a full company.
func keyCost[K string | []byte](key K) uint64 {
	if len(key) == message.TableID+1 && key[message.TableID] == 0 { // a marker's key is the table's ID and a zero byte
		return 0
	}
	return keyOverhead + block.Footprint(uint64(len(key)))
}

// reserveSize is how far the pages may exceed the capacity: KEYS3.
func (c *Company) reserveSize() uint64 { return max(c.cfg.Capacity/reserveShare, minReserve) }

// inUse returns the memory of the keys (keyBytes) and of the pages that hold data. The entirely free pages inside arenas
// (Space.Whole) are zero, so they take none.
func (c *Company) inUse() uint64 { return c.pageBytes() - c.tables.space.Whole() + c.tables.keyBytes }

// leftByKeys is how many more bytes of pages the keys allow. Without keys, the other checks of the capacity are the stricter ones.
func (c *Company) leftByKeys(rules *rules) uint64 {
	if !rules.keysLimitAllocations || c.tables.keyBytes == 0 {
		return math.MaxUint64
	}
	return remaining(c.pageBudget(), c.inUse())
}

// overCapacity reports whether keys and pages together exceed the capacity, as they can after an upgrade or a restore.
func (c *Company) overCapacity(rules *rules) bool {
	return rules.keysLimitAllocations && c.tables.keyBytes > 0 && c.inUse() > c.pageBudget()
}

// growth is the net effect of a change on the data of a company, in bytes. Negative means that the change frees them.
type growth struct{ keys, values int64 }

func (g growth) total() int64 { return g.keys + g.values }

// growthOf compares what items leave behind with what is there now. It also counts how many of the items change each key.
func (c *Company) growthOf(items []message.Item) (g growth, changes map[string]int) {
	changes = map[string]int{}
	for i := len(items) - 1; i >= 0; i-- { // the last change of a key is the one that stays
		x := &items[i]
		if x.Kind == message.FreeBlock { // a transaction can also free an allocation, which makes up for new values
			g.values -= int64(block.Footprint(x.Size))
		}
		if x.Kind != message.SetKey && x.Kind != message.DropKey {
			continue
		}
		key := string(x.Key)

		changes[key]++
		if changes[key] > 1 {
			continue
		}
		if x.Kind == message.SetKey {
			g.keys += int64(keyCost(key))
			g.values += int64(block.Footprint(uint64(len(x.Data))))
		}
		if old, found := c.tables.keys.Find(x.Key); found {
			g.keys -= int64(keyCost(key))
			g.values -= int64(block.Footprint(old.Size()))
		}
	}
	return g, changes
}

// place finds space for all values that items set, or for none. It returns an address, or inPlace, for each value that is not empty.
// exempt, which may be nil, reports whether the change is to be accepted although it grows the data. It is called only if the change
// does not fit.
func (c *Company) place(e *entry, items []message.Item, exempt func() bool) ([]message.Addr, *Result) {
	// First, try to place the values within the capacity. Before format 6, there is no other way. placeValues takes the space at
	// once, so inUse below includes the new values. If a value does not fit, it takes none, and failed is that value's item.
	places, failed := c.placeValues(items, c.fitsPages, nil)
	if !e.rules.keysLimitChanges {
		if failed != nil {
			r := c.outOfMemory(e, uint64(len(failed.Data)))
			return nil, &r
		}
		return places, nil
	}

	// The keys must fit too: KEYS1.
	var keys uint64 // their cost if all were new, which saves looking them up while there is plenty of space
	for i := range items {
		if items[i].Kind == message.SetKey {
			keys += keyCost(items[i].Key)
		}
	}
	if failed == nil && c.inUse()+keys <= c.pageBudget() {
		return places, nil
	}
	g, changes := c.growthOf(items) // space is short, so find out how many keys are really new
	if failed == nil && c.inUse()+uint64(max(g.keys, 0)) <= c.pageBudget() {
		return places, nil
	}

	// The company is full. Give the space back, and decide how far the change may exceed the capacity.
	c.unplace(items, places)

	// The reserve bounds only the pages, so the keys need a bound of their own. Without one, a client could add keys forever. It
	// would grow the edit history of a document, which a full company allows, and then delete the document and add keys of the
	// same size in one change, whose net growth is zero.
	tooManyKeys := g.keys > 0 && c.inUse() > c.pageBudget()+c.reserveSize()
	grows := g.total() > 0 || tooManyKeys

	// fits decides whether a new arena may be opened. By default the reserve is the limit (KEYS3). The order of the cases matters:
	// the first two are accepted even if they grow the data, and the last applies only to a change that was not refused for that.
	unlimited := func(uint64) bool { return true }
	fits := c.fitsReserve
	switch {
	case moveExempt(items): // KEYS4: a step of moving a table's slots between companies
		fits = unlimited
	case e.rules.locksBeyondReserve && c.onlyCoordinates(items): // KEYS5
		fits = unlimited
	case grows && (exempt == nil || !exempt()): // KEYS1
		// With tooManyKeys, the total may be zero or less, and the text then states the growth of the keys.
		return nil, c.full(e, "adds", uint64(max(g.total(), g.keys)))
	case e.rules.crossReserve && c.fitsReserve(arenaSize):
		// The reserve still has space for one arena, so this is the change that may cross it (KEYS3). With their padding, the
		// values of one transaction can exceed the whole reserve.
		fits = unlimited
	}

	// Place the values again. Now a value overwrites the present one if it is no larger, and no other item changes the same key.
	overwrite := func(i int) bool { // KEYS2
		return changes[string(items[i].Key)] == 1 && c.fitsInPlace(&items[i])
	}
	places, failed = c.placeValues(items, fits, overwrite)
	if failed != nil {
		return nil, c.full(e, "has to move", uint64(len(failed.Data)))
	}
	return places, nil
}

// onlyCoordinates reports whether items consist of checks and one final SetKey, which sets one of two kinds of keys:
//
//   - A user's lock, which is a key of message.LockTable. It qualifies while there are fewer than message.ReservedLocks. They are
//     counted in the index each time, so a lock that is released or expires always makes space for another.
//   - The one note in which a pager records the progress of its namespace.
func (c *Company) onlyCoordinates(items []message.Item) bool {
	earlier, x := items[:len(items)-1], &items[len(items)-1]
	setsSmallKey := x.Kind == message.SetKey && len(x.Key)+len(x.Data) <= maxLockSize
	if !setsSmallKey || slices.ContainsFunc(earlier, isChange) {
		return false
	}

	if isLock(x.Key) {
		return c.tables.keys.Count(firstLock, afterLocks) < message.ReservedLocks
	}
	return slots.IsPagerNote(x.Key)
}

// fitsReserve reports whether a new arena stays within the capacity and the reserve together.
func (c *Company) fitsReserve(size uint64) bool {
	return c.pageBytes()+size <= c.pageBudget()+c.reserveSize()
}

// fitsInPlace reports whether the value of a SetKey fits where the key's present value is.
func (c *Company) fitsInPlace(x *message.Item) bool {
	old, found := c.tables.keys.Find(x.Key)
	return found && block.Footprint(uint64(len(x.Data))) <= block.Footprint(old.Size())
}

// full refuses a change of keys in a full company. Unlike an allocation, it cannot be sent to another company. verb is part of the
// stored text.
func (c *Company) full(e *entry, verb string, size uint64) *Result {
	r := refuse(message.OutOfMemory, "the change %s %s in company %s, which is full (capacity %s); nothing was done, delete keys or free allocations in that company",
		verb, message.SizeText(size), c.cfg.ID, message.SizeText(c.cfg.Capacity))
	return new(WithView(r, message.AllocReply{Largest: c.largestAllocation(e.rules)}))
}

// contentSize is the size of a stored document without its edit history; 0 if there is no document.
func contentSize(stored []byte) int {
	s, err := document.ParseStored(stored)
	if err != nil {
		return 0
	}
	return len((&document.Stored{Document: s.Document}).Append(nil))
}

// shrinkValue frees the end of a value that a smaller one has overwritten. from is the old value's extent, and to is the new one's. If
// that leaves the end of its arena unused, the arena shrinks too, so that allocations can use the space.
func (c *Company) shrinkValue(from, to block.Extent) {
	c.freeValue(block.Extent{Addr: to.End(), Size: from.Size - to.Size})

	// The arena can shrink only if the freed range reaches its end.
	r, ok := c.recordContaining(to.End())
	free, isFree := c.tables.space.Contains(to.End())
	arena := c.extentOf(r)
	if !ok || !isFree || free.End() < arena.End() {
		return
	}
	if size := roundToArena(uint64(free.Addr - arena.Addr)); size < arena.Size {
		c.trimArenas(block.Extent{Addr: arena.Addr + message.Addr(size), Size: arena.Size - size})
	}
}

// verifyKeyCosts checks the sum of the keys' costs, and that prepared transactions can overwrite the values that they plan to.
func (c *Company) verifyKeyCosts() (err error) {
	var sum uint64
	for key := range c.tables.keys.All {
		sum += keyCost(key)
	}

	// A prepared transaction is charged for every key that it will set, even one that exists. p.places has one address for each
	// value that needs space.
	ordered.Ascend(c.prepared, func(p *preparedTxn) bool {
		items, _ := message.ParseItems(p.data) // verifyChanges has checked them
		_, changes := c.growthOf(items)
		places := p.places
		for i := range items {
			x := &items[i]
			if x.Kind == message.SetKey {
				sum += keyCost(x.Key)
			}
			if !needsPlace(x) {
				continue
			}
			if places[0] == inPlace && (changes[string(x.Key)] > 1 || !c.fitsInPlace(x)) {
				err = defect("KEYS2: transaction %s cannot overwrite the value of item %d", p.txn, i+1)
			}
			places = places[1:]
		}
		return err == nil
	})

	if err == nil && sum != c.tables.keyBytes {
		err = defect("KEYS1: the keys use %d bytes, but the counter is %d", sum, c.tables.keyBytes)
	}
	return err
}
