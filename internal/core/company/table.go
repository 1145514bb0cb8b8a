package company

import (
	"crypto/sha256"
	"math"
	"strings"

	"dmalloc/block"
	"dmalloc/internal/core/ordered"
	"dmalloc/internal/core/slots"
	"dmalloc/message"
)

// Tables are keys with values, in the order of their bytes. A key begins with the id of its table, which says nothing here.
//
//	TABLE1  A value lies in a stretch of the window that has nothing but values, so no lease and no allocation of a user is near it.
//	TABLE2  What is free in a stretch is zero, and a stretch of which all is free goes back.
//	TABLE3  Two values never share a version, and that of a key grows, also when the company begins anew: see tables.newest and Renew.

const stretchSize = 64 << 10

// cell is a key with its value. It is replaced, never changed: snapshots share it.
type cell struct {
	key     string
	at      message.Addr // 0: the value is empty
	packed  uint64       // the value's size and the key's deadline, in one word so that a cell takes 48 bytes
	kind    uint64       // of the value, as its client counts types
	version uint64
}

func cellLess(a, b *cell) bool { return a.key < b.key }

func (x *cell) extent() block.Extent {
	return block.Extent{Addr: x.at, Size: block.Footprint(x.size())}
}

// keyLock is that a pledge is about a key, or about all from one on and before another.
type keyLock struct {
	from, before string // before is empty for a single key
	changes      bool
	by           *pledge
	readsNothing bool   // the range only excludes writers, for a listing
	newest       uint64 // of a range that moves: the company's newest version or index when it was locked
}

func keyLockLess(a, b keyLock) bool {
	if a.from != b.from {
		return a.from < b.from
	}
	if a.before != b.before {
		return a.before < b.before
	}
	return b.by != nil && (a.by == nil || a.by.txn.Less(b.by.txn))
}

// tables are a company's keys and where their values lie.
type tables struct {
	cells   ordered.Tree[*cell]
	newest  uint64                // version of all that were ever set. The next has the index of its entry, or one more if that is taken
	space   *block.Space          // what is free in the stretches
	locks   ordered.Tree[keyLock] // of single keys
	ranges  ordered.Tree[keyLock] // of several; there are few
	dropped dropLog
	read    []byte // memory of valueOf
	merged  []byte // and of what an edit makes of it
	usage   usage  // of the entry that is being applied

	deadlines ordered.Tree[*cell] // the cells that have one, earliest first

	placements map[string]*slots.Record // by table ID; nil until a table has moved

	// keyBytes is the sum of keyCost over the cells, and over every SetKey of a prepared transaction.
	keyBytes uint64
}

func newTables(cfg Config) tables {
	t := tables{cells: ordered.New(cellLess), deadlines: ordered.New(deadlineLess), space: block.New(cfg.first(), cfg.Limit), locks: ordered.New(keyLockLess), ranges: ordered.New(keyLockLess)}
	if n := cfg.window(); n > 0 {
		_ = t.space.TakeAt(block.Extent{Addr: cfg.first(), Size: n &^ (message.Alignment - 1)}) // no stretch yet
	}
	return t
}

// wholeStretches rounds a size up to a multiple of stretchSize.
func wholeStretches(n uint64) uint64 { return (n + stretchSize - 1) / stretchSize * stretchSize }

// shelve finds room for a value of n bytes. fits says whether it may open a new stretch of some size.
func (c *Company) shelve(n uint64, fits func(size uint64) bool) (message.Addr, bool) {
	f := block.Footprint(n)
	if a, ok := c.tables.space.Take(f); ok {
		return a, true
	}
	size := wholeStretches(f)
	if !fits(size) {
		return 0, false
	}
	a, ok := c.take(size)
	if !ok {
		return 0, false
	}
	c.keep(record{at: c.at(a), state: message.Tabled, size: size}, nil)
	if err := c.tables.space.Give(block.Extent{Addr: a, Size: size}); err != nil {
		c.broken("TABLE1: %v", err)
	}
	return c.tables.space.Take(f)
}

