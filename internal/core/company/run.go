package company

import (
	"slices"
	"sort"

	"dmalloc/block"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/message"
)

// This file implements runs (section 11 of package message): blocks that the company preallocates for a node, which hands them out
// locally and reports that later. docs/design/preallocation.md has the rules RUN1 to RUN8.
//
//	RUN     creates a run, and opens its first blocks. The node may hand out only open blocks, and only in address order.
//	CLAIM   reports how many blocks the node has handed out, which become ordinary allocations. It also opens further blocks,
//	        or closes open ones that the node did not need.
//	SETTLE  ends a run, or all runs of a node's session, and frees the blocks that were not handed out.
//
// In all three, the message's Final is the node. A block is claimed once the node has reported handing it out, and the messages
// call the number of such blocks Allocated. The blocks of a run are thus in three groups, which their records' marks show too:
//
//	             claimed       open              closed
//	run.blocks   [:next]       [next:end]        [end:]
//	mark         noMark        open or dropped   preallocated
//
// The company cannot tell whether an open block has an owner, so it treats the block as allocated. Opening only a few at a time
// bounds what leaks if the node dies without a last report.

// mark is the state of a block of a run. Ordinary records have noMark.
type mark uint8

const (
	noMark       mark      = iota
	preallocated           // zero and without an owner: the node may not hand it out yet
	open                   // the node may have handed it out, so every operation but FREE treats it as allocated
	dropped                // freed while open; its address becomes free when it is claimed or the run ends
	lastMark     = dropped // the highest mark that a snapshot stores in a record
	// unconfirmed is an allocation that waits for its name (TAG2). It belongs to no run, and snapshots store it with the tags.
	unconfirmed = lastMark + 1
)

// runSilenceTimeout is for how many milliseconds of the company's clock FREE of an open block waits for a report from its node.
const runSilenceTimeout = 1000

// run is a set of blocks preallocated for a node. It is immutable, because snapshots share it.
type run struct {
	node       message.NodeID
	number     uint64   // identifies the run; from Company.lastRun
	session    uint64   // the node's process that hands out the blocks
	size       uint64   // the size of each block
	blocks     []uint32 // their positions, in the order in which they are handed out
	next       int      // blocks[:next] are claimed, and no longer part of the run
	end        int      // blocks[next:end] are open
	lastReport uint64   // the company's clock when the node last reported on the run
	lastClaim  uint64   // the sequence number of the last applied CLAIM
}

func runLess(a, b *run) bool {
	if a.node != b.node {
		return a.node < b.node
	}
	return a.number < b.number
}

// settledSession is the latest session of a node whose runs have been settled.
type settledSession struct {
	node    message.NodeID
	session uint64
}

func settledLess(a, b settledSession) bool { return a.node < b.node }

// settledTo returns the latest settled session of a node, or 0.
func (c *Company) settledTo(node message.NodeID) uint64 {
	s, _ := c.settled.Get(settledSession{node: node})
	return s.session
}

// runOf finds a run of a node in a session.
func (c *Company) runOf(node message.NodeID, session, number uint64) (*run, bool) {
	x, ok := c.runs.Get(&run{node: node, number: number})
	if !ok || x.session != session {
		return nil, false
	}
	return x, true
}

// runsOf lists the runs of a node.
func (c *Company) runsOf(node message.NodeID) (all []*run) {
	ordered.AscendFrom(c.runs, &run{node: node}, func(x *run) bool {
		if x.node == node {
			all = append(all, x)
		}
		return x.node == node
	})
	return all
}

// runAt returns the run that contains the unclaimed block at a position, or nil.
func (c *Company) runAt(at uint32) (found *run) {
	ordered.Ascend(c.runs, func(x *run) bool {
		if i, ok := slices.BinarySearch(x.blocks, at); ok && i >= x.next {
			found = x
		}
		return found == nil
	})
	return found
}

// setMark changes the mark of a record, and updates the allocation count.
func (c *Company) setMark(e *entry, r record, to mark) {
	wasAllocation := r.isAllocation()
	r.mark = to
	c.records.ReplaceOrInsert(r)

	isAllocation := r.isAllocation()
	if isAllocation && !wasAllocation {
		c.count++
	} else if wasAllocation && !isAllocation {
		c.count--
		c.tags.End(r.at) // removes its name
	}
	e.Changed = append(e.Changed, c.addr(r.at))
}

