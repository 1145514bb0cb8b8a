package sim

import (
	"fmt"
	"slices"

	"dmalloc/internal/core/company/span"
	"dmalloc/message"
)

// client is a simulated user. It performs one operation at a time, and starts a new session after each crash. It remembers its
// allocations across crashes, because allocations do not belong to a session.
type client struct {
	w          *world
	name       string
	s          *session      // the current one; die replaces it
	freeSpace  []uint64      // the estimated free bytes, indexed by company
	left       int           // operations still to start
	busy       bool          // an operation is running
	abandon    func()        // records the running operation's outcome if the client crashes
	held       []*allocation // its own allocations, which it has not asked to free
	allocCount int           // how many allocations it has requested; numbers their names in the story

	// After a lease request, the client concentrates on that cell for a while, so that the lease is exercised.
	focus  int   // how many of its next operations use that cell
	leased *cell // the cell of its latest lease request
}

// newClient adds a client that will perform ops operations once it is started with workSoon.
func (w *world) newClient(name string, ops int) *client {
	c := &client{w: w, name: name, left: ops, s: w.newUser(name), freeSpace: make([]uint64, len(w.groups))}
	for i := range min(len(c.freeSpace), len(w.plan.Companies)) - 1 { // skips company 0, the directory
		c.freeSpace[i+1] = w.plan.Companies[i+1].Capacity
	}
	w.clients = append(w.clients, c)
	return c
}

// newUser returns a session whose requests are checked for SIM13, which forbids applying an abandoned request late.
func (w *world) newUser(name string) *session {
	s := w.newSession(name)
	s.user = true
	return s
}

// die crashes the client: it abandons the running operation and starts a new session.
func (c *client) die() {
	c.s.closed = true // the callbacks of its calls never run
	c.w.count(statClientCrashed)
	if c.busy && c.abandon != nil {
		c.w.unknown++
		c.abandon()
	}

	c.w.say("", "%s crashes and restarts", c.name)
	c.busy = false
	c.abandon = nil
	c.s = c.w.newUser(c.name)
	c.workSoon()
}

// workSoon schedules the next operation, if any remain.
func (c *client) workSoon() {
	if c.left <= 0 {
		return
	}
	s := c.s
	c.w.after(1+c.w.rng.Int64N(20), func() {
		if c.s == s && !c.busy && c.left > 0 { // a different session means that the client has crashed meanwhile
			c.left--
			c.work()
		}
	})
}

// begin marks the client as busy, and returns the function that ends the operation. If the client crashes before that, abandon
// is called to record the unknown outcome. abandon may be nil.
func (c *client) begin(abandon func()) (end func()) {
	s := c.s
	c.w.ops++
	c.busy = true
	c.abandon = abandon
	return func() {
		if c.s != s { // the client has crashed since the operation began
			return
		}
		c.busy = false
		c.abandon = nil
		c.workSoon()
	}
}

// timeout chooses the timeout of an operation.
func (c *client) timeout() int64 {
	// Without faults, every operation must finish (SIM8), so the client waits much longer.
	if c.w.faultFree {
		return finishTimeout / 2
	}
	if c.w.has(Impatient) {
		return 30 + c.w.rng.Int64N(200)
	}
	return 400 + c.w.rng.Int64N(1200)
}

// work starts one random operation.
func (c *client) work() {
	w := c.w
	switch {
	case w.has(Leases) && c.focus > 0:
		c.focus--
		c.useCell(c.leased)
	case w.has(Leases) && w.oneIn(3):
		c.useLease()
	case w.has(Bank) && w.bank.begun < maxTxns && w.bank.unknown < maxUnknownTxns && w.oneIn(3):
		c.useBank()
	case w.has(Edits) && w.oneIn(4):
		c.useEdits()
	default:
		c.useMemoryOrRegister()
	}
}

// useMemoryOrRegister starts an operation on a shared cell, on the client's own memory, or on a register.
func (c *client) useMemoryOrRegister() {
	w := c.w
	switch roll := w.rng.IntN(10); {
	case w.has(Wide) && roll%2 == 0: // the class Wide concentrates on allocations that span companies
		c.useOwn()
	case roll < 4 && len(w.shared) > 0:
		c.useCell(w.shared[w.rng.IntN(len(w.shared))])
	case roll < 7:
		c.useOwn()
	default:
		c.useRegister()
	}
}

// useRegister reads or writes a random register.
func (c *client) useRegister() {
	w := c.w
	id := registerAt(w.rng.IntN(numRegisters))
	value := uint64(0)
	if w.oneIn(2) {
		value = w.newValue()
	}
	c.register(id, value, c.timeout())
}

