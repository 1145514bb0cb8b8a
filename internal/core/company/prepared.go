package company

import (
	"math"
	"slices"

	"dmalloc/block"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/message"
)

// This file has the state of two-phase commit (change.go): the transactions that are prepared here, and the decisions of those whose
// home is here. It ends with the loading of that state from a Raft snapshot, and its verification.

const (
	maxPrepared      = 1 << 12  // limit on a company's prepared transactions, and on its decisions
	maxPreparedBlock = 16 << 20 // largest block that a prepared transaction allocates or frees before format 8
)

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

// decision records that a transaction committed here, at its home, until all other participants have committed it.
type decision struct {
	txn    message.Txn
	others []message.CompanyID
	clock  uint64 // the company's clock at the commit
}

func decisionLess(a, b *decision) bool { return a.txn.Less(b.txn) }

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

// recordDecision records that the transaction of a CHANGE has committed, and which other companies must still commit it: CHANGE3.
func (c *Company) recordDecision(m *message.Message) {
	d := &decision{txn: m.Txn, clock: c.clock}
	for _, b := range m.Blocks {
		d.others = append(d.others, b.Company)
	}
	c.decided.ReplaceOrInsert(d)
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
