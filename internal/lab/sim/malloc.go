package sim

import (
	"slices"

	"dmalloc/block"
	"dmalloc/message"
)

// mallocCall is an allocation in progress, modeled on package client's Malloc. It tries the companies in the order of their
// estimated free space, and moves to the next only if the request certainly had no effect at the previous one. If none has room,
// it refreshes the estimates. If that does not help, it spreads the allocation over several companies.
//
// Each method sends a request, and its callback calls the next method:
//
//	next              MALLOC in one company                 ─▶ finish, next, or refreshFreeSpace if no company is left
//	refreshFreeSpace  asks every company for its space      ─▶ next or span
//	span              divides the size among companies      ─▶ reserve, or finish if they have too little space
//	reserve           RESERVE in each company but the home  ─▶ commit or abort
//	commit            COMMIT in the home                    ─▶ confirm or abort
//	abort             OUTCOME in the home                   ─▶ confirm if it did commit; otherwise refreshFreeSpace or finish
//	confirm           CONFIRM in each company but the home  ─▶ finish
type mallocCall struct {
	c       *client
	s       *session // the client's session when the call began
	size    uint64
	tried   []message.CompanyID // the companies tried since the last refresh of the estimates
	try     int                 // how often the estimates were refreshed
	until   int64               // the deadline
	unknown bool                // a request has an unknown outcome, so the allocation may exist although the call fails
	retry   bool                // a RESERVE or COMMIT has found less space than estimated, so abort may start again
	end     func(a *allocation)

	// For an allocation that spans companies; set by span.
	txn    message.Txn
	blocks []message.Block // one for each company; the first is the home's
}

// allocation is a client's record of an allocation. Variables of this type are usually named h.
type allocation struct {
	name          string // for the story
	size          uint64
	at            message.Addr
	blocks        []message.Block
	txn           message.Txn // the transaction that created it, if it spans companies
	shared        bool        // it holds cells, or is otherwise not one client's own
	freeRequested bool        // the client has asked to free it
	freed         bool        // the free was acknowledged
	edges         [2]edgeWord
}

// edgeWord is what a client wrote to the first or last 8 bytes of its allocation.
type edgeWord struct {
	value uint64   // of the last acknowledged write, or 0
	tried []uint64 // every value that it tried to write
	maybe []uint64 // those with an unknown outcome
}

// malloc allocates size bytes. It passes nil to end if the allocation failed or its outcome is unknown.
func (c *client) malloc(size uint64, timeout int64, end func(*allocation)) {
	m := &mallocCall{c: c, s: c.s, size: size, until: c.w.now + timeout, end: end}
	m.next()
}

func (m *mallocCall) timeout() int64 { return m.until - m.c.w.now }

// finish ends the call. h is nil if the client received no allocation.
func (m *mallocCall) finish(h *allocation) {
	if h == nil && m.unknown { // the final audit must allow for an allocation that no client holds (SIM5)
		m.c.w.lostMallocs = append(m.c.w.lostMallocs, &allocation{size: m.size})
	}
	m.end(h)
}

// next tries the company with the most free space among those not tried yet.
func (m *mallocCall) next() {
	to, ok := m.c.emptiestCompany(m.size, m.tried)
	if !ok {
		m.refreshFreeSpace()
		return
	}

	m.tried = append(m.tried, to)
	q := message.New(message.MALLOC)
	q.Size = m.size
	m.s.do(to, q, m.timeout(), func(a *message.Message, sent bool) {
		switch {
		case a == nil && !sent && m.timeout() > 0: // it certainly had no effect, and there is time left
			m.next()
		case a == nil:
			m.unknown = m.unknown || sent
			m.finish(nil)
		case a.Status == message.OutOfMemory:
			m.c.freeSpace[to] = a.AllocReply().Largest // the company's largest free range
			m.next()
		case a.Status == message.Done:
			m.c.debit(to, m.size)
			m.finish(&allocation{size: m.size, at: a.Address, blocks: a.Blocks})
		default:
			m.c.w.fail("SIM9", m.c.w.companyName(to), "a MALLOC of %d bytes in company %s failed with %s: %s",
				m.size, to, a.Status, a.Text)
		}
	})
}

