package company

import (
	"dmalloc/block"
	"dmalloc/internal/core/ordered"
	"dmalloc/message"
)

// record is an extent that is not free. There may be millions, so it is 16 bytes; what only those of a
// transaction have is in their tie.
type record struct {
	at    uint32 // start, in units of Alignment from the window's base
	state message.State
	home  bool // of an allocation that spans companies
	mark  mark // of a block of a run
	acks  message.Acks
	size  uint64 // as it was asked for; of a home, of the whole allocation
}

// tie binds an extent to its transaction. It is replaced, never changed: snapshots share it.
type txnLink struct {
	txn     message.Txn
	at      uint32
	company message.CompanyID // the home's
	home    message.Addr      // first address of the allocation; 0 while the extent is only reserved
	blocks  []message.Block   // of a home: all of them, its own first
}

func recordLess(a, b record) bool     { return a.at < b.at }
func linkAddrLess(a, b *txnLink) bool { return a.at < b.at }
func linkTxnLess(a, b *txnLink) bool  { return a.txn.Less(b.txn) }

// tied says whether there is a tie to the record.
func (r record) linked() bool {
	return r.home || r.state == message.Reserved || r.state == message.Part
}

// homed says whether it is an allocation that users know.
func (r record) isAllocation() bool {
	return (r.state == message.Allocated || r.state == message.Freeing) && r.live()
}

// live says whether it is somebody's, as far as is known here: what is set aside is not.
func (r record) live() bool { return r.mark == noMark || r.mark == open }

func (c *Company) addr(at uint32) message.Addr {
	return c.cfg.Base + message.Addr(at)*message.Alignment
}

// at is the inverse of addr, for addresses inside the window.
func (c *Company) at(a message.Addr) uint32 { return uint32((a - c.cfg.Base) / message.Alignment) }

func (c *Company) off(a message.Addr) uint64 { return uint64(a - c.cfg.Base) }

func (c *Company) recordAt(at uint32) (record, bool) { return c.records.Get(record{at: at}) }

// tieAt returns the tie of a tied record (COMPANY4).
func (c *Company) linkAt(at uint32) *txnLink {
	if t, ok := c.links.Get(&txnLink{at: at}); ok {
		return t
	}
	return &txnLink{at: at, blocks: make([]message.Block, 1)} // contradicts COMPANY4, which Verify tells
}

func (c *Company) linkOf(txn message.Txn) (*txnLink, bool) {
	return c.linksByTxn.Get(&txnLink{txn: txn})
}

// holder is the record in whose footprint a lies. The end of a footprint may lie behind the last byte
// that a user asked for.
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

// ascend walks the records that start at from or behind it.
func (c *Company) ascend(from message.Addr, f func(record) bool) {
	if from >= c.cfg.Limit {
		return
	}
	from = max(from, c.cfg.Base)
	at := c.at(from)
	if c.addr(at) < from {
		if at++; c.addr(at) >= c.cfg.Limit || at == 0 {
			return
		}
	}
	ordered.AscendFrom(c.records, record{at: at}, f)
}

// backed is how many bytes of the record lie here.
func (c *Company) backed(r record) uint64 {
	if r.home {
		return c.linkAt(r.at).blocks[0].Size
	}
	return r.size
}

// blocks lists where the bytes of an allocation lie. The slice must not be changed.
func (c *Company) blocks(r record) []message.Block {
	if r.home {
		return c.linkAt(r.at).blocks
	}
	return []message.Block{singleBlock(c.cfg.ID, c.addr(r.at), r.size)}
}

// choose is how many owners must have each change of what m allocates.
func (c *Company) requestedAcks(m *message.Message) message.Acks {
	a := message.Acks(m.Length)
	c.customAcks = c.customAcks || a != message.AcksAsSet
	return a
}

// keep enters a record whose addresses are taken, with its tie where it has one.
func (c *Company) insertRecord(r record, t *txnLink) {
	if t != nil {
		c.putLink(t)
	}
	c.records.ReplaceOrInsert(r)
	n := c.backed(r)
	c.used += n
	c.charged += block.Footprint(n)
	c.unbacked += block.Footprint(r.size) - block.Footprint(n)
	if r.isAllocation() {
		c.count++
	}
}

// bind enters a tie, in the place of the one before it.
func (c *Company) putLink(t *txnLink) {
	c.links.ReplaceOrInsert(t)
	c.linksByTxn.ReplaceOrInsert(t)
}

// remove zeroes what is backed here and makes the addresses free.
func (c *Company) removeRecord(r record) {
	if c.maps.Len() > 0 {
		c.maps.Delete(&message.Mapping{Address: c.addr(r.at)})
	}
	c.tags.End(r.at)
	n := c.backed(r)
	if !plantedDirty {
		c.pages.Zero(c.off(c.addr(r.at)), block.Footprint(n))
	}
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

// take finds addresses for a size that fits.
func (c *Company) takeAddresses(size uint64) (message.Addr, bool) {
	a, ok := c.space.TakeAvoiding(block.Footprint(size), c.followsFile)
	if plantedOverlap && ok {
		_ = c.space.Give(block.Extent{Addr: a + message.Addr(block.Footprint(size))/2&^(message.Alignment-1), Size: block.Footprint(size) / 2 &^ (message.Alignment - 1)})
	}
	return a, ok
}

func (c *Company) noteDefect(format string, args ...any) {
	if c.defect == nil {
		c.defect = message.Errorf(message.Internal, "company "+c.cfg.ID.String()+": "+format, args...)
	}
}
