package company

import (
	"dmalloc/block"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/message"
)

// A company indexes its extents in three ordered trees. c.records has a record for each extent that is not free, by position.
// An extent that takes part in a transaction also has a txnLink, which c.links has by position and c.linksByTxn by transaction.

// record is an extent that is not free. There may be millions, so it has only 24 bytes; transaction fields are in its txnLink.
type record struct {
	at     uint32 // start, in units of Alignment from the window's base
	state  message.State
	isHome bool // the home extent of an allocation that spans companies
	mark   mark // noMark, unless the block belongs to a run or waits for its name (run.go)
	acks   message.Acks
	size   uint64 // the requested size; for a home, that of the whole allocation
	serial uint64 // 0 for an arena, and for an extent from before format 10 (serial.go)
}

// txnLink links an extent to the transaction that reserved or allocated it. It is immutable, because snapshots share it.
type txnLink struct {
	txn     message.Txn
	at      uint32            // the extent's position, as in its record
	company message.CompanyID // the home company
	start   message.Addr      // first address of the allocation; 0 while the extent is only reserved
	blocks  []message.Block   // at the home: all blocks, its own first
}

func recordLess(a, b record) bool     { return a.at < b.at }
func linkAddrLess(a, b *txnLink) bool { return a.at < b.at }
func linkTxnLess(a, b *txnLink) bool  { return a.txn.Less(b.txn) }

// linked reports whether the record has a txnLink.
func (r record) linked() bool {
	return r.isHome || r.state == message.Reserved || r.state == message.Part
}

// isAllocation reports whether the record is an allocation that users see, with its home here.
func (r record) isAllocation() bool {
	return (r.state == message.Allocated || r.state == message.Freeing) && r.live()
}

// live reports whether the extent may belong to a user. That is so for an ordinary extent, and for an open block of a run, which
// its node is allowed to hand out. It is not so for the other blocks of runs, or for a block that waits for its name.
func (r record) live() bool { return r.mark == noMark || r.mark == open }

// addr converts a record's position into an address.
func (c *Company) addr(at uint32) message.Addr {
	return c.cfg.Base + message.Addr(at)*message.Alignment
}

// at is the inverse of addr, for addresses inside the window.
func (c *Company) at(a message.Addr) uint32 { return uint32((a - c.cfg.Base) / message.Alignment) }

// off returns the offset of an address in the page store.
func (c *Company) off(a message.Addr) uint64 { return uint64(a - c.cfg.Base) }

func (c *Company) recordAt(at uint32) (record, bool) { return c.records.Get(record{at: at}) }

// linkAt returns the link of a linked record (COMPANY4).
func (c *Company) linkAt(at uint32) *txnLink {
	if t, ok := c.links.Get(&txnLink{at: at}); ok {
		return t
	}
	return &txnLink{at: at, blocks: make([]message.Block, 1)} // violates COMPANY4, which Verify reports
}

// linkOf returns the link of a transaction, if the transaction has an extent here.
func (c *Company) linkOf(txn message.Txn) (*txnLink, bool) {
	return c.linksByTxn.Get(&txnLink{txn: txn})
}

// recordContaining returns the record whose footprint contains a. A footprint may extend past the requested size.
func (c *Company) recordContaining(a message.Addr) (found record, ok bool) {
	if !c.cfg.contains(a) {
		return record{}, false
	}
	ordered.DescendFrom(c.records, record{at: c.at(a)}, func(r record) bool {
		found, ok = r, uint64(a-c.addr(r.at)) < block.Footprint(r.size)
		return false
	})
	return found, ok
}

// ascend walks the records that start at or after from.
func (c *Company) ascend(from message.Addr, f func(record) bool) {
	if from >= c.cfg.Limit {
		return
	}

	from = max(from, c.cfg.Base)
	at := c.at(from)
	if c.addr(at) < from { // from is not aligned, so round up to the next position
		at++
		if c.addr(at) >= c.cfg.Limit || at == 0 { // 0 after an overflow
			return
		}
	}
	ordered.AscendFrom(c.records, record{at: at}, f)
}

