package company

import (
	"cmp"
	"encoding/json"

	"dmalloc/block"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/message"
)

// MaxTable is the most allocations that one TABLE lists.
const MaxTable = 1000

// Read serves a read-only request: one whose row in operations has a read function.
func (c *Company) Read(m *message.Message) *message.Message {
	if invalid := c.cfg.checkArguments(m); invalid != nil {
		return invalid.Answer(m)
	}
	if denied := c.CheckAccess(m); denied != nil {
		denied.Index = c.index
		return denied.Answer(m)
	}
	if renamed := c.checkNames(m); renamed != nil {
		return renamed.Answer(m)
	}

	if read := operations[m.Op].read; read != nil {
		return read(c, m)
	}
	r := refuse(message.Unsupported, "a company does not support %s as a read operation", m.Op)
	return r.Answer(m)
}

// read serves READ.
func (c *Company) read(m *message.Message) *message.Message {
	if isPageFill(m) { // a lease holder fetches whole pages for its cache
		return c.fillPages(m)
	}

	off, _, refused := c.locate(m, m.Size)
	if refused == nil {
		refused = c.checkReadable(m, off)
	}
	if refused != nil {
		refused.Index = c.index
		return refused.Answer(m)
	}

	if m.CatchUpRequest().Since != 0 {
		return c.catchUp(m, off)
	}

	a := (&Result{Address: m.Address, Size: m.Size, Index: c.index}).Answer(m)
	a.Data = make([]byte, m.Size)
	c.pages.ReadAt(off, a.Data)
	if c.pageLocks.Len() > 0 { // list the prepared transactions that may already have changed the bytes
		c.markBytesInDoubt(a, off, m.Size, message.MaxData)
	}
	return a
}

// dump serves DUMP, which describes the allocation that contains an address.
func (c *Company) dump(m *message.Message) *message.Message {
	r, ok := c.recordContaining(m.Address)
	x := Result{Address: c.addr(r.at), Size: r.size, Blocks: c.blocks(r)}
	allocated := ok && r.state == message.Allocated && r.live()
	switch {
	case !allocated || uint64(m.Address-x.Address) >= r.size: // no allocation, or only its padding
		x = c.nothingAt(m.Op, m.Address)
	case r.isHome:
		x.Txn = c.linkAt(r.at).txn
	}

	x.Index = c.index
	a := x.Answer(m)
	if x.Code == message.Done {
		message.Set(a, message.AllocatedReply{Size: r.size, Serial: c.handleOf(r).Serial})
		a.SetAcks(r.acks) // after Set, which overwrites it
	}
	return a
}

// rowLimit returns the most rows for the reply to a TABLE or LEASES that asks for n. 0 asks for MaxTable, and a configured
// threshold may replace that limit.
func (c *Company) rowLimit(n uint64) uint64 {
	return min(cmp.Or(n, MaxTable), cmp.Or(uint64(c.thresholds.ReplyRows), MaxTable))
}

// table serves TABLE, which is the table of allocations and has nothing to do with tables of keys.
//
// It lists the allocations whose home is here, starting at Address. It returns at most Value of them (0 and more than
// MaxTable mean MaxTable), and fewer if they do not fit into a message. Value in the reply is the address at which the
// list continues, or 0 at its end.
func (c *Company) table(m *message.Message) *message.Message {
	limit := c.rowLimit(m.Value)
	x := Result{Index: c.index} // its Size counts the rows
	data := []byte{'['}
	c.ascend(m.Address, func(r record) bool {
		if !r.isAllocation() {
			return true
		}

		a := c.addr(r.at)
		listed := message.DetailedAllocation{Allocation: message.Allocation{
			Address: a,
			Size:    r.size,
			State:   r.state,
			Blocks:  c.blocks(r),
			Acks:    r.acks,
			Handle:  c.handleOf(r),
		}}
		if m.Size == message.TableDetails {
			c.addDetails(&listed, r)
		}
		row, err := json.Marshal(listed)
		if err != nil {
			x = refuse(message.Internal, "encode the allocation at %s: %v", a, err)
			return false
		}

		if x.Size == limit || len(data)+len(row)+2 > message.MaxData { // 2 for the comma and the closing bracket
			x.Value = uint64(a)
			return false
		}
		if x.Size > 0 {
			data = append(data, ',')
		}
		data = append(data, row...)
		x.Size++
		return true
	})

	a := x.Answer(m)
	if x.Code == message.Done {
		a.Data = append(data, ']')
	}

	// The request may also ask how many parts this company stores for the allocations of another home. It names that home in a
	// block, and gets the count in the block's Size.
	if len(m.Blocks) > 0 {
		home := m.Blocks[0].Company
		a.Blocks = []message.Block{{Company: home, Size: c.countParts(home)}}
	}
	return a
}

// addDetails fills in the name of the allocation r, and the holes next to it. A gap between two allocations need not be a hole:
// tables, reservations and the blocks of other companies' allocations take addresses too.
func (c *Company) addDetails(row *message.DetailedAllocation, r record) {
	if tag := c.nextName(r.at); tag.At == r.at && tag.Wait == waitNone {
		row.Name = tag.Name
	}

	end := func(x record) message.Addr { return c.addr(x.at) + message.Addr(block.Footprint(x.size)) }
	previousEnd := c.cfg.firstAddr()
	ordered.DescendFrom(c.records, r, func(previous record) bool {
		if previous.at == r.at {
			return true
		}
		previousEnd = end(previous)
		return false
	})
	row.HoleBefore = uint64(row.Address - previousEnd)

	c.ascend(end(r), func(next record) bool {
		row.HoleAfter = uint64(c.addr(next.at) - end(r))
		return false
	})
}

// LocalRows serves a SPACE request for rows. Unlike a read, it needs no leader, so the rows may be out of date.
func (c *Company) LocalRows(m *message.Message) *message.Message {
	q := *m
	q.Value = m.Size
	q.Size = message.TableDetails
	q.Blocks = nil
	return c.table(&q)
}

// countParts counts the extents that belong to allocations with the given home. Reserved ones count, because the home may have
// committed.
func (c *Company) countParts(home message.CompanyID) (n uint64) {
	ordered.Ascend(c.links, func(t *txnLink) bool {
		if t.company == home {
			n++
		}
		return true
	})
	return n
}
