package company

import (
	"dmalloc/block"
	"dmalloc/message"
)

// This file implements allocations that span companies (section 5 of package message), by two-phase commit. RESERVE prepares a part
// in each other company, COMMIT at the home decides, and CONFIRM or ABORT completes the parts. Each operation may arrive twice, late,
// or after its transaction has ended, and detects that from the transaction's link and COMPANY5.
//
// A participant that is left waiting asks the home with OUTCOME. After a FREE at the home, DROP frees each part, and FINISH frees the
// home's addresses. ABORT, OUTCOME and FINISH also serve the transactions of change.go, which have no link.
//
// A request that finds no link therefore looks in c.prepared, which has the transactions that wait here for their home's
// decision, and in c.decided, which has those that have committed with their home here. c.ended remembers the transactions that
// are over.

// txnEnded returns the refusal for a request of a transaction that has ended.
func txnEnded(m *message.Message) Result {
	return refuse(message.Aborted, "transaction %s is over here: it was aborted, or what it allocated was freed; nothing was done, begin a new one",
		m.Txn)
}

// reserve applies RESERVE, which sets space aside for a part of an allocation, or for the blocks of a transaction
// (reservation.go).
func (c *Company) reserve(e *entry, m *message.Message) Result {
	q := m.ReserveRequest()
	if c.ended.has(m.Txn) {
		return txnEnded(m)
	}
	if t, ok := c.linkOf(m.Txn); ok { // a repeated request
		r, _ := c.recordAt(t.at)
		if r.isHome || !satisfies(e, r.size, q) || uint64(t.company) != q.Home {
			return *wrong("transaction %s has %d bytes of home %s at %s already; it cannot reserve %d of home %d, a company holds one extent of a transaction",
				m.Txn, r.size, t.company, c.addr(t.at), q.Size, q.Home)
		}
		return c.reserveResult(r, m.Txn)
	}

	if !c.fits(e, q.Size) {
		return c.outOfMemory(e, q.Size)
	}
	size := c.reservationSize(e, q)
	a, ok := c.takeAddresses(size)
	if !ok {
		return c.outOfMemory(e, q.Size)
	}

	at := c.at(a)
	r := record{at: at, state: message.Reserved, acks: c.requestedAcks(m), size: size, serial: c.issueSerial(e)}
	c.insertRecord(r, &txnLink{txn: m.Txn, at: at, company: message.CompanyID(q.Home)})
	c.logChange(e, m, a, size)
	return c.reserveResult(r, m.Txn)
}

func (c *Company) reserveResult(r record, txn message.Txn) Result {
	return WithView(Result{Address: c.addr(r.at), Txn: txn, Acks: r.acks}, message.AllocatedReply{Size: r.size, Serial: r.serial})
}

// commit applies COMMIT, which creates the allocation at its home. It takes addresses for all of it here, but charges only the first
// block.
func (c *Company) commit(e *entry, m *message.Message) Result {
	q := m.CommitRequest()
	if c.ended.has(m.Txn) && !plantedRevive { // plantedRevive is an injected bug
		return txnEnded(m)
	}
	// After a restore or a recovery, the reserved parts may be gone. m.Index says in which generation the client began, unless it
	// is 0.
	if m.Index != 0 && c.fromOtherGeneration(e, m) {
		return txnEnded(m)
	}
	if t, ok := c.linkOf(m.Txn); ok {
		r, _ := c.recordAt(t.at)
		if r.mark == unconfirmed { // an earlier attempt has allocated, and waits for the directory to confirm its name
			return c.awaitName(r.at)
		}
		if r.isHome { // a repeated request
			return c.commitResult(r)
		}
		return *wrong("company %s holds a part of transaction %s and cannot be its home", c.cfg.ID, m.Txn)
	}

	if hasName(e, m) { // the allocation is to get a name (tag.go)
		if answer := c.admitNamed(m); answer != nil {
			return *answer
		}
	}
	if !c.fits(e, q.HomeSize) {
		return c.outOfMemory(e, q.HomeSize)
	}
	a, ok := c.takeAddresses(q.Size)
	if !ok {
		return c.outOfMemory(e, q.Size)
	}

	// The blocks get consecutive addresses here. Behind is where each is stored in its own company.
	blocks := make([]message.Block, 0, 1+len(m.Blocks))
	blocks = append(blocks, message.Block{Address: a, Size: q.HomeSize, Company: c.cfg.ID, Behind: a})
	next := a + message.Addr(q.HomeSize)
	for _, b := range m.Blocks {
		blocks = append(blocks, message.Block{Address: next, Size: b.Size, Company: b.Company, Behind: b.Behind})
		next += message.Addr(b.Size)
	}

	r := record{at: c.at(a), state: message.Allocated, isHome: true, acks: c.requestedAcks(m), size: q.Size, serial: c.issueSerial(e)}
	t := &txnLink{txn: m.Txn, at: r.at, company: c.cfg.ID, start: a, blocks: blocks}
	if hasName(e, m) {
		return c.prepareNamed(e, m, r, t) // inserts the record, but keeps it invisible until the directory grants the name
	}
	c.insertRecord(r, t)
	c.logChange(e, m, a, q.Size)
	return c.commitResult(r)
}

func (c *Company) commitResult(r record) Result {
	t := c.linkAt(r.at)
	x := Result{Address: t.start, Txn: t.txn, Blocks: t.blocks, Acks: r.acks}
	return WithView(x, message.AllocatedReply{Size: r.size, Serial: r.serial})
}