// checkRun validates the arguments of RUN, CLAIM and SETTLE.
func (Config) checkRun(m *message.Message) *Result {
	run, claim := m.RunRequest(), m.ClaimRequest() // all three operations have the session in the same field
	if m.Final >= message.MaxNodes || run.Session == 0 {
		return wrong("%s for node %s in session %d: only a node has runs, in the session that it is in", m.Op, m.Final, run.Session)
	}

	switch m.Op {
	case message.RUN:
		validSize := run.BlockSize > 0 && run.BlockSize <= message.MaxRunSize
		validCount := run.Count > 0 && run.Count <= message.MaxRun
		if !validSize || !validCount {
			return wrong("a run of %d blocks of %d bytes; 1 to %d blocks of 1 to %d bytes are possible",
				run.Count, run.BlockSize, message.MaxRun, message.MaxRunSize)
		}
	case message.CLAIM:
		validRange := claim.Allocated <= claim.End && claim.End <= message.MaxRun
		if claim.Run == 0 || m.Index == 0 || !validRange { // Index numbers the node's CLAIMs, from 1
			return wrong("CLAIM of run %d says that %d blocks are handed out, and opens %d", claim.Run, claim.Allocated, claim.End)
		}
	}
	return nil
}

// fencedRun returns the refusal for a session that is settled or does not have the run: RUN4.
func (c *Company) fencedRun(m *message.Message) Result {
	return refuse(message.Fenced, "%s from node %s in session %d arrived too late: company %s has already reclaimed its preallocated blocks; nothing was changed",
		m.Op, m.Final, m.Value, c.cfg.ID)
}

// preallocate applies RUN. It takes the blocks one at a time by best fit, so they fill existing holes.
func (c *Company) preallocate(e *entry, m *message.Message) Result {
	q := m.RunRequest()
	if q.Session <= c.settledTo(m.Final) {
		return c.fencedRun(m)
	}
	if len(c.runsOf(m.Final)) >= message.MaxRuns {
		return refuse(message.Busy, "node %s has reached its limit of %d preallocated runs in company %s; nothing was changed",
			m.Final, message.MaxRuns, c.cfg.ID)
	}

	// A run takes at most a quarter of the remaining capacity: RUN8.
	footprint := block.Footprint(q.BlockSize)
	available := min(c.bytesLeft(), c.leftByKeys(e.rules)) // the keys of tables take capacity too
	limit := min(q.Count, available/footprint/4)
	x := &run{node: m.Final, session: q.Session, size: q.BlockSize, lastReport: c.clock}
	for uint64(len(x.blocks)) < limit && c.fits(e, q.BlockSize) {
		a, ok := c.takeAddresses(q.BlockSize)
		if !ok {
			break
		}
		r := record{at: c.at(a), state: message.Allocated, mark: preallocated, size: q.BlockSize, serial: c.issueSerial(e)}
		c.insertRecord(r, nil)
		x.blocks = append(x.blocks, r.at)
	}

	// Best fit returns the blocks in any order, but the node hands them out in address order: RUN1.
	slices.Sort(x.blocks)

	// The reply lists the blocks in at most message.MaxBlocks extents. Give back the last blocks until they fit.
	for n := len(x.blocks); n > 0 && len(c.runExtents(x)) > message.MaxBlocks; n-- {
		r, _ := c.recordAt(x.blocks[n-1])
		c.removeRecord(r)
		x.blocks = x.blocks[:n-1]
	}
	if len(x.blocks) == 0 {
		return c.outOfMemory(e, q.BlockSize)
	}

	// Number the run, and open its first blocks.
	// Log indexes keep growing across a restore, and so do run numbers. The node takes the number for the serial of the blocks.
	c.lastRun = max(c.lastRun+1, e.index, e.serial)
	x.number = c.lastRun
	x.end = min(len(x.blocks), message.MaxOpen)
	for i, at := range x.blocks {
		r, _ := c.recordAt(at)
		if i < x.end {
			c.setMark(e, r, open)
		} else {
			e.Changed = append(e.Changed, c.addr(at)) // report the new block, as setMark does for an open one
		}
	}
	c.runs.ReplaceOrInsert(x)

	c.log(e, m, c.addr(x.blocks[0]), uint64(len(x.blocks))*q.BlockSize)
	a := c.runResult(x)
	a.Address = c.addr(x.blocks[0])
	a.Blocks = c.runExtents(x)
	return a
}