// register writes value to a register, or reads the register if value is 0.
func (c *client) register(id message.RegisterID, value uint64, timeout int64) {
	w := c.w
	r := record{about: id.String(), kind: opRead, call: w.stamp()} // the operation, for the check of linearizability (SIM1)
	if value != 0 {
		r.kind = opWrite
		r.in = value
	}

	var run *quorumRun
	recordUnknown := func() {
		// Only a write that may have taken effect needs a record. It first chooses its tag, which orders it among the register's
		// writes, and it cannot take effect before that.
		if run != nil && run.op.Chosen() && r.kind == opWrite {
			w.addRecord(r)
		}
	}
	end := c.begin(recordUnknown)

	w.say(r.about, "%s begins: %s", c.name, r.describe())
	run = c.s.runRegister(id, value, timeout, func(out uint64, ok bool) {
		if ok {
			r.ret = w.stamp()
			r.out = out
			w.addRecord(r)
			w.say(r.about, "%s completes: %s", c.name, r)
		} else {
			w.unknown++
			w.say(r.about, "%s gives up: %s", c.name, r.describe())
			recordUnknown()
		}
		end()
	})
}

// useOwn allocates, writes, reads or frees one of the client's own allocations. Here and below, the argument which selects an
// edge of an allocation: 0 is its first word, and 1 its last.
func (c *client) useOwn() {
	w := c.w
	if w.has(Wide) && w.oneIn(2) { // read an edge of any client's allocation instead
		if all := w.heldAllocations(); len(all) > 0 {
			c.visit(all[w.rng.IntN(len(all))], w.rng.IntN(2))
			return
		}
	}

	wantsAnother := len(c.held) == 0 || (len(c.held) < 4 && w.oneIn(3))
	if wantsAnother {
		c.allocate(c.chooseSize())
		return
	}

	h := c.held[w.rng.IntN(len(c.held))]
	switch roll := w.rng.IntN(5); {
	case w.has(Wide) && w.oneIn(2):
		c.freeOwn(h)
	case roll < 2:
		c.writeEdge(h, w.rng.IntN(2))
	case roll < 4:
		c.readEdge(h, w.rng.IntN(2), c.timeout())
	default:
		c.freeOwn(h)
	}
}

// chooseSize returns a size that is small, a few pages, or too large for any one company.
func (c *client) chooseSize() uint64 {
	w := c.w
	switch roll := w.rng.IntN(10); {
	case w.has(Wide) && roll < 5: // continue below, to choose a spanning allocation instead of a small one
	case roll < 5:
		return 16 + w.rng.Uint64N(300)
	case roll < 7:
		return message.PageSize * (1 + w.rng.Uint64N(3))
	}

	// Exceed every company's estimated free space, so that the allocation must span companies.
	pages := slices.Max(c.freeSpace)/message.PageSize + 1 + w.rng.Uint64N(3)
	return pages*message.PageSize - 40 // so the last block ends in the middle of a page
}

// allocate allocates a block for the client. If the client crashes meanwhile, the final audit allows for a leaked one.
func (c *client) allocate(size uint64) {
	w := c.w
	c.allocCount++
	name := fmt.Sprintf("%s's allocation %d", c.name, c.allocCount)
	w.say(name, "%s requests %d bytes", c.name, size)

	end := c.begin(func() { w.lostMallocs = append(w.lostMallocs, &allocation{size: size}) })
	c.malloc(size, c.timeout(), func(h *allocation) {
		if h != nil {
			h.name = name
			w.say(name, "%s receives %d bytes at %s: %s", c.name, size, h.at, describeBlocks(h.blocks))
			w.addAllocation(h)
			c.held = append(c.held, h)
		}
		end()
	})
}

func (c *client) freeOwn(h *allocation) {
	w := c.w
	c.held = slices.DeleteFunc(c.held, func(x *allocation) bool { return x == h })
	w.say(h.name, "%s frees %s at %s", c.name, h.name, h.at)
	end := c.begin(func() {})
	c.free(h, c.timeout(), end)
}

// bytesAt returns a request for an edge of an allocation, and the company that stores that edge. No allocation is so small that
// its two edges overlap.
func (h *allocation) bytesAt(which int, op message.Op) (message.CompanyID, *message.Message) {
	m := message.New(op)
	m.Size = 8
	if which == 0 || len(h.blocks) == 1 {
		home, _ := h.at.Company()
		m.Address = h.addressOf(which)
		return home, m
	}

	// The last word of a spanning allocation is in another company. There it is addressed by its place in that company's own
	// address range (Behind), and by the transaction that created the allocation.
	last := h.blocks[len(h.blocks)-1]
	m.Flags |= message.PartOf
	m.Txn = h.txn
	m.Address = last.Behind + message.Addr(lastWordOffset(last))
	return last.Company, m
}

// addressOf returns the user-visible address of the bytes that bytesAt selects.
func (h *allocation) addressOf(which int) message.Addr {
	if which == 0 {
		return h.at
	}
	last := h.blocks[len(h.blocks)-1]
	return h.at + message.Addr(h.size-last.Size+lastWordOffset(last))
}

// lastWordOffset returns the offset of the last aligned word that fits in a block.
func lastWordOffset(b message.Block) uint64 { return (b.Size - 8) &^ 7 }

