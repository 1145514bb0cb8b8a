package company

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"sort"

	"dmalloc/block"
	"dmalloc/message"
)

// This file validates and applies the items of a transaction. Both CHANGE (change.go) and two-phase commit (prepared.go) use it.

// checkItems is the stateless check of a request that carries transaction items.
func (f Config) checkItems(m *message.Message) *Result {
	var few [2]message.Item
	items, err := message.ParseItemsInto(few[:], m.Data)
	isNotKeyCheck := func(x message.Item) bool { return x.Kind != message.CheckKey }
	switch {
	case err != nil:
		return wrong("%v", err)
	case len(items) == 0 && m.Op == message.LOOK:
		return nil
	case m.Op == message.SCAN && (len(items) != 1 || items[0].Kind != message.CheckKeys):
		return wrong("SCAN requires exactly one item, which must be a key range")
	case m.Op == message.REFRESH && slices.ContainsFunc(items, isNotKeyCheck):
		return wrong("REFRESH accepts only checks of single keys")
	case len(items) == 0:
		return wrong("%s has no items; it checks or changes at least one thing", m.Op)
	case m.Op == message.PREPARE && (m.Txn.IsZero() || !f.isOtherCompany(m.Value)):
		return wrong("a pledge of transaction %s in company %s for home %d; it names a transaction, and another company",
			m.Txn, f.ID, m.Value)
	case m.Op == message.CHANGE && m.Txn.IsZero() != (len(m.Blocks) == 0): // an ID and other participants: both or neither
		return wrong("a transaction over several companies has a name and names them; this one has one of both")
	case m.Op == message.LOOK && slices.ContainsFunc(items, isChange):
		return wrong("LOOK is read-only; use CHANGE to commit changes")
	}

	// Edits, moves and deletions of ranges restrict what else the request may contain.
	if refused := cmp.Or(checkEdit(m, items), checkMove(m, items), checkDropKeys(m, items)); refused != nil {
		return refused
	}

	for i := range items {
		if x := &items[i]; x.Length() > 0 && !f.contains(x.Address) {
			return f.checkAddress(&message.Message{Address: x.Address})
		}
	}
	return nil
}

// isOtherCompany reports whether id is a valid company ID other than this company's.
func (f Config) isOtherCompany(id uint64) bool {
	return id != 0 && id <= message.MaxCompany && id != uint64(f.ID)
}

// isChange is Item.Changes in the form that slices.ContainsFunc needs.
func isChange(x message.Item) bool { return x.Changes() }

// validateItems refuses a transaction unless all of its items can be applied now: CHANGE1.
func (c *Company) validateItems(rules *rules, m *message.Message, items []message.Item) *Result {
	var blocks []int // the indexes of the items so far that allocate or free, sorted by address; they do not overlap
	for i := range items {
		x := &items[i]
		// An item may touch a block that an earlier item allocates or frees only by writing into the new block. Such a write needs
		// no validation, which would fail because the block is not allocated yet.
		next, overlap := findOverlap(items, blocks, x)
		switch {
		case overlap >= 0 && !writesNewBlock(&items[overlap], x):
			return wrong("the transaction allocates or frees %s at %s, and item %d is about bytes there",
				message.SizeText(items[overlap].Size), items[overlap].Address, i+1)
		case overlap < 0:
			if refused := c.validateItem(rules, m, i, x); refused != nil {
				return refused
			}
		}
		if x.Kind == message.TakeBlock {
			if refused := checkPadding(items, blocks, next, x); refused != nil {
				return refused
			}
		}
		if x.Kind == message.TakeBlock || x.Kind == message.FreeBlock {
			blocks = slices.Insert(blocks, next, i)
		}
	}
	return nil
}

// findOverlap searches blocks, which has the indexes of the items that allocate or free, sorted by address. It returns the
// position at which x would be inserted, and the index of the earliest of those items that has bytes in common with x, or -1.
func findOverlap(items []message.Item, blocks []int, x *message.Item) (position, item int) {
	from := sort.Search(len(blocks), func(i int) bool { // the first block that ends after the start of x
		b := &items[blocks[i]]
		return x.Address < b.Address+message.Addr(b.Size)
	})
	to := sort.Search(len(blocks), func(i int) bool { // the first block that starts at or after the end of x
		return x.Address+message.Addr(x.Length()) <= items[blocks[i]].Address
	})
	if from >= to {
		return from, -1
	}
	return from, slices.Min(blocks[from:to])
}

