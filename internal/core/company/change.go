package company

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"math"
	"slices"
	"sort"

	"dmalloc/block"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/message"
)

// This file implements transactions (section 17 of package message). A transaction is a list of items, which are checks and
// changes. An item whose Length is 0 refers to keys, and any other to bytes. Within one company, a transaction is a single CHANGE.
// Across companies it uses two-phase commit, which one of them coordinates, its home:
//
//	request          sent to        effect                                             the transaction is then in
//	PREPARE          participants   validates their items, and locks the data          c.prepared
//	CHANGE           the home       validates and applies its own: the commit point    c.decided
//	COMMITPREPARED   participants   applies their items, and unlocks                   c.ended
//	FINISH           the home       forgets the decision                               c.ended
//
// Before the commit point, ABORT ends the transaction instead. ABORT and FINISH are in spanning.go. LOOK only reads: it validates
// checks, or reports on transactions. The file ends with the loading of this state from a Raft snapshot, and its verification.
//
//	CHANGE1  A transaction's checks pass and its changes are applied in one entry, or it has no effect.
//	CHANGE2  Data locked by a prepared transaction stays as it was checked until the transaction ends here: it is not written,
//	    freed or leased, and a reader of data that the transaction will change must ask the home for the outcome.
//	CHANGE3  The home keeps its commit decision until FINISH. A transaction that has ended is never prepared again.

const (
	maxPrepared      = 1 << 12  // limit on a company's prepared transactions, and on its decisions
	maxPreparedBlock = 16 << 20 // largest block that a prepared transaction allocates or frees before format 8
)

// change applies CHANGE: a transaction within this company, or the commit point of one that spans companies (then m.Txn is set, and
// m.Blocks names the other participants). The package comment follows a put through it.
func (c *Company) change(e *entry, m *message.Message) Result {
	// These first checks concern only the commit point of a transaction that spans companies.
	if !m.Txn.IsZero() {
		if _, decided := c.decided.Get(&decision{txn: m.Txn}); decided { // a repeated request: it has committed already
			return WithView(Result{Txn: m.Txn}, message.ChangeReply{Applied: true})
		}
		if c.ended.has(m.Txn) || c.fromOtherGeneration(e, m) {
			return txnEnded(m)
		}
		// A transaction should not be prepared at its own home. If it is, its locks do not block this CHANGE, which could then
		// remove a value that the prepared items plan to overwrite at its present address (inPlace). That case is refused.
		if p, prepared := c.prepared.Get(&preparedTxn{txn: m.Txn}); prepared && slices.Contains(p.places, inPlace) {
			return *wrong("transaction %s is prepared in company %s and cannot be decided there; its home is company %s",
				m.Txn, c.cfg.ID, p.home)
		}
		if c.decided.Len() >= maxPrepared {
			return refuse(message.Busy, "company %s has reached its limit of %d committed transactions that other companies have not applied yet; nothing was changed; try again",
				c.cfg.ID, maxPrepared)
		}
	}

	// Decode the items, and resolve what depends on the place and time of the entry.
	var few [2]message.Item                            // enough for a put: a check and a change
	items, _ := message.ParseItemsInto(few[:], m.Data) // checkItems has validated them
	if c.staleRecord(e, m, items) {
		// This is a step of a slot move that was planned before the company was restored or recovered.
		return txnEnded(m)
	}
	if refused := c.redirect(m.Op, items); refused != nil {
		return *refused
	}
	if refused := c.applyTime(e, m, items); refused != nil {
		return *refused
	}
	c.resolveExisting(e, items) // a check that a key exists becomes a check of its present version

	// Evaluate the checks. An edit and the deletion of a range have their own ways to apply the change.
	if editIndex(items) >= 0 {
		return c.edit(e, m, items)
	}
	counted, refused := c.admitUpdates(e, m, items) // counted is nil unless the last item is an increment
	if refused != nil {
		return *refused
	}
	if last := &items[len(items)-1]; last.Kind == message.DropKeys {
		return c.dropKeys(e, m, last)
	}

	// Allocate the space for the values. This is the last step that can refuse. With nil, a full company makes no exception.
	places, refused := c.placeNow(e, items, nil)
	if refused != nil {
		return *refused
	}

	// Apply the changes. If they have issued versions, the reply has the last one.
	done := message.ChangeReply{Applied: true}
	before := c.tables.newest
	acks := c.applyItems(e, m, items, places)
	c.forgetDropped(e, items) // a table that the items have dropped needs no placement record any more
	if c.tables.newest != before {
		done.Version = c.tables.newest
	}

	if len(m.Blocks) > 0 { // other companies have prepared the transaction, and must learn that it has committed
		c.recordDecision(m)
	}
	if counted != nil {
		counted.Version = done.Version
		return WithView(Result{Txn: m.Txn, Acks: acks}, *counted)
	}
	return WithView(Result{Txn: m.Txn, Acks: acks}, done)
}