// runExtents returns a run's blocks, with adjacent ones merged. The sizes are footprints.
func (c *Company) runExtents(x *run) (all []message.Block) {
	f := block.Footprint(x.size)
	for _, at := range x.blocks {
		a := c.addr(at)
		if n := len(all) - 1; n >= 0 && all[n].Address+message.Addr(all[n].Size) == a {
			all[n].Size += f
			continue
		}
		all = append(all, message.Block{Address: a, Size: f, Company: c.cfg.ID, Behind: a})
	}
	return all
}

// runResult describes a run to its node.
func (c *Company) runResult(x *run) Result {
	return WithView(Result{}, message.RunReply{
		Run:       x.number,
		Count:     uint64(len(x.blocks)),
		Allocated: uint64(x.next),
		End:       uint64(x.end),
	})
}

// claim applies CLAIM: the node has handed out the blocks below Allocated, and asks to open those below End, within RUN3's limit.
func (c *Company) claim(e *entry, m *message.Message) Result {
	q := m.ClaimRequest()
	x, ok := c.runOf(m.Final, q.Session, q.Run)
	if !ok {
		return c.fencedRun(m)
	}
	// The node numbers its CLAIMs in m.Index. An abandoned one that arrives late could close blocks that were opened since (RUN1).
	if m.Index <= x.lastClaim {
		return c.runResult(x)
	}
	if q.Allocated > uint64(x.end) {
		return *wrong("node %s claims %d blocks of run %d, of which it could hand out %d", m.Final, q.Allocated, q.Run, x.end)
	}

	claimed := *x // a copy, because runs are immutable
	claimed.lastClaim = m.Index
	advanced, refused := c.advanceRun(e, m, &claimed, int(q.Allocated), int(q.End))
	if refused != nil {
		return *refused
	}
	return c.runResult(advanced)
}

// advanceRun marks the blocks below n as claimed, opens those in [n, end), and closes the rest. It stores and returns a new run,
// and leaves x unchanged.
func (c *Company) advanceRun(e *entry, m *message.Message, x *run, n, end int) (*run, *Result) {
	// Claims cannot be taken back, and at most message.MaxOpen blocks may be open: RUN3.
	n = max(n, x.next)
	end = min(max(end, n), n+message.MaxOpen, len(x.blocks))
	if refused := c.checkClosable(e, m, x, end); refused != nil {
		return nil, refused
	}
	c.claimBlocks(e, m, x, n)

	// The blocks between the old and the new end are opened if the end moves forward, and closed if it moves back.
	for i := max(n, min(end, x.end)); i < max(end, x.end); i++ {
		r, _ := c.recordAt(x.blocks[i])
		if i < end {
			c.setMark(e, r, open)
		} else {
			// A client may have written to the block while it was open, and a closed block must be zero: RUN6.
			c.pages.Zero(c.off(c.addr(r.at)), block.Footprint(r.size))
			c.setMark(e, r, preallocated)
		}
	}

	advanced := *x
	advanced.next = n
	advanced.end = end
	advanced.lastReport = c.clock
	if n == len(advanced.blocks) { // all blocks are claimed, so the run is over
		c.runs.Delete(x)
	} else {
		c.runs.ReplaceOrInsert(&advanced)
	}
	return &advanced, nil
}

