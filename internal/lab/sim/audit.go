package sim

import (
	"bytes"
	"cmp"
	"slices"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// addAllocation records an allocation that a client has received, and checks that it overlaps no other (SIM3).
func (w *world) addAllocation(h *allocation) {
	for _, x := range w.allocations {
		if x.freeRequested { // the free may have been applied, so the addresses may be in use again
			continue
		}
		if overlap(h.at, h.size, x.at, x.size) {
			w.fail("SIM3", h.name, "%d bytes at %s of %s overlap %d bytes at %s of %s", h.size, h.at, h.name, x.size, x.at, x.name)
		}
		for _, b := range h.blocks {
			for _, y := range x.blocks {
				// Behind is the address at which a block is stored in its company.
				if b.Company == y.Company && overlap(b.Behind, b.Size, y.Behind, y.Size) {
					w.fail("SIM3", h.name, "%d bytes at %s of %s share storage with %d bytes at %s of %s",
						b.Size, b.Behind, h.name, y.Size, y.Behind, x.name)
				}
			}
		}
	}
	w.allocations = append(w.allocations, h)
}

// audit reads everything once more, frees everything, and checks that nothing is left.
func (w *world) audit() {
	c := w.newClient("the auditor", 0) // it starts no random operations

	// The shared document: the devices must catch up with it.
	if w.faults&Documents != 0 {
		if !w.drain() { // abandoned edits may still arrive
			return
		}
		w.doc.healed = w.now // their time limit starts again
		if !w.settle("delivering the document to devices") {
			return
		}
		w.doc.checkFinal()
	}

	// The cells and the registers: a final read of each joins its history.
	final := map[*cell]uint64{}
	for _, x := range w.shared {
		c.cell(x, record{about: x.name, kind: opRead}, finishTimeout/2)
		if !w.settle("the final read") {
			return
		}
		final[x] = w.history[len(w.history)-1].out // the result of the read that has just completed
	}
	for i := range numRegisters {
		c.register(registerAt(i), 0, finishTimeout/2) // the value 0 selects a read
		if !w.settle("the final read") {
			return
		}
	}
	w.checkCounters(final)

	// The bank: one transaction reads all accounts.
	if w.faults&Bank != 0 {
		d := &bankTxn{c: c}
		d.readAll()
		d.start(finishTimeout / 2)
		if !w.settle("the final read of the accounts") {
			return
		}
		w.closeBank(c)
		if !w.settle("closing the bank") {
			return
		}
	}

	// The documents that clients have edited. checkEdits also removes them.
	if w.faults&Edits != 0 {
		if !w.drain() { // abandoned edits may still arrive
			return
		}
		w.checkEdits(c)
		if !w.settle("the final read of the documents") {
			return
		}
	}

	if w.faults&Documents != 0 {
		c.dropKeys(w.doc.company, c.begin(nil), documentKey, []byte(reserveKey))
		if !w.settle("removing the document") {
			return
		}
	}

	w.checkCachedWrites()

	// The clients' own allocations must hold what was written to their first and last words.
	for _, h := range w.heldAllocations() {
		for which := range h.edges {
			c.readEdge(h, which, finishTimeout/2)
			if !w.settle("the final read") {
				return
			}
		}
	}

	w.checkSameState()
	w.freeAll(c)
}

// dropKeys removes keys of a company, and then calls end.
func (c *client) dropKeys(id message.CompanyID, end func(), keys ...[]byte) {
	m := message.New(message.CHANGE)
	for _, key := range keys {
		m.Data = message.AppendItem(m.Data, &message.Item{Kind: message.DropKey, Key: key})
	}
	c.s.do(id, m, noTimeout, func(*message.Message, bool) { end() })
}

// drainTime is longer than an abandoned request can stay in flight.
const drainTime = 4_000

// drain lets abandoned requests arrive. A MALLOC takes effect when it is applied, even if its client gave up long before.
func (w *world) drain() bool {
	return w.runUntil(w.now+drainTime) && w.run(w.clusterIdle)
}

// freeAll frees the allocations that clients hold and those of unanswered mallocs. No others may exist (SIM5).
func (w *world) freeAll(c *client) {
	if !w.drain() {
		return
	}

	lost := slices.Clone(w.lostMallocs) // the mallocs with an unknown outcome; each explains at most one allocation
	for _, x := range w.liveExtents() {
		h := w.allocationAt(x)
		if h == nil {
			// No client knows of this allocation, so it must come from an unanswered malloc. Only the size of those is known.
			i := slices.IndexFunc(lost, func(l *allocation) bool { return l.size == x.Size })
			if i < 0 {
				w.fail("SIM5", w.companyName(x.HomeCompany),
					"%d bytes at %s are allocated, but no client holds them, and no unanswered malloc has that size", x.Size, x.Address)
				return
			}
			lost = slices.Delete(lost, i, i+1)
			h = &allocation{name: "an orphaned allocation", size: x.Size, at: x.Address}
		} else if h.size != x.Size {
			w.fail("SIM5", h.name, "%s at %s has %d bytes, but %d were requested", h.name, h.at, x.Size, h.size)
			return
		}

		c.free(h, finishTimeout/2, c.begin(nil))
		if !w.settle("freeing all allocations") {
			return
		}
	}

	for _, h := range w.allocations {
		if !h.freeRequested {
			w.fail("SIM5", h.name, "%s at %s is held by a client, but is not allocated", h.name, h.at)
		}
	}
	w.checkEmpty()
}

// liveExtents lists the allocations in all companies. The cluster must be idle.
func (w *world) liveExtents() (all []company.Extent) {
	for _, g := range w.groups[1:] { // group 0 is the directory
		for o := range g.replicas {
			for _, x := range o.heap.Extents(0, 1<<20) { // the limit is high enough to list all
				if x.State == message.Allocated {
					all = append(all, x)
				}
			}
			break // all replicas are equal, so one is enough
		}
	}
	return all
}

// allocationAt returns the client's record of the allocation x, or nil if there is none. Addresses are reused, so several
// records may match. It prefers one that a client still holds, and otherwise takes the first of the same size whose free has an
// unknown outcome.
func (w *world) allocationAt(x company.Extent) *allocation {
	var found *allocation
	for _, h := range w.allocations {
		if h.at != x.Address || h.freed {
			continue
		}
		held := !h.freeRequested
		firstOfSameSize := found == nil && h.size == x.Size
		if held || firstOfSameSize {
			found = h
		}
	}
	return found
}

// checkSameState compares the owners of each company byte by byte, and checks each owner's own invariants (SIM4).
func (w *world) checkSameState() {
	for _, g := range w.groups {
		var first []byte
		for o := range g.replicas {
			var b bytes.Buffer
			_, _ = o.state().WriteTo(&b) // a bytes.Buffer does not fail

			verify := o.heap.Verify
			if g.id == 0 { // the directory
				verify = o.dir.Check
			}
			switch err := verify(); {
			case err != nil:
				w.fail("SIM4", "", "company %s on node %s: %v", g.id, o.n.id, err)
			case first == nil:
				first = b.Bytes()
			case !bytes.Equal(first, b.Bytes()):
				w.fail("SIM4", "", "node %s differs from the previous owner in its state of company %s after entry %d",
					o.n.id, g.id, o.applied)
			}
		}
	}
}

// checkEmpty checks that all owners of the heap's companies are empty, consistent and equal. It compares their status reports,
// which is cheaper than comparing snapshots.
func (w *world) checkEmpty() {
	for _, g := range w.groups[1:] {
		first := ""
		for o := range g.replicas {
			if s := o.heap.Status(); s.Used != 0 || s.Count != 0 || len(o.heap.Extents(0, 1)) > 0 {
				w.fail("SIM5", w.companyName(g.id), "everything was freed, but node %s still has %d bytes in %d allocations of company %s",
					o.n.id, s.Used, s.Count, g.id)
			}
			if err := o.heap.Verify(); err != nil {
				w.fail("SIM4", "", "company %s on node %s: %v", g.id, o.n.id, err)
			}
			if n := len(o.heap.AllLeases()); n > 0 {
				w.fail("SIM5", w.companyName(g.id), "everything was freed, but company %s still has %d leases", g.id, n)
			}

			summary := o.heap.String()
			first = cmp.Or(first, summary)
			if summary != first {
				w.fail("SIM4", "", "node %s differs from the previous owner in its reported status of company %s after entry %d",
					o.n.id, g.id, o.applied)
			}
		}
	}
}