// refreshFreeSpace asks a random owner of each company for its largest free range. Then it tries single companies again if one
// seems to have room, but only after the first two refreshes. Otherwise it spreads the allocation over several companies.
func (m *mallocCall) refreshFreeSpace() {
	m.c.w.after(m.c.w.delay(), func() {
		if m.s.closed { // the client has crashed
			return
		}
		for id := 1; id < len(m.c.w.groups); id++ {
			owners := m.c.w.groups[id].owners
			for len(m.c.freeSpace) <= id {
				m.c.freeSpace = append(m.c.freeSpace, 0)
			}
			o := owners[m.c.w.rng.IntN(len(owners))]
			if o.up() && !o.n.frozen && o.heap != nil {
				m.c.freeSpace[id] = o.heap.Status().LargestFree
			}
		}

		m.tried = nil
		m.try++
		if _, ok := m.c.emptiestCompany(m.size, nil); ok && m.try < 3 {
			m.next()
			return
		}
		m.span()
	})
}

// span allocates across several companies with two-phase commit: RESERVE at the others, COMMIT at the home, and then CONFIRM at
// the others. The home is the company of the first block.
func (m *mallocCall) span() {
	m.blocks = m.c.spread(m.size)
	if len(m.blocks) < 2 {
		m.finish(nil) // not enough space, or the estimates were wrong
		return
	}

	seq, _ := m.s.begin() // the transaction's ID is a sequence number, which stays open until m.s.finished
	m.txn = message.Txn{Client: m.s.id, Seq: seq}
	m.reserve(1) // block 0 is the home's, which COMMIT allocates
}

// reserve reserves the blocks from i on, one at a time, and then commits.
func (m *mallocCall) reserve(i int) {
	if i == len(m.blocks) {
		m.commit()
		return
	}
	b := &m.blocks[i]
	q := message.New(message.RESERVE)
	q.Txn = m.txn
	q.Size = b.Size
	q.Value = uint64(m.blocks[0].Company) // the home
	m.s.do(b.Company, q, m.timeout(), func(a *message.Message, _ bool) {
		if !succeeded(a) {
			if a != nil && a.Status == message.OutOfMemory {
				m.c.freeSpace[b.Company] = a.AllocReply().Largest
				m.retry = true
			}
			m.abort()
			return
		}
		b.Behind = a.Address // where the block is stored in its company
		m.reserve(i + 1)
	})
}

// commit creates the allocation at its home, which is the commit point.
func (m *mallocCall) commit() {
	home := m.blocks[0]
	q := message.New(message.COMMIT)
	q.Txn = m.txn
	q.Size = m.size         // of the whole allocation
	q.Value = home.Size     // of the home's block
	q.Blocks = m.blocks[1:] // the reserved blocks
	m.s.do(home.Company, q, m.timeout(), func(a *message.Message, _ bool) {
		switch {
		case succeeded(a):
			m.confirm(a)
		case a != nil && a.Status == message.OutOfMemory:
			m.c.freeSpace[home.Company] = a.AllocReply().Largest
			m.retry = true
			m.abort()
		case a != nil && a.Status != message.Aborted: // Aborted is legal, because an owner may abort a slow transaction
			m.c.w.fail("SIM9", m.c.w.companyName(home.Company), "the COMMIT of %s failed with %s: %s", m.txn, a.Status, a.Text)
		default:
			m.abort()
		}
	})
}

// abort sends OUTCOME to the home, which aborts the transaction unless it has already committed. If it has committed, abort
// completes the allocation. Otherwise it releases the reservations, and starts again if a wrong estimate caused the failure.
func (m *mallocCall) abort() {
	q := message.New(message.OUTCOME)
	q.Txn = m.txn
	m.s.do(m.blocks[0].Company, q, 400, func(a *message.Message, _ bool) {
		switch {
		case !succeeded(a):
			m.unknown = true // the owners will resolve it
		case a.OutcomeReply().Committed && m.c.w.cfg.planted != abortCommitted: // the planted bug aborts even then
			m.confirm(a)
			return
		default:
			m.c.w.count(statSpanAborted)
			m.s.sendAll(message.ABORT, m.txn, companiesOf(m.blocks[1:]), 400, func(bool) {})
		}

		m.s.finished(m.txn.Seq)
		if m.retry && !m.unknown && m.try < 5 {
			m.retry = false
			m.refreshFreeSpace()
			return
		}
		m.finish(nil)
	})
}