// recordDecision records that the transaction of a CHANGE has committed, and which other companies must still commit it: CHANGE3.
func (c *Company) recordDecision(m *message.Message) {
	d := &decision{txn: m.Txn, clock: c.clock}
	for _, b := range m.Blocks {
		d.others = append(d.others, b.Company)
	}
	c.decided.ReplaceOrInsert(d)
}

// fromOtherGeneration reports whether the company was restored or recovered after the transaction began. If so, what the other
// companies had prepared or reserved for it may be gone. The bits of a log index above message.IndexBits are its generation, and
// m.Index is an index of the generation in which the client began.
func (c *Company) fromOtherGeneration(e *entry, m *message.Message) bool {
	return e.index>>message.IndexBits != m.Index>>message.IndexBits
}

// decision records that a transaction committed here, at its home, until all other participants have committed it.
type decision struct {
	txn    message.Txn
	others []message.CompanyID
	clock  uint64 // the company's clock at the commit
}

func decisionLess(a, b *decision) bool { return a.txn.Less(b.txn) }

// look serves LOOK. With a transaction whose home is here, it reports that transaction's state. With only items, it validates
// a read-only transaction. With neither, it lists the transactions that are prepared here.
func (c *Company) look(m *message.Message) *message.Message {
	if m.Txn.IsZero() && len(m.Data) == 0 { // list the prepared transactions, each with its home
		a := (&Result{Index: c.index}).Answer(m)
		ordered.Ascend(c.prepared, func(p *preparedTxn) bool {
			a.Data = message.AppendDoubt(a.Data, message.Doubt{Txn: p.txn, Home: p.home})
			return true
		})
		return a
	}

	if !m.Txn.IsZero() { // report the state of one transaction; a reply without a state means that it is undecided
		r := Result{Txn: m.Txn, Index: c.index}
		if c.decided.Has(&decision{txn: m.Txn}) {
			r = WithView(r, message.LookReply{State: message.TxnCommitted})
		} else if c.ended.has(m.Txn) {
			r = WithView(r, message.LookReply{State: message.TxnEnded})
		}
		return r.Answer(m)
	}

	// Validate a read-only transaction.
	items, _ := message.ParseItems(m.Data)
	if a := c.redirectRead(m, items); a != nil {
		return a
	}
	if refused := c.validateItems(latestRules, m, items); refused != nil {
		refused.Index = c.index
		return refused.Answer(m)
	}
	return (&Result{Index: c.lastChange(items)}).Answer(m)
}

