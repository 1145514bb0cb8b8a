package company

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"dmalloc/block"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/message"
)

// Verify checks every invariant of the package comment. Its running time grows with the size of the state.
func (c *Company) Verify() error {
	if err := c.verifyStructure(); err != nil {
		return err
	}
	return c.verifyPlacement()
}

// verifyStructure checks the invariants that no request can break, so a snapshot that breaks one is corrupt. That each key is in
// the company that owns its slot (verifyPlacement) is not among them: a faulty move of slots must not make a company unloadable.
func (c *Company) verifyStructure() error {
	if c.defect != nil {
		return c.defect
	}
	if err := c.space.Check(); err != nil {
		return err
	}
	if err := c.pages.Check(); err != nil {
		return err
	}

	checks := []func() error{
		c.verifyRecords,
		c.verifyLinks,
		c.verifyZeros,
		c.verifyClients,
		c.verifyLeases,
		c.verifyRuns,
		c.verifyChanges,
		c.verifyTables,
		c.verifyKeyCosts,
		c.verifyMaps,
		c.verifyTags,
	}
	for _, check := range checks {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

func defect(format string, args ...any) error {
	return message.Errorf(message.Internal, "company: "+format, args...)
}

// verifyRecords checks COMPANY1 and COMPANY2.
func (c *Company) verifyRecords() (err error) {
	// Compute the company's counters again from the records:
	//
	//	taken    the footprints of whole extents, including the addresses that other companies back
	//	used     the requested bytes that are backed here
	//	charged  the footprints of those bytes
	//	arenas   the part of charged that holds the values of keys
	//	count    the allocations
	//	held     the size of the pages that backed bytes touch
	var taken, used, charged, arenas, count, held uint64
	paged := c.cfg.firstAddr() // the end of the last page that was counted
	last := c.cfg.firstAddr()  // the end of the previous record
	ordered.Ascend(c.records, func(r record) bool {
		x := c.extentOf(r)
		if x.Addr < last || x.End() > c.cfg.Limit || r.size == 0 {
			err = defect("COMPANY1: record %s starts before %s, is empty, or is outside the address range", x, last)
			return false
		}

		n := c.backed(r)
		last = x.End()
		taken += x.Size
		used += n
		charged += block.Footprint(n)

		// Count the pages that the backed bytes touch, unless an earlier record has counted them.
		from := max(paged, x.Addr&^pageMask)
		to := (x.Addr + message.Addr(block.Footprint(n)) + pageMask) &^ pageMask
		if from < to {
			held += uint64(to - from)
			paged = to
		}

		if r.isAllocation() {
			count++
		}
		if r.state == message.Tabled {
			arenas += block.Footprint(n)
		}
		return true
	})

	countersMatch := used == c.used && charged == c.charged && count == c.count
	// Only the arenas of table values may exceed the capacity, so a company that has never had a value may not exceed it at all.
	noValues := c.tables.newest == 0 && c.prepared.Len() == 0
	overCapacity := charged > c.cfg.Capacity && (noValues || charged-arenas > c.pageBudget())
	switch {
	case err != nil:
	case last > c.space.High():
		err = defect("COMPANY1: the last record ends at %s, past the high-water mark %s", last, c.space.High())
	case taken+c.space.Free() != c.cfg.windowSize():
		err = defect("COMPANY1: %d used and %d free bytes do not add up to the address range of %d",
			taken, c.space.Free(), c.cfg.windowSize())
	case !countersMatch || overCapacity:
		err = defect("COMPANY2: used %d (%d), charged %d (%d) of %d, allocations %d (%d)",
			c.used, used, c.charged, charged, c.cfg.Capacity, c.count, count)
	case held != c.pageBytes() || c.pages.Resident() > held:
		err = defect("COMPANY2: %d bytes of pages are in use (%d), %d exist", c.pageBytes(), held, c.pages.Resident())
	}

	// No free extent may start inside a record.
	for x := range c.space.All() {
		if r, ok := c.recordContaining(x.Addr); ok && err == nil {
			err = defect("COMPANY1: %s is free but overlaps the allocated extent %s", x, c.extentOf(r))
		}
	}
	return err
}

// verifyLinks checks COMPANY4 and COMPANY5.
func (c *Company) verifyLinks() (err error) {
	linked := 0
	ordered.Ascend(c.records, func(r record) bool {
		if r.linked() {
			linked++
		}
		return true
	})
	if linked != c.links.Len() || linked != c.linksByTxn.Len() {
		return defect("COMPANY4: %d extents need transaction links, but %d links are indexed by address and %d by transaction",
			linked, c.links.Len(), c.linksByTxn.Len())
	}

	ordered.Ascend(c.links, func(t *txnLink) bool {
		r, ok := c.recordAt(t.at)
		byTxn, indexed := c.linkOf(t.txn)
		switch {
		case !ok || !r.linked() || !indexed || byTxn != t:
			err = defect("COMPANY4: the link of transaction %s at %s has no extent", t.txn, c.addr(t.at))
		case c.ended.has(t.txn):
			err = defect("COMPANY5: transaction %s has ended but is still linked to %s", t.txn, c.addr(t.at))
		case r.isHome:
			err = c.verifyHome(r, t)
		case !c.validPartLink(r, t):
			err = defect("COMPANY4: the %s extent of %s at %s has the home %s in company %s",
				r.state, t.txn, c.addr(t.at), t.start, t.company)
		}
		return err == nil
	})
	return err
}

// validPartLink reports whether t is a valid link for a reservation or a part.
func (c *Company) validPartLink(r record, t *txnLink) bool {
	if t.blocks != nil || t.company == 0 {
		return false
	}
	if t.company == c.cfg.ID && r.state != message.Reserved { // only a reservation for a TakeBlock has its home here
		return false
	}
	// CONFIRM brings the address of the whole allocation, so a part has it and a reservation does not.
	knowsHome := t.start != 0
	return knowsHome == (r.state == message.Part)
}

// verifyHome checks that a valid COMMIT could have produced a home's blocks.
func (c *Company) verifyHome(r record, t *txnLink) error {
	a := c.addr(r.at)
	m := message.Message{Op: message.COMMIT, Txn: t.txn, Blocks: t.blocks[1:]}
	message.Set(&m, message.CommitRequest{Size: r.size, HomeSize: t.blocks[0].Size})
	if invalid := c.cfg.checkArguments(&m); invalid != nil {
		return defect("COMPANY4: invalid home block at %s: %s", a, invalid.Text)
	}

	first := t.blocks[0]
	homeIsHere := t.start == a && t.company == c.cfg.ID
	storedHere := first.Behind == a && first.Company == c.cfg.ID
	if !homeIsHere || !storedHere {
		return defect("COMPANY4: the home block at %s records home %s in company %s, with backing address %s",
			a, t.start, t.company, first.Behind)
	}

	next := a
	for _, b := range t.blocks {
		if b.Address != next {
			return defect("COMPANY4: a block of the allocation at %s is at %s, expected %s", a, b.Address, next)
		}
		next += message.Addr(b.Size)
	}
	return nil
}

// verifyZeros checks COMPANY3. In a copy of each page, it clears the bytes of the live blocks. The rest must be zero already.
func (c *Company) verifyZeros() error {
	page := make([]byte, message.PageSize)
	zeros := make([]byte, message.PageSize)
	for off, p := range c.pages.All() {
		copy(page, p)
		from := c.cfg.Base + message.Addr(off)
		to := from + message.PageSize
		// clearBlock clears a record's bytes in the copy. It returns whether later records may be in the page too.
		clearBlock := func(r record) bool {
			holdsData := r.state == message.Allocated || r.state == message.Part || r.state == message.Tabled
			if !holdsData || !r.live() {
				return c.addr(r.at) < to
			}

			begin := max(c.addr(r.at), from)
			end := min(c.addr(r.at)+message.Addr(c.backed(r)), to)
			if begin < end {
				clear(page[begin-from : end-from])
			}
			return end < to
		}
		if r, ok := c.recordContaining(from); ok { // it may start before the page, so ascend would miss it
			clearBlock(r)
		}
		c.ascend(from, clearBlock)

		if !bytes.Equal(page, zeros) {
			i := slices.IndexFunc(page, func(b byte) bool { return b != 0 })
			return defect("COMPANY3: the unallocated byte at %s is not zero", from+message.Addr(i))
		}
	}
	return nil
}

// verifyClients checks COMPANY6.
func (c *Company) verifyClients() error {
	replies, last := 0, uint64(0)
	for _, k := range c.clients.list() {
		replies += k.w.replies.len()
		if k.lastSeen < last || k.lastSeen > c.clock || c.clients.find(k.id) == nil {
			return defect("COMPANY6: client %s was last seen at %d, the previous client at %d, and the clock is %d",
				k.id, k.lastSeen, last, c.clock)
		}
		last = k.lastSeen

		for i, a := range k.w.replies.stored() {
			if !k.w.covers(a.seq) {
				return defect("COMPANY6: client %s has a reply to request %d, outside the window that starts at %d",
					k.id, a.seq, k.w.low)
			}
			if i > 0 && a.seq <= k.w.replies.stored()[i-1].seq {
				return defect("COMPANY6: the replies for client %s are out of order at request %d", k.id, a.seq)
			}
		}
	}

	if replies != c.clients.replyCount || c.clients.byID.Len() != c.clients.lru.Len() {
		return defect("COMPANY6: %d replies are stored and %d counted; %d clients are indexed and %d in the LRU list",
			replies, c.clients.replyCount, c.clients.byID.Len(), c.clients.lru.Len())
	}
	return nil
}

// verifyLeases checks the lease table, and that all leases are inside the window.
func (c *Company) verifyLeases() error {
	for l := range c.leases.All() {
		if l.End() > uint64(c.cfg.Limit-c.cfg.Base)/message.PageSize {
			return defect("LEASE1: lease %d extends past the address range", l.Token)
		}
	}
	return c.leases.Check()
}

// String describes the state, with only a checksum for the bytes. Equal states give equal strings.
func (c *Company) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "company %s from %s to %s: used %d, charged %d of %d, room %d, allocations %d\n",
		c.cfg.ID, c.cfg.Base, c.cfg.Limit, c.used, c.charged, c.cfg.Capacity, c.largestAllocation(rulesOf(message.OldestFormat)), c.count)
	fmt.Fprintf(&b, "index %d, clock %d ms, node %s leads in term %d since index %d\n",
		c.index, c.clock, c.leader.node, c.leader.term, c.leader.index)

	ordered.Ascend(c.records, func(r record) bool {
		fmt.Fprintf(&b, "  %s %s %d", c.addr(r.at), r.state, r.size)
		if r.mark != noMark {
			markNames := [...]string{preallocated: " aside", open: " open", dropped: " dropped", unconfirmed: " unconfirmed"}
			b.WriteString(markNames[r.mark])
		}
		if r.acks != message.AcksDefault {
			b.WriteString(" acks " + r.acks.String())
		}
		if r.linked() {
			t := c.linkAt(r.at)
			fmt.Fprintf(&b, " txn %s home %s in company %s", t.txn, t.start, t.company)
			for _, k := range t.blocks {
				fmt.Fprintf(&b, "\n    %s %d in company %s behind %s", k.Address, k.Size, k.Company, k.Behind)
			}
		}
		b.WriteByte('\n')
		return true
	})

	b.WriteString("free: " + c.space.String())

	for _, k := range c.clients.list() {
		fmt.Fprintf(&b, "client %s heard at %d, low %d:", k.id, k.lastSeen, k.w.low)
		for _, a := range k.w.replies.stored() {
			fmt.Fprintf(&b, " %d=%s", a.seq, a.code)
		}
		b.WriteByte('\n')
	}
	ordered.Ascend(c.ended.byAge, func(x endedTxn) bool {
		fmt.Fprintf(&b, "ended %s at %d\n", x.txn, x.clock)
		return true
	})

	if c.leases.Last() > 0 {
		fmt.Fprintf(&b, "leases %d, last token %d\n", c.leases.Len(), c.leases.Last())
	}
	for l := range c.leases.All() {
		x := c.leaseMessage(l)
		fmt.Fprintf(&b, "  %s %d %s token %d of node %s in session %d for %d ms, write-back %v\n",
			x.Address, x.Size, x.Mode, x.Token, x.Holder, x.Session, x.LengthMS, x.WriteBack)
	}
	for _, x := range c.Mappings() {
		fmt.Fprintf(&b, "mapping %s\n", message.JSON(x))
	}

	ordered.Ascend(c.runs, func(x *run) bool {
		fmt.Fprintf(&b, "run %d of node %s in session %d: %d blocks of %d, claimed %d, open to %d, heard at %d, claim %d\n",
			x.number, x.node, x.session, len(x.blocks), x.size, x.next, x.end, x.lastReport, x.lastClaim)
		return true
	})
	ordered.Ascend(c.settled, func(s settledSession) bool {
		fmt.Fprintf(&b, "node %s is settled to session %d\n", s.node, s.session)
		return true
	})

	b.WriteString(c.describeTags())
	if c.freeze.token != 0 {
		fmt.Fprintf(&b, "held by %d until %d\n", c.freeze.token, c.freeze.until)
	}
	if n := c.receipts.edge.Size(); n > 0 {
		fmt.Fprintf(&b, "receipts %s", c.receipts.checkpoint(c.cfg.ID).Text())
	}

	var sum uint32
	castagnoli := crc32.MakeTable(crc32.Castagnoli)
	for off, p := range c.pages.All() {
		sum = crc32.Update(sum, castagnoli, fmt.Appendf(nil, "%d", off))
		sum = crc32.Update(sum, castagnoli, p)
	}
	fmt.Fprintf(&b, "pages %d bytes, sum %08x\n", c.pages.Resident(), sum)
	return b.String()
}