// unshelve gives the room of a value back, and stretches of which all is free: TABLE2.
func (c *Company) unshelve(x block.Extent) {
	c.pages.Zero(c.off(x.Addr), x.Size)
	if err := c.tables.space.Give(x); err != nil {
		c.broken("TABLE2: %v", err)
		return
	}
	free, _ := c.tables.space.Contains(x.Addr)
	var empty []record
	if r, ok := c.holder(x.Addr); ok {
		c.ascend(c.addr(r.at), func(r record) bool {
			s := c.extentOf(r)
			if s.Addr >= x.End() {
				return false
			}
			if r.state == message.Tabled && free.Addr <= s.Addr && s.End() <= free.End() {
				empty = append(empty, r)
			}
			return true
		})
	}
	for _, r := range empty {
		if err := c.tables.space.TakeAt(c.extentOf(r)); err != nil {
			c.broken("TABLE2: %v", err)
		}
		c.remove(r)
	}
}

// needsPlace reports whether an item stores bytes in a stretch.
func needsPlace(x *message.Item) bool { return x.Kind == message.SetKey && len(x.Data) > 0 }

// placeValues finds space for all values that items set. Otherwise it takes none, and returns the item that failed. overwrite, which
// may be nil, selects the values that take the place of the present ones.
func (c *Company) placeValues(items []message.Item, fits func(size uint64) bool, overwrite func(*message.Item) bool) (places []message.Addr, failed *message.Item) {
	for i := range items {
		x := &items[i]
		if !needsPlace(x) {
			continue
		}
		if overwrite != nil && overwrite(x) {
			places = append(places, inPlace)
			continue
		}
		a, ok := c.shelve(uint64(len(x.Data)), fits)
		if !ok {
			c.unplace(items, places)
			return nil, x
		}
		places = append(places, a)
	}
	return places, nil
}

// placeNow is place for changes that are made at once. A value that is changed alone stays where it is, if it takes as much room as before.
func (c *Company) placeNow(e *entry, items []message.Item, exempt func() bool) (places []message.Addr, refused *Result) {
	var one *message.Item
	for i := range items {
		if x := &items[i]; x.Changes() {
			if one != nil || x.Kind != message.SetKey || len(x.Data) == 0 {
				return c.place(e, items, exempt)
			}
			one = x
		}
	}
	if one != nil {
		old, found := c.tables.cells.Get(&cell{key: string(one.Key)})
		if found && old.size() > 0 && block.Footprint(old.size()) == block.Footprint(uint64(len(one.Data))) {
			return []message.Addr{old.at}, nil
		}
	}
	return c.place(e, items, exempt)
}

// unplace gives back what place found.
func (c *Company) unplace(items []message.Item, places []message.Addr) {
	for i := range items {
		if x := &items[i]; needsPlace(x) && len(places) > 0 {
			if places[0] != inPlace {
				c.unshelve(block.Extent{Addr: places[0], Size: block.Footprint(uint64(len(x.Data)))})
			}
			places = places[1:]
		}
	}
}

// judgeKey judges an item that is about keys.
func (c *Company) judgeKey(m *message.Message, i int, x *message.Item) *Result {
	if refused := c.pledgedKeys(m, x); refused != nil {
		return refused
	}
	var is string
	switch x.Kind {
	case message.CheckKey:
		old, found := c.tables.cells.Get(&cell{key: string(x.Key)})
		if !found && x.Value == 0 || found && old.version == x.Value {
			return nil
		}
		if is = "is not there"; found {
			is = "has another version"
		}
	case message.ExtendKey:
		if c.tables.cells.Has(&cell{key: string(x.Key)}) {
			return nil
		}
		is = "is not there"
	case message.DropKey:
		if x.Version == 0 {
			return nil
		}
		if old, found := c.tables.cells.Get(&cell{key: string(x.Key)}); found && old.version == x.Version && old.deadline() == x.Deadline {
			return nil
		}
		is = "has another version"
	case message.CheckKeys:
		if !c.uncovered(x) && c.digest(x) == [sha256.Size]byte(x.Data) {
			return nil
		}
		is = "and those behind it are not what they were"
	default:
		return nil
	}
	r := refuse(message.Conflict, "a key that the transaction has read %s; nothing was done, read it again", is)
	r.Value = uint64(i + 1)
	return &r
}

// resolveExisting turns each check for message.ExistingVersion into a check for the key's present version. The check of an absent
// key stays as it is, and fails. Before format 6 the number had no special meaning.
func (c *Company) resolveExisting(e *entry, items []message.Item) {
	for i := range items {
		if x := &items[i]; x.Kind == message.CheckKey && x.Value == message.ExistingVersion && e.format >= 6 {
			if old, found := c.tables.cells.Get(&cell{key: string(x.Key)}); found {
				x.Value = old.version
			}
		}
	}
}

