package company

import (
	"encoding/binary"

	"dmalloc/block"
	"dmalloc/internal/core/company/evicted"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/message"
)

// This file implements the basic operations on memory: MALLOC, FREE, WRITE, CAS and ADD.
//
// Each finds the record (record.go) that contains its address, and what it may do depends on that record:
//
//	state Allocated  a user's allocation. With isHome it spans companies, and only its first block is stored here.
//	state Freeing    a spanning allocation that was freed, and whose parts other companies have yet to free
//	state Reserved   space for a transaction that has not committed here yet
//	state Part       a block of another company's allocation. Only a request with the flag PartOf may access it.
//	state Tabled     an arena, which holds the values of keys
//
// A record is live if a user may own it. One that still waits for its name is not. Neither are most blocks of a run, which is a
// series of blocks that were preallocated for a node (run.go). The exception is an open block. The node may hand that out without
// asking the company, and reports later whether it has, so an open block counts as live.

// outOfMemory returns the refusal that sends a client to another company. Value is the largest size available here. Users see the
// text only if they ask a company directly; otherwise the client reports where space is left.
func (c *Company) outOfMemory(e *entry, size uint64) Result {
	r := refuse(message.OutOfMemory, "an allocation of %s was asked for, company %s has room for %s; free something, or ask a company with more room",
		message.SizeText(size), c.cfg.ID, message.SizeText(c.largestAllocation(e.rules)))
	return WithView(r, message.AllocReply{Largest: c.largestAllocation(e.rules)})
}

// referred is the text of a referral. Only a client that cannot follow it shows it.
const referred = "a newer dmalloc client began this request; retry it with that version"

// isReferral reports whether m is a referral: an allocation whose client has chosen another company, and asks this one only to remember
// the choice for its retries. The address in its one block identifies that company. apply.go checks this before it calls malloc, and
// answers Elsewhere.
//
// Only a request that any company could serve (evicted.Allocates) can be a referral. It is too late for one if an earlier attempt
// has allocated here, and still waits for its name.
func (c *Company) isReferral(e *entry, m *message.Message) bool {
	if len(m.Blocks) != 1 || !evicted.Allocates(m) || !e.rules.referrals {
		return false
	}
	_, pending := c.tags.PendingFor(m)
	return !pending
}

// malloc applies MALLOC. If m.Data has a name for the allocation, the reply is Retry until the directory has granted the name
// (tag.go).
func (c *Company) malloc(e *entry, m *message.Message) Result {
	// An earlier attempt of a named allocation may be waiting for its name. This test uses m.Data and not hasName, which is false
	// in entries of older formats: a new leader may log the retry in such an entry before it learns of an upgrade.
	if len(m.Data) > 0 {
		if p, ok := c.tags.PendingFor(m); ok {
			return c.awaitName(p.At)
		}
	}
	if hasName(e, m) {
		if answer := c.admitNamed(m); answer != nil { // the name is invalid, or too many names are pending
			return *answer
		}
	}

	if !c.fits(e, m.Size) {
		return c.outOfMemory(e, m.Size)
	}
	a, ok := c.takeAddresses(m.Size)
	if !ok {
		return c.outOfMemory(e, m.Size)
	}

	r := record{at: c.at(a), state: message.Allocated, acks: c.requestedAcks(m), size: m.Size, serial: c.issueSerial(e)}
	if hasName(e, m) {
		return c.prepareNamed(e, m, r, nil) // inserts the record, but keeps it invisible; nil says that it has no link
	}
	c.insertRecord(r, nil)
	c.logChange(e, m, a, m.Size)
	return c.allocated(r)
}

// allocated returns the reply to the request that has made the allocation r.
func (c *Company) allocated(r record) Result {
	x := Result{Address: c.addr(r.at), Blocks: c.blocks(r), Acks: r.acks}
	return WithView(x, message.AllocatedReply{Size: r.size, Serial: r.serial})
}

