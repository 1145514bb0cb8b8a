package company

import "dmalloc/message"

// A node that holds a lease caches whole pages, and serves reads of them by itself. It fetches them with a special READ, a page fill.
// An ordinary READ must stay within one allocation, but a page may contain many allocations and free space. So a fill returns all
// bytes of its pages, along with a list of the allocated blocks in them, from which the holder knows which addresses it may serve.

// isPageFill reports whether a READ is a page fill: its Token names a lease, and it asks for whole pages.
func isPageFill(m *message.Message) bool {
	return m.Token != 0 && m.Address%message.PageSize == 0 && m.Size%message.PageSize == 0
}

// fillPages serves a page fill, if the lease is active and covers the pages. The reply lists at most message.MaxBlocks blocks.
func (c *Company) fillPages(m *message.Message) *message.Message {
	off := c.off(m.Address)
	first, pages := pagesOf(off, m.Size)
	if l, ok := c.leases.Get(m.Token); !ok || !l.Covers(first, pages) {
		r := refuse(message.Fenced, "%s of %s uses lease %d, which has ended or does not cover this range; nothing was read; acquire the lease again",
			m.Op, c.pageText(first, pages), m.Token)
		r.Index = c.index
		return r.Answer(m)
	}

	x := Result{Address: m.Address, Size: m.Size, Index: c.index, Token: m.Token}

	// listBlock adds a record to the reply if clients may access its bytes. It returns false once the list is complete.
	listBlock := func(r record) bool {
		a := c.addr(r.at)
		if a >= m.Address+message.Addr(m.Size) || len(x.Blocks) == message.MaxBlocks {
			return false
		}

		b := message.Block{Company: c.cfg.ID, Address: a, Size: c.backed(r)}
		switch {
		case r.state == message.Part:
			// The block belongs to an allocation whose home is another company, and a request for it must name the transaction that
			// made the allocation. A reply has only one Txn field, so the parts of other transactions are left out.
			txn := c.linkAt(r.at).txn
			if !x.Txn.IsZero() && x.Txn != txn {
				return true
			}
			x.Txn = txn
			b.Behind = a // an address in Behind tells the holder that this block is a part, and belongs to x.Txn
		case r.state != message.Allocated || !r.live():
			// Skip reservations, arenas, allocations that are being freed, and blocks that have no owner.
			return true
		}
		x.Blocks = append(x.Blocks, b)
		return true
	}

	// ascend finds only the records that start at or after an address, so the record that contains the first byte, which may start
	// before the pages, is added separately.
	from := m.Address
	if r, ok := c.recordContaining(from); ok {
		listBlock(r)
		if c.addr(r.at) >= from { // it starts exactly at the first byte: skip its start, so that it is not listed twice
			from = c.addr(r.at) + message.Alignment
		}
	}
	c.ascend(from, listBlock)

	a := x.Answer(m)
	a.Data = make([]byte, m.Size)
	c.pages.ReadAt(off, a.Data)
	return a
}