// checkClosable refuses to close the open blocks from end on if a prepared transaction has locked them, or if they are written and
// leased (RUN6). Closing zeroes a block, which counts as a write only if the block is not zero already.
func (c *Company) checkClosable(e *entry, m *message.Message, x *run, end int) *Result {
	// The argument true makes every lock on the block conflict.
	for i := max(end, x.next); i < x.end && e.rules.locksKeepRunBlocks; i++ {
		if refused := c.checkByteLocks(m, c.off(c.addr(x.blocks[i])), x.size, forChanging); refused != nil {
			return refused
		}
	}

	// Leases matter only for blocks that have been written to. checkWritable gets a copy of m without its Token.
	if c.leases.Len() == 0 {
		return nil
	}
	q := *m
	q.Token = 0 // in m it is a run number, which checkWritable would take for a lease token
	p := make([]byte, block.Footprint(x.size))
	for i := max(end, x.next); i < x.end; i++ {
		off := c.off(c.addr(x.blocks[i]))
		c.pages.ReadAt(off, p)
		written := slices.ContainsFunc(p, func(b byte) bool { return b != 0 })
		if written {
			if refused := c.checkWritable(&q, off, uint64(len(p))); refused != nil {
				return refused
			}
		}
	}
	return nil
}

// claimBlocks turns the blocks below n into ordinary allocations, and frees the addresses of those that were dropped.
func (c *Company) claimBlocks(e *entry, m *message.Message, x *run, n int) {
	var bytes uint64
	for _, at := range x.blocks[x.next:max(n, x.next)] {
		r, _ := c.recordAt(at)
		if r.mark == dropped {
			c.removeRecord(r)
			e.Changed = append(e.Changed, c.addr(at))
			continue
		}
		bytes += r.size
		c.setMark(e, r, noMark)
	}

	if bytes > 0 {
		q := message.Message{Op: message.CLAIM} // logged as a CLAIM, even if m is a SETTLE or a FREE
		c.log(e, &q, c.addr(x.blocks[x.next]), bytes)
	}
}

// clampAllocated limits a node's count of the blocks that it has handed out to what is possible: all claimed blocks, and at most the
// open ones too.
func (x *run) clampAllocated(reported uint64) int {
	n := int(min(reported, message.MaxRun))
	return min(max(n, x.next), x.end)
}

// settle applies SETTLE, which ends one run, or all runs of a node up to a session. It returns the bytes freed in Value.
func (c *Company) settle(e *entry, m *message.Message) Result {
	q := m.ClaimRequest()
	if q.Run == 0 { // no single run is named
		return c.settleSessions(e, m)
	}

	x, ok := c.runOf(m.Final, q.Session, q.Run)
	if !ok {
		return c.fencedRun(m)
	}
	n := x.clampAllocated(q.Allocated)
	if refused := c.checkClosable(e, m, x, n); refused != nil {
		return *refused
	}
	return Result{Value: c.endRun(e, m, x, n)}
}

// settleSessions ends all runs of a node up to a session, or none if one cannot be closed. Those sessions get no further runs.
func (c *Company) settleSessions(e *entry, m *message.Message) Result {
	q := m.SettleAllRequest()
	reported := map[uint64]uint64{} // the number of blocks handed out, by run; each of m.Blocks encodes one such count
	for _, b := range m.Blocks {
		reported[b.RunCount().Run] = b.RunCount().Allocated
	}
	// allocated returns how many blocks of a run count as handed out. If q.Counted is set, the request has a count for each run
	// that the session q.Session knew of. It never has counts for earlier sessions.
	allocated := func(x *run) int {
		n, ok := reported[x.number]
		switch {
		case !q.Counted || x.session < q.Session: // without a count, assume that all open blocks were handed out: RUN5
			return x.end
		case ok:
			return x.clampAllocated(n)
		}
		return x.next // the node never learned of the run
	}

	all := slices.DeleteFunc(c.runsOf(m.Final), func(x *run) bool { return x.session > q.Session })
	for _, x := range all {
		if refused := c.checkClosable(e, m, x, allocated(x)); refused != nil {
			return *refused
		}
	}

	var freed uint64
	for _, x := range all {
		freed += c.endRun(e, m, x, allocated(x))
	}
	if q.Session > c.settledTo(m.Final) {
		c.settled.ReplaceOrInsert(settledSession{m.Final, q.Session})
	}
	return Result{Value: freed}
}