// confirm applies CONFIRM, which turns a reservation into a part. m.Address is the start of the whole allocation, at its home.
// A repeated request finds the part already confirmed, and succeeds without a change.
func (c *Company) confirm(e *entry, m *message.Message) Result {
	t, ok := c.linkOf(m.Txn)
	if !ok {
		return refuse(message.NotAllocated, "company %s holds no reservation of transaction %s; it was given back or never made",
			c.cfg.ID, m.Txn)
	}

	r, _ := c.recordAt(t.at)
	a := c.addr(t.at)
	switch {
	case r.isHome:
		return *wrong("company %s is the home of transaction %s; confirm at the companies of the other blocks", c.cfg.ID, m.Txn)
	case r.state == message.Part && t.start != m.Address:
		return *wrong("the part of transaction %s is confirmed for the allocation at %s, not %s", m.Txn, t.start, m.Address)
	case r.state == message.Reserved:
		r.state = message.Part
		c.records.ReplaceOrInsert(r)
		c.putLink(&txnLink{txn: t.txn, at: t.at, company: t.company, start: m.Address})
		c.logChange(e, m, a, r.size)
	}
	return Result{Address: a, Size: r.size, Txn: m.Txn}
}

// abort applies ABORT. It releases the reservation or the prepared transaction, and prevents any later one.
func (c *Company) abort(e *entry, m *message.Message) Result {
	t, ok := c.linkOf(m.Txn)
	if !ok {
		if _, decided := c.decided.Get(&decision{txn: m.Txn}); decided {
			return *wrong("transaction %s has committed here and cannot be aborted", m.Txn)
		}
		c.abortPrepared(m.Txn)
		c.recordEnd(e, m)
		return Result{Txn: m.Txn}
	}

	r, _ := c.recordAt(t.at)
	if r.state != message.Reserved {
		return *wrong("transaction %s is %s here and cannot be aborted; free the allocation at %s", m.Txn, r.state, t.start)
	}
	return c.freeTxnExtent(e, m, r)
}

// recordEnd records the end of a transaction that has no extent here.
func (c *Company) recordEnd(e *entry, m *message.Message) {
	if c.ended.add(m.Txn, c.clock) {
		c.log(e, m, 0, 0)
	}
}

// freeTxnExtent frees a transaction's extent, and ends the transaction.
func (c *Company) freeTxnExtent(e *entry, m *message.Message, r record) Result {
	a := c.addr(r.at)
	if refused := c.checkWritable(m, c.off(a), block.Footprint(c.backed(r))); refused != nil {
		return *refused
	}
	c.removeRecord(r)
	c.ended.add(m.Txn, c.clock)
	c.logChange(e, m, a, r.size)
	return Result{Address: a, Size: r.size, Txn: m.Txn}
}

// outcome applies OUTCOME at a transaction's home, and reports whether the transaction has committed. If it has not, the query
// aborts it, so that the reply stays true.
func (c *Company) outcome(e *entry, m *message.Message) Result {
	t, ok := c.linkOf(m.Txn)
	if !ok {
		if _, decided := c.decided.Get(&decision{txn: m.Txn}); decided {
			return WithView(Result{Txn: m.Txn}, message.OutcomeReply{Committed: true})
		}
		if p, prepared := c.prepared.Get(&preparedTxn{txn: m.Txn}); prepared {
			return *wrong("company %s has a pledge of transaction %s; ask its home, company %s", c.cfg.ID, m.Txn, p.home)
		}
		c.recordEnd(e, m)
		return Result{Txn: m.Txn}
	}

	r, _ := c.recordAt(t.at)
	// A reservation whose home is this company itself is not for a spanning allocation. It is a block that a transaction
	// of change.go will allocate with a TakeBlock item. That has not happened, because it would have removed the link, so abort
	// the reservation.
	if !r.isHome && t.company == c.cfg.ID {
		return c.freeTxnExtent(e, m, r)
	}
	if !r.isHome {
		return *wrong("company %s holds a part of transaction %s; ask its home, company %s", c.cfg.ID, m.Txn, t.company)
	}
	if r.mark == unconfirmed { // the allocation waits for its name, and is aborted if the directory refuses that
		return c.awaitName(r.at)
	}
	x := c.commitResult(r)
	return WithView(x, message.OutcomeReply{Committed: true, Size: x.Size, Tag: c.Tag(x.Address), Serial: r.serial})
}

// drop applies DROP, which frees this company's part of an allocation that was freed at its home.
func (c *Company) drop(e *entry, m *message.Message) Result {
	t, ok := c.linkOf(m.Txn)
	if !ok {
		c.recordEnd(e, m)
		return Result{Txn: m.Txn}
	}

	r, _ := c.recordAt(t.at)
	if r.isHome {
		return *wrong("company %s is the home of transaction %s; free the allocation at %s", c.cfg.ID, m.Txn, t.start)
	}
	return c.freeTxnExtent(e, m, r)
}

// finish applies FINISH. It frees the addresses of an allocation whose parts are all freed, or forgets a commit decision.
func (c *Company) finish(e *entry, m *message.Message) Result {
	t, ok := c.linkOf(m.Txn)
	if !ok {
		_, decided := c.decided.Delete(&decision{txn: m.Txn})
		if decided {
			c.recordEnd(e, m)
		}
		return Result{Txn: m.Txn}
	}

	r, _ := c.recordAt(t.at)
	if r.state != message.Freeing || t.start != m.Address {
		return *wrong("transaction %s is %s here for the allocation at %s, not being freed at %s; free it first",
			m.Txn, r.state, t.start, m.Address)
	}
	return c.freeTxnExtent(e, m, r)
}
