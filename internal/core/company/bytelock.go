package company

import (
	"fmt"
	"slices"

	"dmalloc/internal/core/company/ordered"
	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

// This file decides what a request may do with bytes that a prepared transaction has locked: CHANGE2.
//
// A lock covers exact bytes, which preparedTxn.ranges lists. Company.pageLocks is only an index: it finds the transactions that have
// a lock somewhere in a page, and preparedTxn.conflicts then compares the bytes.

// pageLock records that a prepared transaction checks or changes bytes in a page.
type pageLock struct {
	page  uint64
	owner *preparedTxn
}

// pageLockLess orders locks by page, and then by transaction. A lock without an owner is a search key, and comes first in its page.
func pageLockLess(a, b pageLock) bool {
	if a.page != b.page {
		return a.page < b.page
	}
	return b.owner != nil && (a.owner == nil || a.owner.txn.Less(b.owner.txn))
}

// anyPage is a page number beyond every window. A lock that is indexed under it may concern any page, so every search includes
// it.
const anyPage = 1 << 62

// lockedPages returns the pages under which the lock of an item is indexed. An item that allocates or frees a large block is
// indexed only once, under anyPage, because the block may have millions of pages.
func (c *Company) lockedPages(x *message.Item) (first, pages uint64) {
	wholeBlock := x.Kind == message.TakeBlock || x.Kind == message.FreeBlock
	if wholeBlock && x.Size > maxPreparedBlock {
		return anyPage, 1
	}
	return pagesOf(c.off(x.Address), x.Length())
}

// visitPageLocks calls f for the locks that may concern some pages, until f returns false.
func (c *Company) visitPageLocks(first, pages uint64, f func(pageLock) bool) {
	more := true
	ordered.AscendRange(c.pageLocks, pageLock{page: first}, pageLock{page: first + pages}, func(l pageLock) bool {
		more = f(l)
		return more
	})
	if more {
		ordered.AscendFrom(c.pageLocks, pageLock{page: anyPage}, f)
	}
}

// purpose is why a request needs some bytes.
type purpose bool

const (
	forReading  purpose = false // conflicts only with a pending change
	forChanging purpose = true  // conflicts with every lock
)

// checkByteLocks refuses an access to n bytes at off that conflicts with a prepared transaction other than m's own.
func (c *Company) checkByteLocks(m *message.Message, off, n uint64, why purpose) (refused *Result) {
	if c.pageLocks.Len() == 0 {
		return nil
	}

	first, pages := pagesOf(off, n)
	c.visitPageLocks(first, pages, func(l pageLock) bool {
		seen := l.page > first && c.pageLocks.Has(pageLock{l.page - 1, l.owner}) // check each transaction once, not per page
		if l.owner.txn == m.Txn || seen || !l.owner.conflicts(off, n, why) {
			return true
		}

		// A plain request can simply wait and retry. The refusal names the transaction and its home, which knows the outcome.
		code := message.Retry
		if isTxnOp(m.Op) {
			code = message.Conflict // two transactions that wait for each other would deadlock
		}
		r := refuse(code, "%s at %s wait for transaction %s, which company %s decides; try again",
			message.SizeText(n), c.cfg.Base+message.Addr(off), l.owner.txn, l.owner.home)
		r.Txn = l.owner.txn
		r = WithView(r, message.LockConflict{Home: l.owner.home})
		refused = &r
		return false
	})
	return refused
}

// markBytesInDoubt completes a, the reply to a READ of n bytes at off. If prepared transactions will change the bytes, it appends a
// list of them to the data, and sets the status to Retry. The bytes are then valid only if none of those transactions has committed.
// limit is the most data that the reply may have.
func (c *Company) markBytesInDoubt(a *message.Message, off, n uint64, limit int) {
	var last *preparedTxn // saves the search for conflicts when consecutive pages are locked by the same transaction
	first, pages := pagesOf(off, n)
	doubts := map[*preparedTxn]bool{}
	c.visitPageLocks(first, pages, func(l pageLock) bool {
		// The last argument of conflicts says that this access only reads.
		if l.owner != last && !doubts[l.owner] && l.owner.conflicts(off, n, false) {
			doubts[l.owner] = true
			a.Data = message.AppendDoubt(a.Data, message.Doubt{Txn: l.owner.txn, Home: l.owner.home})
		}
		last = l.owner
		return true
	})

	if len(doubts) == 0 {
		return
	}

	a.Status = message.Retry
	a.Text = fmt.Sprintf("the range of %s at %s is locked by %d prepared transactions; try again",
		message.SizeText(n), a.Address, len(doubts))
	if len(a.Data) > limit { // the bytes and the list do not fit into one reply, so the client can only read again
		a.Data = nil
	}
}

// byteRange is a range of the window that a prepared transaction checks or changes.
type byteRange struct {
	off, n  uint64
	changes bool
	sum     uint32 // of the other fields
}

func (p *preparedTxn) addRange(s byteRange) {
	s.sum = s.checksum()
	p.ranges = append(p.ranges, s)
}

func (p *preparedTxn) checkRanges() {
	for _, s := range p.ranges {
		if s.sum != s.checksum() {
			integrity.Fail(ofTransactions)
		}
	}
}

// conflicts reports whether p locks any of n bytes at off.
func (p *preparedTxn) conflicts(off, n uint64, why purpose) bool {
	p.checkRanges()
	return slices.ContainsFunc(p.ranges, func(s byteRange) bool {
		overlaps := s.off < off+n && off < s.off+s.n
		return overlaps && (why == forChanging || s.changes)
	})
}