// endRun ends a run of which n blocks were handed out, and returns the number of bytes freed.
func (c *Company) endRun(e *entry, m *message.Message, x *run, n int) (freed uint64) {
	c.claimBlocks(e, m, x, n)
	for _, at := range x.blocks[max(n, x.next):] {
		r, _ := c.recordAt(at)
		c.removeRecord(r)
		e.Changed = append(e.Changed, c.addr(at))
		freed += r.size
	}

	c.runs.Delete(x)
	if freed > 0 {
		c.log(e, m, c.addr(x.blocks[max(n, x.next)]), freed)
	}
	return freed
}

// claimFromFree applies the CLAIM that a FREE from the run's node carries: RUN7.
func (c *Company) claimFromFree(e *entry, m *message.Message) {
	q := m.FreeRequest()
	if x, ok := c.runOf(m.Final, q.Session, q.Run); ok && q.Allocated <= uint64(x.end) {
		_, _ = c.advanceRun(e, m, x, int(q.Allocated), x.end) // closes no blocks, so it cannot be refused
	}
}

// checkReportOverdue refuses to free an open block until its node's report is overdue. Until then the node can be expected to
// report whether it has handed the block out: RUN7.
func (c *Company) checkReportOverdue(r record) *Result {
	if x := c.runAt(r.at); x != nil && c.clock-x.lastReport <= runSilenceTimeout {
		return new(refuse(message.Busy, "node %s has not yet reported whether it allocated %s; nothing was changed; try again",
			x.node, c.addr(r.at)))
	}
	return nil
}

// dropOpen frees an open block. It erases the bytes but keeps the address, because the run's node may still hand the block out: RUN7.
func (c *Company) dropOpen(e *entry, r record) {
	c.pages.Zero(c.off(c.addr(r.at)), block.Footprint(r.size))
	c.setMark(e, r, dropped)
}

// Run describes a run, so that a leader can settle the runs of processes that have died.
type Run struct {
	Node    message.NodeID
	Session uint64
	Number  uint64
	Size    uint64 // the size of each block
	Blocks  int    // unclaimed blocks
	Open    int    // how many of those are open
}

// Runs lists all runs by node and number.
func (c *Company) Runs() (all []Run) {
	ordered.Ascend(c.runs, func(x *run) bool {
		all = append(all, Run{
			Node:    x.node,
			Session: x.session,
			Number:  x.number,
			Size:    x.size,
			Blocks:  len(x.blocks) - x.next,
			Open:    x.end - x.next,
		})
		return true
	})
	return all
}

// verifyRuns checks that the runs agree with the marks of their blocks.
func (c *Company) verifyRuns() (err error) {
	marked, listed := 0, 0
	ordered.Ascend(c.records, func(r record) bool {
		if r.mark != noMark && r.mark != unconfirmed {
			marked++
		}
		return true
	})

	ordered.Ascend(c.runs, func(x *run) bool {
		fromFuture := x.number > c.lastRun || x.lastReport > c.clock
		validOpenRange := x.next <= x.end && x.end-x.next <= message.MaxOpen && x.end <= len(x.blocks)
		exhausted := x.next >= len(x.blocks)
		if fromFuture || x.session <= c.settledTo(x.node) || !validOpenRange || exhausted {
			err = defect("RUN4: run %d of node %s in session %d has %d blocks, open from %d to %d",
				x.number, x.node, x.session, len(x.blocks), x.next, x.end)
			return false
		}

		if !sort.SliceIsSorted(x.blocks, func(i, j int) bool { return x.blocks[i] < x.blocks[j] }) {
			err = defect("RUN1: the blocks of run %d are not in order", x.number)
		}
		for i, at := range x.blocks[x.next:] {
			r, ok := c.recordAt(at)
			plainBlock := r.size == x.size && r.state == message.Allocated && !r.isHome
			isOpen := r.mark == open || r.mark == dropped
			shouldBeOpen := i+x.next < x.end
			if !ok || !plainBlock || r.mark == noMark || isOpen != shouldBeOpen {
				err = defect("RUN1: block %d of run %d at %s does not match its record", i+x.next, x.number, c.addr(at))
			}
			listed++
		}
		return err == nil
	})

	if err == nil && marked != listed {
		err = defect("RUN1: %d blocks are marked as preallocated, but the runs list %d", marked, listed)
	}
	return err
}