// digest sums up the keys of a CheckKeys.
func (c *Company) digest(x *message.Item) [sha256.Size]byte {
	h, n := sha256.New(), uint64(0)
	c.keysFrom(string(x.Key), string(x.Last), func(k *cell) bool {
		if n == x.Size {
			return false
		}
		n++
		h.Write(message.AppendRow(nil, []byte(k.key), k.version))
		return true
	})
	return [sha256.Size]byte(h.Sum(nil))
}

// keysFrom lists the cells from a key on and before another.
func (c *Company) keysFrom(from, before string, f func(*cell) bool) {
	ordered.AscendRange(c.tables.cells, &cell{key: from}, &cell{key: before}, f)
}

// Keys lists up to most keys, from one on and before another. Transactions that are not decided do not show.
func (c *Company) Keys(from, before string, most int) (rows []message.Row) {
	c.keysFrom(from, before, func(k *cell) bool {
		rows = append(rows, message.Row{Key: []byte(k.key), Version: k.version, Kind: k.kind, Size: k.size(), Deadline: k.deadline()})
		return len(rows) < most
	})
	return rows
}

// KeyChange is what became of a key. Between two changes of a key its version stays as it is.
type KeyChange struct {
	Key     string
	Version uint64 // 0: the key is gone
	Before  uint64 // its version until then; 0: it was not there
	Edit    []byte // that made the value of the one before, if an EditKey did. It is the entry's: copy it to keep it
	Cause   message.Cause

	// The remaining fields describe a key that was set.
	Deadline uint64 // in Unix milliseconds; 0: the key does not expire
	Kind     uint64 // the type of the value
	Value    []byte // nil after an edit. Like Edit, it belongs to the entry
}

// setKey makes the change of an item that is about keys. The value's place was found before.
func (c *Company) setKey(e *entry, x *message.Item, at message.Addr) {
	switch {
	case x.Kind == message.ExtendKey:
		c.extendKey(x)
		return
	case x.Kind == message.MoveKeys:
		c.moveOut(e, x)
		return
	case x.Kind == message.SetKey && x.Version != 0: // the key arrives from another company
		c.tables.newest = max(c.tables.newest, x.Version)
		c.setKeyAs(e, x, at, x.Version)
		return
	case x.Kind == message.SetKey:
		c.tables.newest = max(c.tables.newest+1, e.index)
	}
	c.setKeyAs(e, x, at, c.tables.newest)
}

// setKeyAs is setKey with the version that the key gets. Nothing else has it.
func (c *Company) setKeyAs(e *entry, x *message.Item, at message.Addr, version uint64) {
	k := &cell{key: string(x.Key)}
	old, found := c.tables.cells.Get(k)
	if x.Kind == message.DropKey {
		c.tables.delete(k)
		c.tables.dropped.note(x.Key, e.index)
	} else {
		c.tables.keyBytes += keyCost(x.Key)
		if len(x.Data) > 0 {
			if at == inPlace {
				at = old.at
			}
			if err := c.pages.WriteAt(c.off(at), x.Data); err != nil {
				c.broken("TABLE1: %v", err)
			}
		}
		k.at, k.packed, k.kind, k.version = at, pack(uint64(len(x.Data)), x.Deadline), x.Value, version
		c.tables.put(k)
	}
	change := KeyChange{Key: k.key, Version: k.version, Deadline: k.deadline(), Kind: k.kind, Value: x.Data}
	if x.Version != 0 {
		change.Cause = message.CauseMoved
	}
	if found {
		change.Before = old.version
		c.tables.keyBytes -= keyCost(x.Key)
		switch {
		case old.at == k.at && k.size() < old.size():
			c.pages.Zero(c.off(k.at)+k.size(), old.size()-k.size())
			if k.extent() != old.extent() {
				c.shrinkValue(old.extent(), k.extent())
			}
		case old.at != k.at && old.size() > 0:
			c.unshelve(old.extent())
		}
	}
	if slots.IsRecord(x.Key) {
		c.notePlacement(x.Key, x.Data)
	}
	if found || k.version != 0 {
		e.Keys = append(e.Keys, change)
	}
}

