package company

import (
	"slices"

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
// Before the commit point, ABORT ends the transaction instead. ABORT and FINISH are in spanning.go, and the participants' side
// is in prepared.go. LOOK only reads: it validates checks, or reports on transactions.
//
//	CHANGE1  A transaction's checks pass and its changes are applied in one entry, or it has no effect.
//	CHANGE2  Data locked by a prepared transaction stays as it was checked until the transaction ends here: it is not written,
//	    freed or leased, and a reader of data that the transaction will change must ask the home for the outcome.
//	CHANGE3  The home keeps its commit decision until FINISH. A transaction that has ended is never prepared again.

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

// fromOtherGeneration reports whether the company was restored or recovered after the transaction began. If so, what the other
// companies had prepared or reserved for it may be gone. The bits of a log index above message.IndexBits are its generation, and
// m.Index is an index of the generation in which the client began.
func (c *Company) fromOtherGeneration(e *entry, m *message.Message) bool {
	return e.index>>message.IndexBits != m.Index>>message.IndexBits
}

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

func isTxnOp(op message.Op) bool {
	return op == message.CHANGE || op == message.PREPARE || op == message.LOOK
}
