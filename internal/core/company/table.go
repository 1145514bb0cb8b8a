package company

import (
	"bytes"
	"math"
	"slices"

	"dmalloc/block"
	"dmalloc/internal/core/company/keytree"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// A company keeps the keys of all tables in one index, in byte order. A key begins with its table's ID, which is opaque here. Values
// are stored in arenas: extents of whole pages, which a write opens in multiples of arenaSize. (They are unrelated to Config.Arena.)
//
// A transaction changes keys in three steps, which are all in this file:
//
//  1. validateKeyItem checks each item against the locks and the keys' versions.
//  2. placeNow or placeValues reserves a place, which is an address in an arena, for each value. The result, places, has one
//     address for each item that needsPlace, in the items' order. The address inPlace means that the value overwrites the old
//     one.
//  3. setKey writes the value there, updates the index, and frees the old value.
//
// A prepared transaction waits between steps 2 and 3, and meanwhile holds a keyLock for each item (lockKey). The end of the file
// writes and loads the keys of a snapshot, and verifies these invariants:
//
//	TABLE1  Every value is in an arena that holds only values, so it shares no page with a lease or a user's allocation.
//	TABLE2  Free bytes in an arena are zero, and an arena that is entirely free is released.
//	TABLE3  No two values share a version, and a key's version grows even across a restore or recovery (tables.newest, Renew).

// arenaSize is the unit in which writes open arenas.
const arenaSize = 64 << 10

// keyLock is a prepared transaction's lock on one key, or on the range [from, before).
type keyLock struct {
	from, before string // before is empty for a single key
	changes      bool   // the transaction changes the keys, and does not only check them
	owner        *preparedTxn
	readsNothing bool   // a listing's range lock: it keeps writers out, but relies on no key, so keys may still expire
	newest       uint64 // for a range that moves to another company: an upper bound on the versions issued when it was locked
}

// keyLockLess orders locks by their keys, and then by transaction. A lock without an owner is a search key, and precedes its equals.
func keyLockLess(a, b keyLock) bool {
	if a.from != b.from {
		return a.from < b.from
	}
	if a.before != b.before {
		return a.before < b.before
	}
	return b.owner != nil && (a.owner == nil || a.owner.txn.Less(b.owner.txn))
}

// tables holds a company's keys, their locks, and the space for their values.
type tables struct {
	keys     *keytree.Tree
	newest   uint64                // the highest version issued; the next is max(newest+1, the entry's index)
	space    *block.Space          // the free space in the arenas
	locks    ordered.Tree[keyLock] // locks on single keys
	ranges   ordered.Tree[keyLock] // locks on ranges; there are few
	dropped  keytree.DropLog       // when keys were last removed
	readBuf  []byte                // reused by valueOf
	mergeBuf []byte                // reused by edit
	places   []message.Addr        // reused by placeValues
	usage    usage                 // work done by the entry that is being applied

	placements map[string]*slots.Record // by table ID; nil until a table has moved
	lockTimers LockTimers               // nil until TimeLocks; not part of the replicated state

	// keyBytes is the sum of keyCost over the keys, and over every SetKey of a prepared transaction.
	keyBytes   uint64
	arenaBytes uint64 // the size of all arenas
}

func newTables(cfg Config, keys *keytree.Tree) tables {
	t := tables{
		keys:   keys,
		space:  block.New(cfg.firstAddr(), cfg.Limit),
		locks:  ordered.NewChecked(ofTransactions, keyLockLess, keyLock.checksum),
		ranges: ordered.NewChecked(ofTransactions, keyLockLess, keyLock.checksum),
	}
	// A new Space is entirely free, but this one is to have only the free space inside arenas, and there are none yet. So all of it
	// is taken, which cannot fail, and openArena gives back each arena's range.
	if n := cfg.windowSize(); n > 0 {
		_ = t.space.TakeAt(block.Extent{Addr: cfg.firstAddr(), Size: n &^ (message.Alignment - 1)})
	}
	return t
}

// roundToArena rounds a size up to a multiple of arenaSize.
func roundToArena(n uint64) uint64 { return (n + arenaSize - 1) / arenaSize * arenaSize }

// allocValue allocates space for a value of n bytes. fits reports whether it may open a new arena of a given size.
func (c *Company) allocValue(n uint64, fits func(size uint64) bool) (message.Addr, bool) {
	f := block.Footprint(n)
	if a, ok := c.tables.space.Take(f); ok {
		return a, true
	}

	size := roundToArena(f)
	if !fits(size) {
		return 0, false
	}
	if _, ok := c.openArena(size); !ok {
		return 0, false
	}
	return c.tables.space.Take(f)
}

// openArena adds an empty arena. It fails if size is 0, or if the window has no such range. The caller has checked the capacity.
func (c *Company) openArena(size uint64) (message.Addr, bool) {
	a, ok := c.takeAddresses(size)
	if ok {
		c.insertRecord(record{at: c.at(a), state: message.Tabled, size: size}, nil) // Tabled is the state of an arena
		c.checkArenas(c.tables.space.Give(block.Extent{Addr: a, Size: size}))       // the whole arena is free space for values
		c.tables.arenaBytes += size
	}
	return a, ok
}

// trimArenas cuts free pages out of the arenas, which may shrink, split or disappear, so that allocations can use the space.
func (c *Company) trimArenas(x block.Extent) {
	if x.Size == 0 {
		return
	}
	// The pages pass from the free space for values to the free space for allocations.
	c.checkArenas(c.tables.space.TakeAt(x))
	c.checkArenas(c.space.Give(x))
	c.used -= x.Size
	c.charged -= x.Size
	c.tables.arenaBytes -= x.Size

	// Replace the record of each affected arena with records for what remains of it before and after x.
	keep := func(from, to message.Addr) {
		if from < to {
			c.records.ReplaceOrInsert(record{at: c.at(from), state: message.Tabled, size: uint64(to - from)})
		}
	}
	r, ok := c.recordContaining(x.Addr)
	for ok && c.addr(r.at) < x.End() { // for each arena that overlaps x
		c.records.Delete(r)
		keep(c.addr(r.at), x.Addr)
		keep(x.End(), c.extentOf(r).End())
		r, ok = c.recordContaining(c.extentOf(r).End())
	}
}

// checkArenas notes the failure of a step that cannot fail while the arenas and their free space agree.
func (c *Company) checkArenas(err error) {
	if err != nil {
		c.noteDefect("TABLE2: %v", err)
	}
}

// freeValue frees the space of a value, and releases the arenas that become empty: TABLE2.
func (c *Company) freeValue(x block.Extent) {
	c.pages.Zero(c.off(x.Addr), x.Size)
	if err := c.tables.space.Give(x); err != nil {
		c.noteDefect("TABLE2: %v", err)
		return
	}

	free, _ := c.tables.space.Contains(x.Addr) // the value's space, merged with the free space around it
	if free.Size < message.PageSize {          // no arena is smaller
		return
	}

	r, ok := c.recordContaining(x.Addr)
	for ok && c.addr(r.at) < x.End() { // for each arena that overlaps x
		arena := c.extentOf(r)
		empty := free.Addr <= arena.Addr && arena.End() <= free.End()
		if empty {
			c.trimArenas(arena)
		}
		r, ok = c.recordContaining(arena.End())
	}
}

// needsPlace reports whether an item stores bytes in an arena.
func needsPlace(x *message.Item) bool { return x.Kind == message.SetKey && len(x.Data) > 0 }

// placeValues reserves a place for each value that items set. If one does not fit, it frees the others again, and returns that
// item as failed. places is valid only until the next call, which reuses its memory.
//
// fits reports whether a new arena of a given size may be opened. overwrite, which may be nil, selects the items whose values
// overwrite the present ones, and so get the place inPlace.
func (c *Company) placeValues(
	items []message.Item,
	fits func(size uint64) bool,
	overwrite func(item int) bool,
) (places []message.Addr, failed *message.Item) {
	places = c.tables.places[:0]
	for i := range items {
		x := &items[i]
		if !needsPlace(x) {
			continue
		}
		if overwrite != nil && overwrite(i) {
			places = append(places, inPlace)
			continue
		}
		a, ok := c.allocValue(uint64(len(x.Data)), fits)
		if !ok {
			c.unplace(items, places)
			return nil, x
		}
		places = append(places, a)
	}
	c.tables.places = places
	return places, nil
}

// placeNow finds space for the values of changes that are applied in this entry, as opposed to prepared. It has a shortcut for the
// common put: if the only change replaces a value with one of the same footprint, the value keeps its address. Otherwise it calls
// place (keyspace.go), which also checks the capacity. exempt, which may be nil, reports whether a full company must accept the
// change.
func (c *Company) placeNow(e *entry, items []message.Item, exempt func() bool) (places []message.Addr, refused *Result) {
	var only *message.Item // the one item that changes something, which must set a value
	for i := range items {
		if x := &items[i]; x.Changes() {
			if only != nil || !needsPlace(x) {
				return c.place(e, items, exempt)
			}
			only = x
		}
	}

	if only != nil {
		old, found := c.tables.keys.FindForPut(only.Key)
		hasValue := found && old.Size() > 0
		if hasValue && block.Footprint(old.Size()) == block.Footprint(uint64(len(only.Data))) {
			c.tables.places = append(c.tables.places[:0], old.At)
			return c.tables.places, nil
		}
	}
	return c.place(e, items, exempt)
}

// unplace frees the space that place reserved.
func (c *Company) unplace(items []message.Item, places []message.Addr) {
	for i := range items {
		if x := &items[i]; needsPlace(x) && len(places) > 0 {
			if places[0] != inPlace {
				c.freeValue(block.Extent{Addr: places[0], Size: block.Footprint(uint64(len(x.Data)))})
			}
			places = places[1:]
		}
	}
}

// validateKeyItem validates x, which is item i of a transaction and refers to keys. It checks the locks, and the version or
// digest that the item expects. It returns nil if x may be applied.
func (c *Company) validateKeyItem(m *message.Message, i int, x *message.Item) *Result {
	if refused := c.checkKeyLocks(m, x); refused != nil {
		return refused
	}

	var reason string
	switch x.Kind {
	case message.CheckKey:
		old, found := c.tables.keys.Find(x.Key)
		switch {
		case found && old.Version == x.Value: // Value is the version that the item expects
			return nil
		case found:
			reason = "has another version"
		case x.Value == 0: // the item expects the key to be absent
			return nil
		default:
			reason = "is not there"
		}
	case message.ExtendKey:
		if _, found := c.tables.keys.Find(x.Key); found {
			return nil
		}
		reason = "is not there"
	case message.DropKey:
		if x.Version == 0 { // an unconditional removal
			return nil
		}
		if old, found := c.tables.keys.Find(x.Key); found && old.Version == x.Version && old.Deadline() == x.Deadline {
			return nil
		}
		reason = "has another version"
	case message.CheckKeys:
		// Data is a hash of the keys and versions that the client has read in the range. The check also fails if the table has
		// since spread to companies that the client has not read.
		if !c.missesCompanies(x) && bytes.Equal(keytree.Digest(c.tables.keys, x), x.Data) {
			return nil
		}
		reason = "and those behind it are not what they were"
	default:
		return nil
	}

	r := refuse(message.Conflict, "a key that the transaction has read %s; nothing was done, read it again", reason)
	return new(WithView(r, message.CheckFailure{Check: uint64(i + 1)}))
}

// resolveExisting turns each check for message.ExistingVersion into a check for the key's present version. The check of an absent
// key stays as it is, and fails. Before format 6 the number had no special meaning.
func (c *Company) resolveExisting(e *entry, items []message.Item) {
	for i := range items {
		x := &items[i]
		checksExistence := x.Kind == message.CheckKey && x.Value == message.ExistingVersion
		if checksExistence && e.rules.existingVersion {
			if old, found := c.tables.keys.Find(x.Key); found {
				x.Value = old.Version
			}
		}
	}
}

// KeyChange describes one change of a key. The key's version stays the same until its next KeyChange.
type KeyChange struct {
	Key     string
	Version uint64 // 0 if the key was removed
	Before  uint64 // the previous version; 0 if the key was absent
	Edit    []byte // the edit, if an EditKey made the change. It belongs to the entry: copy it to keep it
	Cause   message.Cause

	// The remaining fields describe a key that was set.
	Deadline uint64 // in Unix milliseconds; 0: the key does not expire
	Kind     uint64 // the type of the value
	Value    []byte // nil after an edit. Like Edit, it belongs to the entry
}

// setKey applies an item that changes keys: it sets or removes a key, replaces its deadline (ExtendKey), or removes the keys that
// have moved to another company (MoveKeys). at is the address that place reserved for the value.
func (c *Company) setKey(e *entry, x *message.Item, at message.Addr) {
	switch {
	case x.Kind == message.ExtendKey:
		c.extendKey(e, x)
		return
	case x.Kind == message.MoveKeys:
		c.moveOut(e, x)
		return
	case x.Kind == message.SetKey && x.Version != 0: // the key arrives from another company, and keeps its version
		c.tables.newest = max(c.tables.newest, x.Version)

		// A leader that serves documents from memory can lose versions in a crash, and c.live records their ranges for watchers
		// (live.go). Another company issued the version of an arriving document, so it must not fall into such a range.
		r := c.placementOf(x.Key)
		inNamespace := r != nil && r.Namespace != ""
		if c.clients.keepsHistory && inNamespace && slots.Placed(x.Key) {
			c.live.noteArrival(x.Version)
		}
		c.setKeyAs(e, x, at, x.Version)
		return
	case x.Kind == message.SetKey: // an ordinary put, which gets the next version; a DropKey needs none
		c.tables.newest = max(c.tables.newest+1, e.index)
	}
	c.setKeyAs(e, x, at, c.tables.newest)
}

// setKeyAs sets or removes a key, as x.Kind says. A key that is set gets the given version, which no other value may have, and its
// value is written to the address at. A removal ignores both.
func (c *Company) setKeyAs(e *entry, x *message.Item, at message.Addr, version uint64) {
	var k, old keytree.Entry
	var found bool
	if x.Kind == message.DropKey {
		old, found = c.tables.keys.Delete(x.Key)
		c.tables.dropped.Note(x.Key, e.index) // tells later reads when keys were last removed
	} else {
		c.tables.keyBytes += keyCost(x.Key) // subtracted again below if the key already existed
		if len(x.Data) > 0 {
			if at == inPlace { // the value overwrites the present one
				old, _ = c.tables.keys.Find(x.Key)
				at = old.At
			}
			if err := c.pages.WriteAt(c.off(at), x.Data); err != nil {
				c.noteDefect("TABLE1: %v", err)
			}
		}
		k = keytree.Entry{
			At:      at,
			Packed:  keytree.Pack(uint64(len(x.Data)), deadlineToStore(e.rules, x, 0)),
			Kind:    x.Value, // in a SetKey, Value is the type of the value
			Version: version,
		}
		old, found = c.tables.keys.Put(x.Key, k)
	}
	c.updateLockTimer(x.Key, x.TTL, k.Deadline())

	// Release what the previous value used, and report the change.
	change := KeyChange{Key: string(x.Key), Version: k.Version, Deadline: k.Deadline(), Kind: k.Kind, Value: x.Data}
	if x.Version != 0 { // only a key that arrives or leaves in a move has a Version in its item
		change.Cause = message.CauseMoved
	}
	if found {
		change.Before = old.Version
		c.tables.keyBytes -= keyCost(x.Key)
		switch {
		case old.At == k.At && k.Size() < old.Size(): // the new value has overwritten only the start of the old one
			c.pages.Zero(c.off(k.At)+k.Size(), old.Size()-k.Size())
			if k.Extent() != old.Extent() {
				c.shrinkValue(old.Extent(), k.Extent())
			}
		case old.At != k.At && old.Size() > 0: // the key is gone, or its new value is elsewhere
			c.freeValue(old.Extent())
		}
	}

	if slots.IsRecord(x.Key) { // the key is a table's placement record, which is also kept in parsed form
		c.notePlacement(x.Key, x.Data)
	}
	if found || k.Version != 0 { // removing an absent key is not a change
		e.Keys = append(e.Keys, change)
	}
}

// logKey is log for a change of a key. It shares the string of the KeyChange, if there is one, to save an allocation.
func (c *Company) logKey(e *entry, m *message.Message, key []byte, size uint64) {
	c.log(e, m, 0, size)
	c.noteChange(m.Op, 0) // for viewers of the heap; log does that only for an operation with an address
	if n := len(e.Keys); n > 0 && e.Keys[n-1].Key == string(key) {
		e.Log[len(e.Log)-1].StoredKey = e.Keys[n-1].Key
	} else {
		e.Log[len(e.Log)-1].StoredKey = string(key)
	}
}

// keyLockFor returns the key lock that an item of p needs, and whether it covers a range.
func keyLockFor(p *preparedTxn, x *message.Item) (l keyLock, isRange bool) {
	l = keyLock{
		from:         string(x.Key),
		before:       string(x.Last),
		changes:      x.Changes(),
		owner:        p,
		readsNothing: x.Size == 0 && !x.Changes(), // a check of zero keys: see isRangeLock
		newest:       x.Value,                     // meaningful only for a MoveKeys, in which stampMove has set it
	}
	return l, x.IsRange()
}

// lockKey takes the lock for an item of p. A SetKey is also charged for its key now, so that the commit cannot run out of space.
func (c *Company) lockKey(p *preparedTxn, x *message.Item) {
	if x.Kind == message.SetKey {
		c.tables.keyBytes += keyCost(x.Key)
	}

	l, isRange := keyLockFor(p, x)
	if isRange {
		c.tables.ranges.ReplaceOrInsert(l)
		return
	}
	// If an earlier item of p changes the key, its lock is the stronger one, and stays.
	if old, had := c.tables.locks.Get(l); !had || !old.changes {
		c.tables.locks.ReplaceOrInsert(l)
	}
}

func (c *Company) unlockKey(p *preparedTxn, x *message.Item) {
	if x.Kind == message.SetKey {
		c.tables.keyBytes -= keyCost(x.Key)
	}
	if l, isRange := keyLockFor(p, x); isRange {
		c.tables.ranges.Delete(l)
	} else {
		c.tables.locks.Delete(l)
	}
}

func (c *Company) anyKeyLocked() bool { return c.tables.locks.Len()+c.tables.ranges.Len() > 0 }

// checkKeyLocks refuses to rely on keys that another prepared transaction will change, or to change keys that it has locked.
func (c *Company) checkKeyLocks(m *message.Message, x *message.Item) (refused *Result) {
	if !c.anyKeyLocked() {
		return nil
	}
	check := func(l keyLock) bool {
		if l.owner.txn != m.Txn && (l.changes || x.Changes()) {
			refused = keyConflict(l.owner)
		}
		return refused == nil
	}

	from, before := string(x.Key), string(x.Last)
	if !x.IsRange() {
		before = from + "\x00" // the range that contains only this key
	}
	// Check the locks on single keys, and then those on ranges. The PREPARE of a move skips the former: it gets its lock while
	// earlier transactions still hold keys, and then waits for them. Otherwise a busy key could starve it.
	if !isMove(*x) || m.Op != message.PREPARE {
		ordered.AscendRange(c.tables.locks, keyLock{from: from}, keyLock{from: before}, check)
	}
	c.rangeLocks(from, before, check)
	return refused
}

// keyConflict returns the refusal for a request that conflicts with a key lock of p.
func keyConflict(p *preparedTxn) *Result {
	r := refuse(message.Conflict, "a key waits for transaction %s, which company %s decides; nothing was done, try again",
		p.txn, p.home)
	r.Txn = p.txn
	return new(WithView(r, message.LockConflict{Home: p.home}))
}

// Renew gives all keys new versions, greater than after and than any earlier version. It is called after a restore or a recovery,
// when a key may have an older value again. Watchers still see versions grow, and no reader mistakes the value for one that it has
// read. For the same reason, orphanMaps marks the pages of mappings as lost.
func (c *Company) Renew(after uint64) {
	c.CheckFields()
	defer c.sealFields()

	c.orphanMaps(after)
	if c.tables.newest != 0 { // otherwise no key was ever set, and the snapshot keeps the format without tables
		c.tables.newest = c.tables.keys.Renumber(nil, nil, max(c.tables.newest, after)) // the nil bounds select all keys
	}
}

// VersionGeneration returns the generation of the newest version. It exceeds the company's own if keys have moved here, or if the
// company was restored from another cluster's snapshot without Restore.MinGeneration.
func (c *Company) VersionGeneration() uint64 { return message.GenerationOf(c.tables.newest) }

// writeKeys writes the newest version, the number of keys, and a row for each key. The values are written with the pages.
func (s *Snapshot) writeKeys(w *writer) {
	w.num(s.newest, uint64(s.keys.Len()))
	if w.keys != nil { // a snapshot of the heap stores the rows in a separate tree of chunks (heapsnapshot.go)
		w.keys()
		return
	}

	for key, k := range s.keys.All {
		w.scratch = keytree.AppendRow(w.scratch[:0], key, k)
		w.bytes(w.scratch)
		w.mark() // a snapshot of the heap may end a chunk here
		if w.err != nil {
			return
		}
	}
}

// loadKeys reads what writeKeys wrote. The free space in the arenas is not stored: it is what the values leave over.
func (c *Company) loadKeys(r *reader) {
	ordered.Ascend(c.records, func(x record) bool {
		if x.state == message.Tabled {
			r.check(c.tables.space.Give(c.extentOf(x)))
			c.tables.arenaBytes += x.size
		}
		return r.err == nil
	})

	c.tables.newest = r.num(math.MaxUint64, "version of the newest key")
	var key, last []byte
	var values []block.Extent
	for n := r.num(math.MaxUint32, "number of keys"); n > 0 && r.err == nil; n-- {
		length := r.num(message.MaxKey, "length of a key")
		key, last = last, key // the two buffers take turns
		key = slices.Grow(key[:0], int(length))[:length]
		r.bytes(key)
		k := keytree.Entry{
			At:      message.Addr(r.num(math.MaxUint64, "address of a value")),
			Packed:  r.num(math.MaxUint64, "length and deadline of a value"),
			Kind:    r.num(math.MaxUint64, "type of a value"),
			Version: r.num(math.MaxUint64, "version of a key"),
		}

		outOfOrder := c.tables.keys.Len() > 0 && bytes.Compare(last, key) >= 0
		addressMatchesSize := (k.Size() > 0) == (k.At > 0) // only an empty value has no address
		switch {
		case k.Size() > message.MaxData:
			r.fail("a value of %d bytes exceeds the limit of %d", k.Size(), message.MaxData)
		case outOfOrder || !addressMatchesSize:
			r.fail("keys are out of order, or a value has no address")
		case k.Size() > 0:
			values = append(values, k.Extent())
		}
		c.tables.keys.Put(key, k)
		c.tables.keyBytes += keyCost(key)
	}

	r.check(c.tables.space.TakeAll(values))
}

// verifyTables checks TABLE1 to TABLE3.
func (c *Company) verifyTables() (err error) {
	if err := c.tables.keys.Check(); err != nil {
		return err
	}

	// No arena is entirely free. Add up their sizes, which must equal the values plus the free space.
	var arenas, values uint64
	ordered.Ascend(c.records, func(r record) bool {
		if r.state == message.Tabled {
			arenas += r.size
			if x, ok := c.tables.space.Contains(c.addr(r.at)); ok && x.End() >= c.extentOf(r).End() {
				err = defect("TABLE2: the table extent at %s is empty", c.addr(r.at))
			}
		}
		return true
	})

	// Every value is in an arena. Add up their footprints, and then those of the values that prepared transactions have reserved.
	c.tables.keys.All(func(_ []byte, k keytree.Entry) bool {
		if k.Size() > 0 {
			values += block.Footprint(k.Size())
			if r, ok := c.recordContaining(k.At); !ok || r.state != message.Tabled {
				err = defect("TABLE1: the value of %d bytes at %s is outside every table extent", k.Size(), k.At)
			}
		}
		if k.Version > c.tables.newest {
			err = defect("TABLE3: a key has version %d, but the newest version is %d", k.Version, c.tables.newest)
		}
		return err == nil
	})

	ordered.Ascend(c.prepared, func(p *preparedTxn) bool {
		items, _ := message.ParseItems(p.data)
		places := p.places
		for i := range items {
			if needsPlace(&items[i]) {
				if places[0] != inPlace {
					values += block.Footprint(uint64(len(items[i].Data)))
				}
				places = places[1:]
			}
		}
		return true
	})

	if err == nil && (values+c.tables.space.Free() != arenas || arenas != c.tables.arenaBytes) {
		err = defect("TABLE2: %d bytes of values and %d free bytes do not add up to the %d bytes of table extents",
			values, c.tables.space.Free(), arenas)
	}

	// The free bytes in the arenas must be zero. A large free extent is read in pieces.
	for x := range c.tables.space.All() {
		p := make([]byte, min(x.Size, arenaSize))
		for at := x.Addr; at < x.End() && err == nil; at += message.Addr(len(p)) {
			p = p[:min(uint64(len(p)), uint64(x.End()-at))]
			c.pages.ReadAt(c.off(at), p)
			if bytes.Count(p, []byte{0}) != len(p) {
				err = defect("TABLE2: the free bytes at %s are not zero", at)
			}
		}
	}
	return err
}