// locksOf are the locks on keys that an item of a pledge needs.
func locksOf(p *pledge, x *message.Item) (l keyLock, several bool) {
	return keyLock{string(x.Key), string(x.Last), x.Changes(), p, x.Size == 0 && !x.Changes(), x.Value}, x.Kind == message.CheckKeys || isMove(*x)
}

func (c *Company) lockKey(p *pledge, x *message.Item) {
	if x.Kind == message.SetKey {
		c.tables.keyBytes += keyCost(x.Key)
	}
	if l, several := locksOf(p, x); several {
		c.tables.ranges.ReplaceOrInsert(l)
	} else if old, had := c.tables.locks.Get(l); !had || !old.changes {
		c.tables.locks.ReplaceOrInsert(l)
	}
}

func (c *Company) unlockKey(p *pledge, x *message.Item) {
	if x.Kind == message.SetKey {
		c.tables.keyBytes -= keyCost(x.Key)
	}
	if l, several := locksOf(p, x); several {
		c.tables.ranges.Delete(l)
	} else {
		c.tables.locks.Delete(l)
	}
}

// pledgedKeys refuses to rely on keys that another transaction will change, or to change what another one relies on.
func (c *Company) pledgedKeys(m *message.Message, x *message.Item) (refused *Result) {
	if c.tables.locks.Len()+c.tables.ranges.Len() == 0 {
		return nil
	}
	against := func(l keyLock) bool {
		if l.by.txn != m.Txn && (l.changes || x.Changes()) {
			refused = waitsFor(l.by)
		}
		return refused == nil
	}
	from, before := string(x.Key), string(x.Last)
	if x.Kind != message.CheckKeys && !isMove(*x) {
		before = from + "\x00"
	}
	// A move gets its lock while earlier transactions still hold keys, and then waits for them. Otherwise a busy key could starve it.
	if !isMove(*x) || m.Op != message.PLEDGE {
		ordered.AscendRange(c.tables.locks, keyLock{from: from}, keyLock{from: before}, against)
	}
	c.rangeLocks(from, before, against)
	return refused
}

// waitsFor refuses a request that a prepared transaction's lock on a key is in the way of.
func waitsFor(p *pledge) *Result {
	r := refuse(message.Conflict, "a key waits for transaction %s, which company %s decides; nothing was done, try again", p.txn, p.home)
	r.Txn, r.Value = p.txn, uint64(p.home)
	return &r
}

// get is GET: the value of a key, its type, and its version. Where there is none that is 0, and in the type's place is the newest version of
// all keys: those that it had are older, and those that it will have are newer.
func (c *Company) get(m *message.Message) *message.Message {
	if owner := c.elsewhere(m.Data, m.Value); owner != 0 {
		r := movedTo(slots.AppendRedirect(nil, 0, owner))
		r.Index = c.index
		return r.Answer(m)
	}
	x := Result{Index: c.index}
	k, found := c.tables.cells.Get(&cell{key: string(m.Data)})
	if !found {
		x.Value, x.Index = c.absence(string(m.Data))
	} else {
		x.Address, x.Size, x.Value, x.Length = k.at, k.size(), k.kind, k.version
		x.Token = k.deadline() // ReadAt turns it into the time left
	}
	a := x.Answer(m)
	if found && k.size() > 0 {
		a.Data = make([]byte, k.size())
		c.pages.ReadAt(c.off(k.at), a.Data)
	}
	c.doubtKeys(a, string(m.Data), string(m.Data)+"\x00")
	return a
}

// doubtKeys makes an answer one that is true only as long as transactions have not committed that will change the keys in it.
func (c *Company) doubtKeys(a *message.Message, from, before string) {
	doubts := map[*pledge]bool{}
	note := func(l keyLock) bool {
		if l.changes && !doubts[l.by] {
			doubts[l.by] = true
			a.Data = message.AppendDoubt(a.Data, message.Doubt{Txn: l.by.txn, Home: l.by.home})
		}
		return true
	}
	ordered.AscendRange(c.tables.locks, keyLock{from: from}, keyLock{from: before}, note)
	c.rangeLocks(from, before, note)
	if len(doubts) > 0 {
		a.Status, a.Text = message.Retry, "the keys are locked by a prepared transaction; try again"
	}
}