// backed returns how many bytes of the record are stored in this company.
func (c *Company) backed(r record) uint64 {
	if r.isHome {
		return c.linkAt(r.at).blocks[0].Size
	}
	return r.size
}

// blocks returns the blocks of an allocation. The caller must not change the slice.
func (c *Company) blocks(r record) []message.Block {
	if r.isHome {
		return c.linkAt(r.at).blocks
	}
	return []message.Block{singleBlock(c.cfg.ID, c.addr(r.at), r.size)}
}

// requestedAcks returns the acks setting (how many owners must have a change before the reply) that m requests for its
// allocation. If it is not the default, it sets customAcks, which selects a snapshot version that can store such settings.
func (c *Company) requestedAcks(m *message.Message) message.Acks {
	a := m.Acks()
	c.customAcks = c.customAcks || a != message.AcksDefault
	return a
}

// insertRecord adds a record, whose addresses the caller has already taken, and its link unless t is nil.
func (c *Company) insertRecord(r record, t *txnLink) {
	if t != nil {
		c.putLink(t)
	}
	c.records.ReplaceOrInsert(r)

	// Update the totals. used counts the bytes that are stored here, and charged their footprints, which the capacity limits.
	// unbacked counts the addresses whose bytes other companies store, which only a home has.
	n := c.backed(r)
	c.used += n
	c.charged += block.Footprint(n)
	c.unbacked += block.Footprint(r.size) - block.Footprint(n)
	if r.isAllocation() {
		c.count++
	}
}

// putLink adds or replaces a link.
func (c *Company) putLink(t *txnLink) {
	c.links.ReplaceOrInsert(t)
	c.linksByTxn.ReplaceOrInsert(t)
}

// removeRecord deletes a record with its mapping, name and link, zeroes the bytes that are backed here, and frees its addresses.
func (c *Company) removeRecord(r record) {
	if !plantedDirty { // an injected bug skips the zeroing that COMPANY3 requires
		c.pages.Zero(c.off(c.addr(r.at)), block.Footprint(c.backed(r)))
	}
	c.removeZeroedRecord(r)
}

// removeZeroedRecord is removeRecord for a record whose bytes are zero already.
func (c *Company) removeZeroedRecord(r record) {
	c.maps.Delete(c.addr(r.at))
	c.tags.End(r.at)

	n := c.backed(r)
	c.used -= n
	c.charged -= block.Footprint(n)
	c.unbacked -= block.Footprint(r.size) - block.Footprint(n)
	if r.isAllocation() {
		c.count--
	}

	if r.linked() {
		t := c.linkAt(r.at)
		c.links.Delete(t)
		c.linksByTxn.Delete(t)
	}
	c.records.Delete(r)
	if err := c.space.Give(c.extentOf(r)); err != nil {
		c.noteDefect("COMPANY1: %v", err)
	}
}

// takeAddresses allocates addresses for size bytes, by best fit. It avoids the pages into which a shared memory object would grow
// (file.go). The caller has checked the capacity.
func (c *Company) takeAddresses(size uint64) (message.Addr, bool) {
	a, ok := c.space.TakeAvoiding(block.Footprint(size), c.followsFile)
	if plantedOverlap && ok { // an injected bug: the second half of the extent stays free
		half := (block.Footprint(size) / 2) &^ (message.Alignment - 1)
		_ = c.space.Give(block.Extent{Addr: a + message.Addr(half), Size: half})
	}
	return a, ok
}

// noteDefect records the first violation of an invariant, for Verify to report.
func (c *Company) noteDefect(format string, args ...any) {
	if c.defect == nil {
		c.defect = message.Errorf(message.Internal, "company "+c.cfg.ID.String()+": "+format, args...)
	}
}