// free applies FREE. An allocation that spans companies becomes inaccessible, but its addresses stay in use until FINISH reports that
// the other companies have freed their parts.
func (c *Company) free(e *entry, m *message.Message) Result {
	// A FREE from a node that has a run also reports how many of the run's blocks the node has handed out: RUN7.
	if m.FreeRequest().Session != 0 {
		c.claimFromFree(e, m)
	}

	// A FREE by name has that name in Data, and must not free another allocation that has reused the address.
	tag, _ := c.tagAt(m.Address)
	byName := len(m.Data) > 0 && e.rules.freeByName
	if byName && tag.Name != string(m.Data) {
		return refuse(message.NotAllocated, "name %s no longer refers to %s; nothing was freed",
			message.Quote(string(m.Data)), m.Address)
	}

	// The address must be the start of an allocation. A record that is not live has no owner, so it counts as free.
	r, ok := c.recordContaining(m.Address)
	if !ok || !r.live() {
		if m.Address < c.space.High() { // below the highest address ever allocated, so this is probably a double free
			return refuse(message.AlreadyFree, "%s is free already; nothing was done", m.Address)
		}
		return refuse(message.NotAllocated, "%s was never allocated; list the allocations with t", m.Address)
	}
	start := c.addr(r.at)
	if !r.isAllocation() || uint64(m.Address-start) >= r.size { // an arena, a reservation or a part, or the padding of a block
		return c.nothingAt(m.Op, m.Address)
	}
	if m.Address != start {
		return *wrong("%s is inside the allocation of %s that starts at %s; free that address",
			m.Address, message.SizeText(r.size), start)
	}

	if r.state == message.Allocated { // not yet Freeing: a mapping, a lease or a prepared transaction may still use it
		if refused := c.checkFreeable(m, c.off(start), block.Footprint(c.backed(r))); refused != nil {
			return *refused
		}
	}

	// Only the run's node knows whether it has handed an open block out, and so whether this FREE is valid or a double free. FREE
	// is refused with Busy until the node's report arrives or is overdue. In that last case it erases the block. But the run keeps
	// the address, because the node may still hand it out, and it must not have two users.
	if r.mark == open {
		if refused := c.checkReportOverdue(r); refused != nil {
			return *refused
		}
		c.dropOpen(e, r)
		c.log(e, m, start, r.size)
		return Result{Address: start, Size: r.size}
	}

	if !r.isHome {
		c.removeRecord(r)
		c.logChange(e, m, start, r.size)
		return Result{Address: start, Size: r.size, Acks: r.acks}
	}

	// The allocation spans companies. The reply lists its parts, also if an earlier FREE has made it inaccessible already.
	t := c.linkAt(r.at)
	if r.state == message.Allocated {
		r.state = message.Freeing
		c.tags.End(r.at) // removes its name
		c.records.ReplaceOrInsert(r)
		c.pages.Zero(c.off(start), t.blocks[0].Size)
		c.logChange(e, m, start, r.size)
	}
	return Result{Address: start, Size: r.size, Txn: t.txn, Blocks: t.blocks, Acks: r.acks}
}

// nothingAt returns the refusal for an address that is in no user allocation. It names the preceding allocation.
func (c *Company) nothingAt(op message.Op, a message.Addr) Result {
	// A prepared transaction that allocates a reserved block may have committed at its home already. The address would then be in
	// an allocation, so the client is told to wait for that transaction instead.
	if r, ok := c.recordContaining(a); ok && r.state == message.Reserved {
		if refused := c.checkByteLocks(&message.Message{Op: op}, c.off(a), 1, forReading); refused != nil {
			return *refused
		}
	}

	// The hint describes the nearest record at or before a.
	hint := "allocate first, or list the allocations with t"
	ordered.DescendFrom(c.records, record{at: c.at(a)}, func(r record) bool {
		if r.state == message.Tabled && uint64(a-c.addr(r.at)) < r.size { // a is in an arena
			hint = "tables keep their values there; read and change them with kv"
		}
		if r.state == message.Allocated && r.live() {
			// This is not an error. Errorf only formats the text.
			hint = message.Errorf(message.Done, "the allocation before it is %s at %s", message.SizeText(r.size), c.addr(r.at)).Text
		}
		return false
	})
	return refuse(message.NotAllocated, "%s is in no allocation; %s", a, hint)
}