// writesNewBlock reports whether x writes inside a block that b, an earlier item of the transaction, allocates.
func writesNewBlock(b, x *message.Item) bool {
	writes := x.Kind == message.SetBytes || x.Kind == message.AddWord
	if b.Kind != message.TakeBlock || !writes {
		return false
	}
	return b.Address <= x.Address && uint64(x.Address-b.Address)+x.Length() <= b.Size
}

// validateItem validates x, which is item i of a transaction. An item without a length refers to keys, and any other to bytes.
func (c *Company) validateItem(rules *rules, m *message.Message, i int, x *message.Item) *Result {
	n := x.Length()
	switch {
	case n == 0:
		return c.validateKeyItem(m, i, x)
	case x.Kind == message.TakeBlock:
		return c.validateTake(rules, m, x)
	case x.Kind == message.FreeBlock:
		return c.validateFree(rules, m, x)
	}

	// Check the access as if it were a READ or WRITE of its own.
	request := c.itemRequest(m, x)
	off, _, refused := c.locate(request, n)
	if refused != nil {
		return refused
	}

	if x.Changes() {
		refused = c.checkWritable(request, off, n)
	} else {
		refused = c.checkReadable(request, off)
		if refused == nil {
			refused = c.checkByteLocks(request, off, n, forReading)
		}
	}
	if refused != nil {
		return refused
	}

	if x.Kind != message.CheckBytes || c.bytesMatch(off, x) {
		return nil
	}
	r := refuse(message.Conflict, "%s at %s are not what the transaction has read; nothing was done, read them again",
		message.SizeText(n), x.Address)
	r.Address = x.Address
	return new(WithView(r, message.CheckFailure{Check: uint64(i + 1), Size: n})) // checks are numbered from 1
}

// itemRequest returns the request that would access only the bytes of x.
func (c *Company) itemRequest(m *message.Message, x *message.Item) *message.Message {
	request := message.Message{Op: m.Op, Address: x.Address, Size: x.Length(), Txn: m.Txn}
	if !x.Of.IsZero() { // the bytes are in a part of an allocation that spans companies
		request.Txn = x.Of
		request.Flags = message.PartOf
	}
	return &request
}

// bytesMatch reports whether the bytes at off pass the CheckBytes item x. The item has a copy of a short range, or the hash of a
// long one.
func (c *Company) bytesMatch(off uint64, x *message.Item) bool {
	if x.Size <= message.MaxPlain {
		var stored [message.MaxPlain]byte
		c.pages.ReadAt(off, stored[:x.Size])
		return bytes.Equal(stored[:x.Size], x.Data)
	}

	h := sha256.New()
	page := make([]byte, message.PageSize)
	for n := x.Size; n > 0; {
		part := page[:min(n, message.PageSize)]
		c.pages.ReadAt(off, part)
		h.Write(part)
		off += uint64(len(part))
		n -= uint64(len(part))
	}
	return bytes.Equal(h.Sum(nil), x.Data)
}

// validateFree validates a FreeBlock.
func (c *Company) validateFree(rules *rules, m *message.Message, x *message.Item) *Result {
	r, ok := c.recordContaining(x.Address)
	exists := ok && c.addr(r.at) == x.Address && r.size == x.Size

	// A FreeBlock may name a block that was preallocated for a node (run.go). Such a block exists for clients only while it is open
	// (live), which means that the node may have handed it out. Of the marks, only unconfirmed is not one of a run.
	inRun := r.mark != noMark && r.mark != unconfirmed
	freesRunBlock := inRun && rules.freeRunBlocks
	if !exists || (freesRunBlock && !r.live()) {
		refused := c.nothingAt(m.Op, x.Address)
		return &refused
	}

	if refused := c.checkBlockChange(rules, m, x, c.extentOf(r)); refused != nil {
		return refused
	}
	if freesRunBlock { // as with FREE, the run's node first gets time to report whether it has handed the block out
		return c.checkReportOverdue(r)
	}
	ordinary := r.state == message.Allocated && !r.isHome && r.mark == noMark
	if !ordinary {
		refused := refuse(message.Unsupported, "the allocation at %s cannot be freed in a transaction: it spans companies, or was handed out a moment ago; free it by itself",
			x.Address)
		return &refused
	}
	return nil
}