// lastChange returns the index of the last entry that changed the checked data, or a later one. A client that gets the same index
// twice knows that the data did not change in between.
func (c *Company) lastChange(items []message.Item) (index uint64) {
	for i := range items {
		x := &items[i]
		switch {
		case x.Length() > 0: // a check of bytes
			first, pages := pagesOf(c.off(x.Address), x.Length())
			index = max(index, c.pages.Changed(first, pages, c.index))
		case x.Kind == message.CheckKeys || x.Value == 0:
			// The item checks a range, or that a key is absent (version 0). It passes again after a key was added and removed, so
			// removals count. For a key that exists, the check of its version already detects every change.
			index = max(index, c.tables.dropped.Last(x, c.index)) // the last entry that may have removed such a key
		}
	}
	return index
}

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
	if n == 0 {
		return c.validateKeyItem(m, i, x)
	}
	if x.Kind == message.TakeBlock || x.Kind == message.FreeBlock {
		return c.validateBlock(rules, m, x)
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
			refused = c.checkByteLocks(request, off, n, false) // false: the item only reads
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

// applyItems applies the changes of a validated transaction, and returns the strongest acks setting among them. places has an
// address for each value that the items set.
func (c *Company) applyItems(e *entry, m *message.Message, items []message.Item, places []message.Addr) (acks message.Acks) {
	if len(items) > maxReusedCap/4 { // appending one by one would allocate five times as much
		e.Keys = slices.Grow(e.Keys, len(items))
		e.Log = slices.Grow(e.Log, len(items))
	}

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
		case x.Kind == message.TakeBlock || x.Kind == message.FreeBlock:
			acks = strongerAcks(acks, c.changeBlock(e, m, x))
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

// strongerAcks returns whichever of a and b makes a reply wait for more owners. From the weakest to the strongest, the settings
// are AcksMajority, AcksDefault (the cluster's setting, which may be either of the others) and AcksAll.
func strongerAcks(a, b message.Acks) message.Acks {
	if a == message.AcksAll || b == message.AcksMajority {
		return a
	}
	return b
}

// validateBlock validates a TakeBlock, which allocates a block in a transaction, or a FreeBlock, which frees one.
//
// A client needs a new block's address before it commits. So it first reserves the block with RESERVE, under a separate
// transaction ID, x.Of, whose home is this company. TakeBlock turns that reservation into an allocation. If it never comes, the
// reservation is reclaimed.
func (c *Company) validateBlock(rules *rules, m *message.Message, x *message.Item) *Result {
	r, ok := c.recordContaining(x.Address)
	exists := ok && c.addr(r.at) == x.Address && r.size == x.Size
	if x.Kind == message.TakeBlock && (!exists || r.state != message.Reserved || c.linkAt(r.at).txn != x.Of) {
		refused := refuse(message.Conflict, "what was reserved at %s has come back; nothing was done, allocate again", x.Address)
		return &refused
	}

	// A FreeBlock may name a block that was preallocated for a node (run.go). Such a block exists for clients only while it is open
	// (live), which means that the node may have handed it out. Of the marks, only unconfirmed is not one of a run.
	inRun := r.mark != noMark && r.mark != unconfirmed
	freesRunBlock := x.Kind == message.FreeBlock && inRun && rules.freeRunBlocks
	if !exists || (freesRunBlock && !r.live()) {
		refused := c.nothingAt(m.Op, x.Address)
		return &refused
	}

	// The transaction that allocated the block may still be prepared here. It must end first.
	request := message.Message{Op: m.Op, Txn: m.Txn}
	if refused := c.checkFreeable(&request, c.off(x.Address), block.Footprint(x.Size)); refused != nil {
		return refused
	}

	if m.Op == message.PREPARE && x.Size > maxPreparedBlock && !rules.largePreparedBlocks {
		refused := refuse(message.Unsupported, "a transaction over several companies can allocate or free %s at once, not %s; do that by itself",
			message.SizeText(maxPreparedBlock), message.SizeText(x.Size))
		return &refused
	}
	if freesRunBlock { // as with FREE, the run's node first gets time to report whether it has handed the block out
		return c.checkReportOverdue(r)
	}
	ordinary := r.state == message.Allocated && !r.isHome && r.mark == noMark
	if x.Kind == message.FreeBlock && !ordinary {
		refused := refuse(message.Unsupported, "the allocation at %s cannot be freed in a transaction: it spans companies, or was handed out a moment ago; free it by itself",
			x.Address)
		return &refused
	}
	return nil
}

// changeBlock applies a TakeBlock or a FreeBlock.
func (c *Company) changeBlock(e *entry, m *message.Message, x *message.Item) message.Acks {
	r, _ := c.recordAt(c.at(x.Address))
	switch {
	case r.mark == open: // a FreeBlock of a block that still belongs to a run
		c.dropOpen(e, r)
	case x.Kind == message.FreeBlock:
		c.removeRecord(r)
	default: // the reservation becomes an allocation, which ends the transaction that reserved it
		t := c.linkAt(r.at)
		c.links.Delete(t)
		c.linksByTxn.Delete(t)
		c.ended.add(t.txn, c.clock)
		r.state = message.Allocated
		c.records.ReplaceOrInsert(r)
		c.count++
	}
	c.logChange(e, m, x.Address, x.Size)

	effect := message.MALLOC // for viewers of the heap
	if x.Kind == message.FreeBlock {
		effect = message.FREE
	}
	c.noteChange(effect, x.Address)
	return r.acks
}

// preparedTxn is a transaction that is checked here and awaits its home's decision. It is immutable, because snapshots share it.
type preparedTxn struct {
	txn    message.Txn
	home   message.CompanyID
	data   []byte         // its encoded items
	places []message.Addr // the addresses reserved for its values, or inPlace
	ranges []byteRange    // the bytes that its items check or change; set by lock
	time   uint64         // when it was prepared, if an item has a TTL that counts from then; otherwise 0
}

func preparedLess(a, b *preparedTxn) bool { return a.txn.Less(b.txn) }

// prepare applies PREPARE: it validates the items, reserves space for their values, and takes their locks. m.Value is the home.
func (c *Company) prepare(e *entry, m *message.Message) Result {
	if c.ended.has(m.Txn) {
		return txnEnded(m)
	}
	if _, prepared := c.prepared.Get(&preparedTxn{txn: m.Txn}); prepared {
		return WithView(Result{Txn: m.Txn}, message.PrepareReply{Prepared: true})
	}
	if c.prepared.Len() >= maxPrepared {
		return refuse(message.Busy, "company %s has reached its limit of %d prepared transactions; nothing was changed; try again",
			c.cfg.ID, maxPrepared)
	}

	items, _ := message.ParseItems(m.Data)
	if refused := c.redirect(m.Op, items); refused != nil {
		return *refused
	}
	if refused := c.applyTime(e, m, items); refused != nil {
		return *refused
	}
	data, refused := c.admitPrepared(e, m, items) // evaluates the checks, and returns the encoded items to keep
	if refused != nil {
		return *refused
	}
	// Reserve the space for the values now, because the commit must not fail.
	places, refused := c.place(e, items, nil)
	if refused != nil {
		return *refused
	}

	p := &preparedTxn{
		txn:    m.Txn,
		home:   message.CompanyID(m.Value),
		data:   c.stampMove(data, items), // a plain copy of data, unless the transaction moves keys to another company
		places: slices.Clone(places),
	}
	if hasTTL(items) {
		p.time = e.now
	}
	c.prepared.ReplaceOrInsert(p)
	c.lock(p, items)
	c.log(e, m, 0, 0)
	return WithView(Result{Txn: m.Txn}, message.PrepareReply{Prepared: true, Acks: c.acksOf(items)})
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

// lock takes the page and key locks of a prepared transaction.
func (c *Company) lock(p *preparedTxn, items []message.Item) {
	for i := range items {
		x := &items[i]
		if x.Length() == 0 {
			c.lockKey(p, x)
		} else {
			p.addRange(byteRange{off: c.off(x.Address), n: x.Length(), changes: x.Changes()})
			first, pages := c.lockedPages(x)
			for page := first; page < first+pages; page++ {
				c.pageLocks.ReplaceOrInsert(pageLock{page, p})
			}
		}
	}
}

// commitPrepared applies COMMITPREPARED. Repeating it for an ended transaction succeeds. From format 6 on, the reply has a version.
func (c *Company) commitPrepared(e *entry, m *message.Message) Result {
	p, prepared := c.prepared.Get(&preparedTxn{txn: m.Txn})
	if !prepared {
		if x, ended := c.ended.byTxn.Get(endedTxn{txn: m.Txn}); ended {
			return WithView(Result{Txn: m.Txn}, message.ChangeReply{Version: x.version})
		}
		return refuse(message.NotAllocated, "company %s has no pledge of transaction %s; it was given up or never made",
			c.cfg.ID, m.Txn)
	}

	items, err := message.ParseItems(p.data)
	if err != nil {
		c.noteDefect("CHANGE2: %v", err)
	}
	c.unlock(p, items)
	setDeadlines(items, p.time) // TTLs count from the PREPARE

	before := c.tables.newest
	done := message.ChangeReply{Applied: true}
	acks := c.applyItems(e, &message.Message{Op: m.Op, Txn: p.txn}, items, p.places)

	c.ended.add(p.txn, c.clock)
	if e.rules.commitVersion && c.tables.newest != before {
		done.Version = c.tables.newest
	}
	if c.clients.keepsHistory { // keep the version for the reply to a repeated COMMITPREPARED
		c.ended.setVersion(p.txn, done.Version)
	}
	return WithView(Result{Txn: m.Txn, Acks: acks}, done)
}

// unlock removes a prepared transaction and releases its locks.
func (c *Company) unlock(p *preparedTxn, items []message.Item) {
	c.prepared.Delete(p)
	for i := range items {
		if items[i].Length() == 0 {
			c.unlockKey(p, &items[i])
		} else {
			first, pages := c.lockedPages(&items[i])
			for page := first; page < first+pages; page++ {
				c.pageLocks.Delete(pageLock{page, p})
			}
		}
	}
}

func isTxnOp(op message.Op) bool {
	return op == message.CHANGE || op == message.PREPARE || op == message.LOOK
}

// abortPrepared aborts txn if it is prepared here.
func (c *Company) abortPrepared(txn message.Txn) {
	p, prepared := c.prepared.Get(&preparedTxn{txn: txn})
	if !prepared {
		return
	}

	// The items were parsed when the transaction was prepared, so an error is a defect.
	items, err := message.ParseItems(p.data)
	if err != nil {
		c.noteDefect("CHANGE2: %v", err)
	}
	c.unlock(p, items)
	c.unplace(items, p.places)
}

// isChange is Item.Changes in the form that slices.ContainsFunc needs.
func isChange(x message.Item) bool { return x.Changes() }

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

// loadChanges reads the keys, the prepared transactions and the decisions from a Raft snapshot, as Snapshot.writeChanges wrote
// them. In all load functions, the arguments of r.num are the largest valid value and a name for error messages.
func (c *Company) loadChanges(r *reader) {
	c.loadKeys(r)
	c.tables.dropped.NoteLoaded(c.index) // a snapshot does not say when keys were removed, so assume that it was just now

	for n := r.num(maxPrepared, "number of prepared transactions"); n > 0 && r.err == nil; n-- {
		c.loadPrepared(r)
	}
	for n := r.num(maxPrepared, "number of decisions"); n > 0 && r.err == nil; n-- {
		c.loadDecision(r)
	}
}

// loadPrepared reads one prepared transaction, and takes its space and its locks again.
func (c *Company) loadPrepared(r *reader) {
	p := &preparedTxn{
		txn:  r.txn(),
		home: message.CompanyID(r.num(message.MaxCompany, "home company of a prepared transaction")),
	}
	p.data = make([]byte, r.num(message.MaxPartBytes, "length of a prepared transaction"))
	r.bytes(p.data)

	items, err := message.ParseItems(p.data)
	last, ok := c.prepared.Max()
	outOfOrder := ok && !preparedLess(last, p)
	if r.err == nil && (err != nil || outOfOrder) {
		r.fail("prepared transaction %s is corrupt or out of order: %v", p.txn, err)
	}

	// Read the address of each value that the items set, and reserve its space again.
	for i := range items {
		if x := &items[i]; needsPlace(x) && r.err == nil {
			at := message.Addr(r.num(math.MaxUint64, "address of a value"))
			if at != inPlace {
				value := block.Extent{Addr: at, Size: block.Footprint(uint64(len(x.Data)))}
				r.check(c.tables.space.TakeAt(value))
			}
			p.places = append(p.places, at)
		}
	}
	if hasTTL(items) {
		p.time = r.num(message.LastDeadline, "time of a prepared transaction")
	}

	if r.err == nil {
		c.prepared.ReplaceOrInsert(p)
		c.lock(p, items)
	}
}

func (c *Company) loadDecision(r *reader) {
	d := &decision{txn: r.txn(), clock: r.num(c.clock, "clock of a decision")}
	for n := r.num(message.MaxBlocks, "number of companies"); n > 0 && r.err == nil; n-- {
		d.others = append(d.others, message.CompanyID(r.num(message.MaxCompany, "company of a decision")))
	}

	last, ok := c.decided.Max()
	outOfOrder := ok && !decisionLess(last, d)
	if r.err == nil && (len(d.others) == 0 || outOfOrder) {
		r.fail("transaction decisions are out of order")
	}
	c.decided.ReplaceOrInsert(d)
}

// verifyChanges checks CHANGE2 and CHANGE3.
func (c *Company) verifyChanges() (err error) {
	locks := 0
	ordered.Ascend(c.prepared, func(p *preparedTxn) bool {
		items, parseErr := message.ParseItems(p.data)
		pages := map[uint64]bool{}
		for i := range items {
			if items[i].Length() == 0 {
				continue
			}
			if _, ok := c.recordContaining(items[i].Address); !ok {
				err = defect("CHANGE2: cannot apply item %d of transaction %s: %s is not allocated", i+1, p.txn, items[i].Address)
				return false
			}

			first, n := c.lockedPages(&items[i])
			for page := first; page < first+n; page++ {
				pages[page] = true
				if !c.pageLocks.Has(pageLock{page, p}) {
					err = defect("CHANGE2: page %d is not locked for transaction %s", page, p.txn)
				}
			}
		}
		locks += len(pages)

		if parseErr != nil || c.ended.has(p.txn) {
			err = defect("CHANGE3: prepared transaction %s has already ended, or is corrupt: %v", p.txn, parseErr)
		}
		return err == nil
	})

	if err == nil && locks != c.pageLocks.Len() {
		err = defect("CHANGE2: %d pages are locked, but prepared transactions cover %d", c.pageLocks.Len(), locks)
	}

	ordered.Ascend(c.decided, func(d *decision) bool {
		if c.ended.has(d.txn) && err == nil {
			err = defect("CHANGE3: transaction %s is recorded as both decided and ended", d.txn)
		}
		return err == nil
	})
	return err
}