// confirm turns the reservations into parts of the allocation. a is the home's reply, which describes the committed allocation. If
// a CONFIRM is lost, the owners repeat it.
func (m *mallocCall) confirm(a *message.Message) {
	m.c.w.count(statSpanCommitted)
	h := &allocation{size: m.size, at: a.Address, blocks: a.Blocks, txn: m.txn}
	m.s.spans.Learn(a.Blocks, m.txn) // caches where its blocks are

	left := len(h.blocks) - 1 // the CONFIRMs that have not ended yet
	for _, b := range h.blocks {
		m.c.debit(b.Company, b.Size)
	}
	for _, b := range h.blocks[1:] {
		q := message.New(message.CONFIRM)
		q.Txn = m.txn
		q.Address = h.at
		m.s.do(b.Company, q, max(m.timeout(), 100), func(*message.Message, bool) {
			left--
			if left == 0 {
				m.s.finished(m.txn.Seq)
				m.finish(h)
			}
		})
	}
}

// emptiestCompany returns the company with the most estimated free space, if size fits there.
func (c *client) emptiestCompany(size uint64, except []message.CompanyID) (best message.CompanyID, found bool) {
	for id := message.CompanyID(1); int(id) < len(c.freeSpace); id++ {
		eligible := c.freeSpace[id] >= size && !slices.Contains(except, id)
		if eligible && (!found || c.freeSpace[id] > c.freeSpace[best]) {
			best, found = id, true
		}
	}
	return best, found
}

// debit reduces a company's estimated free space after an allocation.
func (c *client) debit(id message.CompanyID, size uint64) {
	c.freeSpace[id] -= min(c.freeSpace[id], block.Footprint(size))
}

// spread divides size among as few companies as possible, starting with the one that has the most free space. Every block but
// the last is a whole number of pages. spread returns nil if the estimated free space is not enough.
func (c *client) spread(size uint64) (blocks []message.Block) {
	order := make([]message.CompanyID, 0, len(c.freeSpace))
	for id := 1; id < len(c.freeSpace); id++ {
		order = append(order, message.CompanyID(id))
	}
	slices.SortStableFunc(order, func(a, b message.CompanyID) int {
		return int(c.freeSpace[b]/message.PageSize) - int(c.freeSpace[a]/message.PageSize)
	})

	for _, id := range order {
		wholePages := c.freeSpace[id] / message.PageSize * message.PageSize
		if n := min(size, wholePages); n > 0 {
			blocks = append(blocks, message.Block{Size: n, Company: id})
			size -= n
		}
	}
	if size > 0 {
		return nil
	}
	return blocks
}

// free frees an allocation, including its parts in other companies unless a request fails.
func (c *client) free(h *allocation, timeout int64, end func()) {
	s := c.s
	h.freeRequested = true
	// Unanswered writes to this allocation may still arrive, and then change whichever allocation has the address.
	c.w.lateWrites = slices.Concat(c.w.lateWrites, h.edges[0].maybe, h.edges[1].maybe)

	home, _ := h.at.Company()
	q := message.New(message.FREE)
	q.Address = h.at
	s.do(home, q, timeout, func(a *message.Message, _ bool) {
		if a != nil && a.Status != message.Done {
			c.w.fail("SIM9", h.name, "%s freed %s at %s and got %s: %s", c.name, h.name, h.at, a.Status, a.Text)
		}
		h.freed = a != nil
		s.spans.Forget(h.at)
		switch {
		case a == nil:
			c.w.unknown++
			end()
		case len(a.Blocks) < 2: // it has no parts in other companies
			end()
		default: // drop the parts, and then tell the home that they are gone
			s.conclude(message.DROP, home, h.at, a.Txn, companiesOf(a.Blocks[1:]), timeout, func(bool) { end() })
		}
	})
}