// Renew gives all keys new versions, behind one that is greater than any before. The heap was restored from a snapshot, or the company was
// recovered, so a key may have an older value again. Versions still grow for watchers, and no reader takes the value for one that it has read.
// For the same reason the pages of mappings are lost.
func (c *Company) Renew(behind uint64) {
	c.orphanMaps(behind)
	old := c.tables.cells
	if c.tables.newest == 0 { // no key was ever set: newest stays 0, so that the snapshot keeps the format without tables
		return
	}
	c.tables.cells, c.tables.newest = ordered.New(cellLess), max(c.tables.newest, behind)
	c.tables.deadlines = ordered.New(deadlineLess)
	ordered.Ascend(old, func(k *cell) bool {
		next := *k
		c.tables.newest++
		next.version = c.tables.newest
		c.tables.put(&next)
		return true
	})
}

func (s *Snapshot) writeCells(w *writer) {
	w.num(s.newest, uint64(s.cells.Len()))
	ordered.Ascend(s.cells, func(k *cell) bool {
		w.num(uint64(len(k.key)))
		w.bytes([]byte(k.key))
		w.num(uint64(k.at), k.packed, k.kind, k.version)
		w.mark()
		return w.err == nil
	})
}

func (c *Company) loadCells(r *reader) {
	ordered.Ascend(c.records, func(x record) bool {
		if x.state == message.Tabled {
			if err := c.tables.space.Give(c.extentOf(x)); err != nil {
				r.fail("%v", err)
			}
		}
		return r.err == nil
	})
	c.tables.newest = r.num(math.MaxUint64, "version of the newest key")
	for n := r.num(math.MaxUint32, "number of keys"); n > 0 && r.err == nil; n-- {
		key := make([]byte, r.num(message.MaxKey, "length of a key"))
		r.bytes(key)
		k := &cell{string(key), message.Addr(r.num(math.MaxUint64, "address of a value")), r.num(math.MaxUint64, "length and deadline of a value"), r.num(math.MaxUint64, "type of a value"), r.num(math.MaxUint64, "version of a key")}
		if r.err == nil && k.size() > message.MaxData {
			r.fail("a value of %d bytes exceeds the limit of %d", k.size(), message.MaxData)
		}
		if last, ok := c.tables.cells.Max(); r.err == nil && (ok && !cellLess(last, k) || (k.size() > 0) != (k.at > 0)) {
			r.fail("keys are out of order, or a value has no address")
		}
		if r.err == nil && k.size() > 0 {
			if err := c.tables.space.TakeAt(k.extent()); err != nil {
				r.fail("%v", err)
			}
		}
		c.tables.put(k)
		c.tables.keyBytes += keyCost(key)
	}
}

// verifyTables checks TABLE1 to TABLE3.
func (c *Company) verifyTables() (err error) {
	if err := c.verifyDeadlines(); err != nil {
		return err
	}
	var stretches, values uint64
	ordered.Ascend(c.records, func(r record) bool {
		if r.state == message.Tabled {
			stretches += r.size
			if x, ok := c.tables.space.Contains(c.addr(r.at)); ok && x.End() >= c.extentOf(r).End() {
				err = defect("TABLE2: the table extent at %s is empty", c.addr(r.at))
			}
		}
		return true
	})
	ordered.Ascend(c.tables.cells, func(k *cell) bool {
		if k.size() > 0 {
			values += block.Footprint(k.size())
			if r, ok := c.holder(k.at); !ok || r.state != message.Tabled {
				err = defect("TABLE1: the value of %d bytes at %s is outside every table extent", k.size(), k.at)
			}
		}
		if k.version > c.tables.newest {
			err = defect("TABLE3: a key has version %d, but the newest version is %d", k.version, c.tables.newest)
		}
		return err == nil
	})
	ordered.Ascend(c.pledges, func(p *pledge) bool {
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
	if err == nil && values+c.tables.space.Free() != stretches {
		err = defect("TABLE2: %d bytes of values and %d free bytes do not add up to the %d bytes of table extents", values, c.tables.space.Free(), stretches)
	}
	for x := range c.tables.space.All() {
		p := make([]byte, min(x.Size, stretchSize))
		for at := x.Addr; at < x.End() && err == nil; at += message.Addr(len(p)) {
			p = p[:min(uint64(len(p)), uint64(x.End()-at))]
			if c.pages.ReadAt(c.off(at), p); strings.Trim(string(p), "\x00") != "" {
				err = defect("TABLE2: the free bytes at %s are not zero", at)
			}
		}
	}
	return err
}