// checkBlockChange has the checks that TakeBlock and FreeBlock share. removed is the extent of the record that x would remove.
func (c *Company) checkBlockChange(rules *rules, m *message.Message, x *message.Item, removed block.Extent) *Result {
	// The transaction that allocated the block may still be prepared here. It must end first.
	request := message.Message{Op: m.Op, Txn: m.Txn}
	if refused := c.checkFreeable(&request, c.off(removed.Addr), removed.Size); refused != nil {
		return refused
	}

	if m.Op == message.PREPARE && x.Size > maxPreparedBlock && !rules.largePreparedBlocks {
		refused := refuse(message.Unsupported, "a transaction over several companies can allocate or free %s at once, not %s; do that by itself",
			message.SizeText(maxPreparedBlock), message.SizeText(x.Size))
		return &refused
	}
	return nil
}

// applyItems applies the changes of a validated transaction, and returns the strongest acks setting among them. places has an
// address for each value that the items set.
func (c *Company) applyItems(e *entry, m *message.Message, items []message.Item, places []message.Addr) (acks message.Acks) {
	if len(items) > maxReusedCap/4 { // appending one by one would allocate five times as much
		e.Keys = slices.Grow(e.Keys, len(items))
		e.Log = slices.Grow(e.Log, len(items))
	}

	var reservations takenReservations
	for i := range items {
		x := &items[i]
		switch {
		case !x.Changes():
			continue
		case x.Length() == 0: // a change of keys
			at := message.Addr(0)
			if x.Kind == message.SetKey && len(x.Data) > 0 {
				at, places = places[0], places[1:]
			}
			c.setKey(e, x, at) // also for a removal, a new deadline or a move
			c.logKey(e, m, x.Key, uint64(len(x.Data)))
			continue
		case x.Kind == message.TakeBlock:
			acks = strongerAcks(acks, c.takeBlock(e, x, &reservations))
			c.logChange(e, m, x.Address, x.Size)
			c.noteChange(message.MALLOC, x.Address) // for viewers of the heap
			continue
		case x.Kind == message.FreeBlock:
			acks = strongerAcks(acks, c.freeBlock(e, x))
			c.logChange(e, m, x.Address, x.Size)
			c.noteChange(message.FREE, x.Address)
			continue
		}

		// The remaining items, SetBytes and AddWord, write to an allocation.
		off, itemAcks, refused := c.locate(c.itemRequest(m, x), x.Length())
		if refused != nil {
			c.noteDefect("CHANGE2: cannot apply item %d of transaction %s: %s", i+1, m.Txn, refused.Text)
			return acks
		}
		acks = strongerAcks(acks, itemAcks)

		p := x.Data
		if x.Kind == message.AddWord {
			var word [8]byte
			c.pages.ReadAt(off, word[:])
			binary.LittleEndian.PutUint64(word[:], binary.LittleEndian.Uint64(word[:])+x.Value)
			p = word[:]
		}
		if err := c.pages.WriteAt(off, p); err != nil {
			c.noteDefect("CHANGE2: %v", err) // locate has checked the range
		}
		c.log(e, m, x.Address, x.Length())
		c.noteChange(message.WRITE, x.Address) // a viewer of the heap wants to know what the item did
	}
	return acks
}

// freeBlock applies a FreeBlock.
func (c *Company) freeBlock(e *entry, x *message.Item) message.Acks {
	r, _ := c.recordAt(c.at(x.Address))
	if r.mark == open { // the block still belongs to a run
		c.dropOpen(e, r)
	} else {
		c.removeRecord(r)
	}
	return r.acks
}

// strongerAcks returns whichever of a and b makes a reply wait for more owners. From the weakest to the strongest, the settings
// are AcksMajority, AcksDefault (the cluster's setting, which may be either of the others) and AcksAll.
func strongerAcks(a, b message.Acks) message.Acks {
	if a == message.AcksAll || b == message.AcksMajority {
		return a
	}
	return b
}

// acksOf returns the strongest acks setting among the allocations that items change. An allocation's acks setting says how many
// owners must have a change before the client gets its reply.
func (c *Company) acksOf(items []message.Item) (acks message.Acks) {
	for i := range items {
		if x := &items[i]; x.Changes() && x.Length() > 0 {
			if r, ok := c.recordContaining(x.Address); ok {
				acks = strongerAcks(acks, r.acks)
			}
		}
	}
	return acks
}