// locate returns the offset in the page store of n bytes at m.Address and their allocation's acks setting, or a refusal.
func (c *Company) locate(m *message.Message, n uint64) (uint64, message.Acks, *Result) {
	fail := func(r Result) (uint64, message.Acks, *Result) { return 0, 0, &r }

	r, ok := c.recordContaining(m.Address)
	if !ok {
		return fail(c.nothingAt(m.Op, m.Address))
	}

	start := c.addr(r.at)
	into := uint64(m.Address - start)   // the offset in the record
	part := m.Flags&message.PartOf != 0 // the request is for a part of an allocation whose home is another company
	// The order matters: the fourth case catches every remaining record that the request may not access.
	switch {
	case part && (!r.linked() || r.isAllocation() || c.linkAt(r.at).txn != m.Txn): // the record is not that transaction's part
		return fail(refuse(message.NotAllocated, "%s is not behind a part of transaction %s; ask the home again where the bytes are",
			m.Address, m.Txn))
	case part && r.state == message.Reserved:
		return fail(refuse(message.Retry, "%s is reserved for transaction %s, which is not confirmed yet; try again",
			m.Address, m.Txn))
	case !part && r.state == message.Freeing:
		return fail(refuse(message.NotAllocated, "%s is in the allocation at %s, which has been freed", m.Address, start))
	case !part && r.state != message.Allocated, !r.live(), into >= r.size:
		// The address is in an arena, a reservation or a part that the request did not ask for, a block without an owner, or padding.
		return fail(c.nothingAt(m.Op, m.Address))
	case n > r.size-into:
		return fail(refuse(message.OutOfBounds, "%s at %s were asked for; the allocation has %s at %s, %s from there on",
			message.SizeText(n), m.Address, message.SizeText(r.size), start, message.SizeText(r.size-into)))
	}

	// A home stores only the first block. For other bytes, it tells the client where the blocks are.
	if r.isHome {
		if t := c.linkAt(r.at); into+n > t.blocks[0].Size {
			x := refuse(message.Elsewhere, "of the allocation at %s company %s has the first %d bytes; %d bytes at %s lie behind the other blocks",
				start, c.cfg.ID, t.blocks[0].Size, n, m.Address)
			x.Address = start
			x.Size = r.size
			x.Txn = t.txn
			x.Blocks = t.blocks
			return 0, 0, &x
		}
	}
	return c.off(m.Address), r.acks, nil
}

// write applies WRITE.
func (c *Company) write(e *entry, m *message.Message) Result {
	off, acks, refused := c.locate(m, m.Size)
	if refused != nil {
		return *refused
	}
	if refused := c.checkWritable(m, off, m.Size); refused != nil {
		return *refused
	}

	if err := c.pages.WriteAt(off, m.Data); err != nil {
		return refuse(message.Internal, "%v", err) // locate has checked the range
	}
	c.log(e, m, m.Address, m.Size)
	return Result{Address: m.Address, Size: m.Size, Acks: acks}
}

// cas applies CAS: it replaces the 8 bytes with Value if they equal Size.
func (c *Company) cas(e *entry, m *message.Message) Result {
	return c.exchange(e, m, func(old uint64) (uint64, bool) {
		q := m.CASRequest()
		return q.New, old == q.Old
	})
}

// add applies ADD: it adds Value to the 8 bytes.
func (c *Company) add(e *entry, m *message.Message) Result {
	return c.exchange(e, m, func(old uint64) (uint64, bool) { return old + m.Value, true })
}

// exchange passes the 8 bytes at m.Address to f, and stores the result if f returns true.
func (c *Company) exchange(e *entry, m *message.Message, f func(uint64) (uint64, bool)) Result {
	off, acks, refused := c.locate(m, 8)
	if refused != nil {
		return *refused
	}
	if refused := c.checkWritable(m, off, 8); refused != nil {
		return *refused
	}

	var word [8]byte
	c.pages.ReadAt(off, word[:])
	old := binary.LittleEndian.Uint64(word[:])
	next, store := f(old)
	if !store {
		return WithView(Result{Address: m.Address}, message.WordReply{Old: old})
	}

	binary.LittleEndian.PutUint64(word[:], next)
	if err := c.pages.WriteAt(off, word[:]); err != nil {
		return refuse(message.Internal, "%v", err) // locate has checked the range
	}
	c.log(e, m, m.Address, 8)
	return WithView(Result{Address: m.Address, Acks: acks}, message.WordReply{Old: old, Changed: true})
}

// extentOf returns the address range that a record occupies.
func (c *Company) extentOf(r record) block.Extent {
	return block.Extent{Addr: c.addr(r.at), Size: block.Footprint(r.size)}
}
