package company

import "dmalloc/message"

// isPageFill reports whether a READ fills the cache of a lease holder: it has a lease token and asks for whole pages.
func isPageFill(m *message.Message) bool {
	return m.Token != 0 && m.Address%message.PageSize == 0 && m.Size%message.PageSize == 0
}

// fillPages serves such a READ if the lease is active and covers the pages. The reply has the bytes, whichever allocations they
// belong to, and lists up to MaxBlocks live blocks. A part of a spanning allocation has Behind set, and is listed only if it belongs
// to the reply's transaction, which is that of the first part.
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
	add := func(r record) bool {
		a := c.addr(r.at)
		if a >= m.Address+message.Addr(m.Size) || len(x.Blocks) == message.MaxBlocks {
			return false
		}

		b := message.Block{Company: c.cfg.ID, Address: a, Size: c.backed(r)}
		switch {
		case r.state == message.Part:
			txn := c.linkAt(r.at).txn
			if !x.Txn.IsZero() && x.Txn != txn {
				return true
			}
			x.Txn = txn
			b.Behind = a
		case r.state != message.Allocated || !r.live():
			return true
		}
		x.Blocks = append(x.Blocks, b)
		return true
	}

	// The first block may start before the pages.
	from := m.Address
	if r, ok := c.recordContaining(from); ok {
		add(r)
		if c.addr(r.at) >= from {
			from = c.addr(r.at) + message.Alignment
		}
	}
	c.ascend(from, add)

	a := x.Answer(m)
	a.Data = make([]byte, m.Size)
	c.pages.ReadAt(off, a.Data)
	return a
}