// access reads or writes 8 bytes at an address. It routes the request by the client's cached block lists, which say where the
// blocks of spanning allocations are stored, and it follows redirects. try counts the previous attempts.
func (c *client) access(a message.Addr, request message.Message, timeout int64, try int, end func(*message.Message)) {
	s := c.s
	p, ok := s.spans.Find(a) // p.Company stores the address at p.Backing, and p.Left bytes remain in that block
	if !ok {                 // no cached list covers the address, so ask the company whose range contains it
		p.Backing = a
		p.Company, _ = a.Company()
	}
	if ok && p.Left < 8 { // the word would cross the end of the block, so the cached list is stale
		s.spans.Forget(a)
		c.access(a, request, timeout, try+1, end)
		return
	}

	m := new(request)
	p.Address(m) // fills in the address and related fields of m
	until := c.w.now + timeout
	s.do(p.Company, m, timeout, func(answer *message.Message, _ bool) {
		redirected := answer != nil && c.learnPlacement(a, p, answer)
		if redirected && try < 4 {
			c.w.count(statRedirected)
			c.access(a, request, until-c.w.now, try+1, end)
			return
		}
		end(answer)
	})
}

// learnPlacement updates the cached block lists from a reply, and reports whether the request must be sent again.
func (c *client) learnPlacement(a message.Addr, p span.Place, answer *message.Message) (again bool) {
	old := c.s.spans
	again = c.s.spans.Heard(a, p, answer) // a redirect has the status Elsewhere
	if c.w.cfg.planted == staleBlockLists && answer.Status == message.Elsewhere && old.Len() > 0 {
		c.s.spans = old // the planted bug discards the update
	}
	return again
}

// writeEdge writes a new value to an edge of an allocation.
func (c *client) writeEdge(h *allocation, which int) {
	w := c.w
	value := w.newValue()
	write := message.New(message.WRITE)
	write.Size = 8
	write.Data = encodeWord(value)

	e := &h.edges[which]
	e.tried = append(e.tried, value)                             // other clients may read any of these; see visit
	recordUnknown := func() { e.maybe = append(e.maybe, value) } // the writes with an unknown outcome
	w.say(h.name, "%s writes %d to the %s of %s", c.name, value, edgeName(which), h.name)
	c.accessEdge(h, which, write, c.timeout(), recordUnknown, func([]byte) { e.value = value })
}

// accessEdge runs a read or write of an edge word. It calls done with the reply's data, or unknown if the client gets no reply.
func (c *client) accessEdge(
	h *allocation,
	which int,
	m *message.Message,
	timeout int64,
	unknown func(),
	done func(data []byte),
) {
	end := c.begin(unknown)
	// The argument 0 is the number of previous attempts.
	c.access(h.addressOf(which), *m, timeout, 0, func(a *message.Message) {
		switch {
		case a == nil:
			c.w.unknown++
			unknown()
		case h.freeRequested: // another client has freed it, so its addresses may have been reallocated and any reply is valid
		case a.Status != message.Done:
			c.w.fail("SIM9", h.name, "%s sent %s for %s at %s and got %s: %s", c.name, m.Op, h.name, h.at, a.Status, a.Text)
		default:
			done(a.Data)
		}
		end()
	})
}

func edgeName(which int) string { return [...]string{"begin", "end"}[which] }

// readEdge checks that an edge word holds what the client wrote, or zero (SIM7). It also accepts the value of a write with an
// unknown outcome, either to this word (e.maybe) or to a freed allocation whose address it may have reused (w.lateWrites).
func (c *client) readEdge(h *allocation, which int, timeout int64) {
	w := c.w
	e := &h.edges[which]
	c.accessEdge(h, which, readWord(), timeout, func() {}, func(data []byte) {
		got := decodeWord(data)
		explained := got == e.value || slices.Contains(e.maybe, got) || slices.Contains(w.lateWrites, got)
		if !explained {
			w.fail("SIM7", h.name,
				"%s read %d from the %s of %s at %s, but the last acknowledged write was %d and the writes with unknown outcome were %v",
				c.name, got, edgeName(which), h.name, h.at, e.value, e.maybe)
		}
	})
}

func readWord() *message.Message {
	m := message.New(message.READ)
	m.Size = 8
	return m
}

// heldAllocations returns the unshared allocations that clients hold.
func (w *world) heldAllocations() []*allocation {
	freedOrShared := func(h *allocation) bool { return h.freeRequested || h.shared }
	return slices.DeleteFunc(slices.Clone(w.allocations), freedOrShared)
}

// visit reads an allocation that another client may hold, and may free concurrently.
func (c *client) visit(h *allocation, which int) {
	w := c.w
	w.say(h.name, "%s reads the %s of %s", c.name, edgeName(which), h.name)
	c.accessEdge(h, which, readWord(), c.timeout(), func() {}, func(data []byte) {
		got := decodeWord(data)
		explained := got == 0 || slices.Contains(h.edges[which].tried, got) || slices.Contains(w.lateWrites, got)
		if !explained {
			w.fail("SIM7", h.name, "%s read %d from the %s of %s at %s, but no client wrote that value there",
				c.name, got, edgeName(which), h.name, h.at)
		}
	})
}
