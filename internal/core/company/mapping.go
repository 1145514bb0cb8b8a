package company

import (
	"encoding/json"

	"dmalloc/internal/core/leases"
	"dmalloc/internal/core/programs/coherence"
	"dmalloc/message"
)

// This file implements allocations that programs have mapped (section 21 of package message). internal/core/programs/coherence
// computes the changes of a mapping; this file checks them against the rest of the company, and stores them.
//
// The members of a mapping are the nodes whose programs use it, and the mapping is attended while one of them is present. Its home is
// the member that grants pages to the others, so here the word means a node, not a company. The company lends pages in groups called
// units. A unit's loan says whether programs may have copies of it (LentToRead), or newer data than the company (LentToWrite).
//
// Mapping.Token tells a mapping from earlier ones at the same address. Mapping.Epoch grows when its members change, which makes
// the steps of a former home fail. A member whose lease has expired is absent. Its programs may still run, so the mapping lists
// it in Awaited, and does not end until the member has joined again or a user has closed the mapping.
//
// A scratch mapping is the heap of a parallel program (a job). Its pages are saved only on request, and heap snapshots omit it.
//
//	MAP1  Only the mapping's home may read a unit that is lent for writing, or change a unit that is lent at all.
//	MAP2  A loan conflicts with leases and prepared transactions in the same way as a lease.
//	MAP3  An allocation is not freed while a member of its mapping is present.

// A refusal that a mapping causes says in its Value what must happen before the request can succeed, so that the leader can bring
// that about (package lessor). Normally the Value is the strongest message.Loan that the request tolerates, and the programs must
// return stronger ones. Closing is the Value if that is not enough, and the mapping must be closed.
const Closing = uint64(message.LentToWrite) + 1

const (
	maxStep    = 1 << 10   // bytes of an encoded MapStep
	maxMapping = 512 << 10 // bytes of an encoded Mapping
)

// Mapping returns the mapping that contains a, or nil. The caller may keep it, but must not change it.
func (c *Company) Mapping(a message.Addr) (found *message.Mapping) {
	if c.maps.Len() == 0 {
		return nil
	}
	c.maps.Overlapping(a, 1, func(x *message.Mapping) bool {
		found = x
		return false
	})
	return found
}

// Mappings lists all mappings in address order.
func (c *Company) Mappings() (all []*message.Mapping) {
	c.maps.Each(0, func(x *message.Mapping) bool {
		all = append(all, x)
		return true
	})
	return all
}

// Needs reports whether an operation needs the contents of a mapping in its range. All do, except that a heap snapshot (SNAP)
// omits scratch mappings, which are the heaps of jobs, and that the pages of a sparse mapping are not those of its allocation.
func Needs(op message.Op, x *message.Mapping) bool {
	omitted := op == message.SNAP && x.Scratch()
	return !omitted && !x.Sparse()
}

// checkLoans refuses access to n bytes at off if any has a stronger loan than maxLoan: MAP1. The refusal has their range. From
// the weakest to the strongest, the loans are NotLent, LentToRead and LentToWrite.
func (c *Company) checkLoans(op message.Op, off, n uint64, maxLoan message.Loan) (refused *Result) {
	if c.maps.Len() == 0 {
		return nil
	}

	// RecallSatisfied reports whether none of the units has a loan that is stronger than maxLoan.
	a := c.cfg.Base + message.Addr(off)
	c.maps.Overlapping(a, n, func(x *message.Mapping) bool {
		first, end := x.UnitsOf(a, n)
		if Needs(op, x) && !coherence.RecallSatisfied(x, message.Recall{First: first, End: end, Loan: maxLoan}) {
			refused = c.mappingConflict(op, x, uint64(maxLoan))
			refused.Address = a
			refused.Size = n
		}
		return refused == nil
	})
	return refused
}

// mappingConflict returns the refusal for an operation that must wait for the mapping x. need is the strongest Loan that the
// operation tolerates, or Closing.
func (c *Company) mappingConflict(op message.Op, x *message.Mapping, need uint64) *Result {
	r := refuse(message.Leased, "%s is blocked: programs are using pages of the mapping at %s; nothing was changed; try again",
		op, x.Address)
	r.Address = x.Address
	r.Size = x.Size
	r.Value = need
	r.Leases = []message.Lease{c.asLease(x)}
	return &r
}

// asLease describes a mapping as a write-back lease of its home node.
func (c *Company) asLease(x *message.Mapping) message.Lease {
	return message.Lease{
		Company:   c.cfg.ID,
		Address:   x.Address,
		Size:      uint64(x.Pages()) * message.PageSize,
		Mode:      "w",
		Token:     x.Token,
		Holder:    x.Home,
		LengthMS:  message.MapperLease,
		WriteBack: true,
		Mapped:    true,
	}
}

// checkFreeable is checkWritable for an allocation that is to be freed. Its mapping must have no member present (MAP3), but loans are
// ignored, because pages that absent members never returned do not matter any more.
func (c *Company) checkFreeable(m *message.Message, off, n uint64) *Result {
	if x := c.Mapping(c.cfg.Base + message.Addr(off)); x != nil && x.Attended() {
		return c.mappingConflict(m.Op, x, Closing)
	}
	return c.checkLocksAndLeases(m, off, n)
}

// parseMapStep decodes the data of a MAP into s. It reports false if the data is malformed, or the step does not exist in the entry's
// format.
func parseMapStep(e *entry, m *message.Message, s *message.MapStep) bool {
	switch {
	case m.Value < message.MapOpen || m.Value > message.MapChange:
		return false
	case m.Value > message.MapExpire && !e.rules.files: // MapCreate or MapChange
		return false
	case m.Value == message.MapSave: // its data is the bytes to save
		return true
	}
	return len(m.Data) <= maxStep && json.Unmarshal(m.Data, s) == nil
}

// mapStep applies MAP. Its Value is the step. The steps are numbered in this order, on which the comparisons in this file rely:
//
//	MapOpen, MapClose    create the mapping; remove it
//	MapAccept            accept the loss of the pages that absent members held
//	MapUnlink            free the allocation when the last member has left
//	MapJoin, MapLeave    add a member; let one leave
//	MapLend, MapReturn   raise the loan of some units; lower it
//	MapSave              store the pages that programs have written
//	MapExpire            record that a member's lease has expired, as the leader has decided
//	MapCreate, MapChange create a shared memory object; modify one. file.go applies these two.
func (c *Company) mapStep(e *entry, m *message.Message) Result {
	var s message.MapStep
	if !parseMapStep(e, m, &s) {
		return *wrong("MAP at %s has step %d, which there is not, or data that cannot be read", m.Address, m.Value)
	}
	if m.Value > message.MapExpire { // MapCreate or MapChange
		return c.fileStep(e, m, s)
	}

	old, refused := c.mappingFor(e, m, s)
	if refused != nil {
		return *refused
	}
	// x is the mapping after the step. Nothing is stored until the checks have passed.
	x, err := coherence.Step(old, m.Value, m.MapRequest().Epoch, s)
	if err != nil {
		return Result{Code: err.Code, Text: err.Text}
	}
	if refused := c.checkMapStep(m, old, s); refused != nil {
		return *refused
	}

	if m.Value == message.MapSave { // coherence.Step has only checked this step; saveMapped computes and stores its result
		return c.saveMapped(old, m)
	}
	// Record the index at which a loss of pages was accepted. A mapd notices the loss by comparing it with the index that it
	// knew.
	if m.Value == message.MapAccept && e.rules.acceptedLosses && len(old.Absent()) > 0 {
		x.Accepted = e.index
	}

	e.Mapped = true
	c.maps.Put(x)
	if m.Value != message.MapLend && m.Value != message.MapReturn { // the operation log omits the changes of loans
		c.log(e, m, x.Address, x.Size)
	}
	// A mapping ends when no member is present. One that was just opened, or whose losses were just accepted, waits for members.
	if m.Value != message.MapOpen && m.Value != message.MapAccept && !x.Attended() {
		c.endMapping(e, x)
	}
	return mappingResult(x)
}

func mappingResult(x *message.Mapping) Result {
	reply := message.MapReply{Size: x.Size, Token: x.Token, Epoch: x.Epoch, Home: x.Home}
	return WithView(Result{Address: x.Address}, reply)
}

// mappingFor finds the mapping that a step refers to. If m.Token is set, only the mapping with that token will do. Otherwise MapOpen,
// MapJoin and MapUnlink create one if necessary, which the caller has to store.
func (c *Company) mappingFor(e *entry, m *message.Message, s message.MapStep) (*message.Mapping, *Result) {
	fail := func(r Result) (*message.Mapping, *Result) { return nil, &r }
	x := c.Mapping(m.Address)
	if x != nil && (m.Token == 0 || m.Token == x.Token) {
		return x, nil
	}
	creates := m.Value == message.MapOpen || m.Value == message.MapJoin || m.Value == message.MapUnlink
	if m.Token != 0 || !creates {
		return fail(refuse(message.Missing, "%s is not mapped; maps lists what is", m.Address))
	}

	r, ok := c.recordContaining(m.Address)
	switch {
	case !ok || r.state != message.Allocated || !r.live():
		return fail(c.nothingAt(m.Op, m.Address))
	case r.size < message.PageSize || r.mark != noMark: // a marked block still belongs to a run of small blocks
		return nil, wrong("the allocation at %s has %s and no page of its own, so it cannot be mapped; allocate at least 4KiB, or use map NAME SIZE",
			c.addr(r.at), message.SizeText(r.size))
	case r.isHome:
		return nil, wrong("the allocation at %s spans companies, so it cannot be mapped; use several smaller ones, or start the cluster with more --memory",
			c.addr(r.at))
	case c.maps.Len() >= e.Weight*message.MaxMappings:
		return fail(refuse(message.OutOfMemory, "company %s has %d mappings, as many as it can have; unmap some",
			c.cfg.ID, c.maps.Len()))
	}

	return coherence.Open(c.addr(r.at), r.size, e.index, s.Member.Node), nil
}

// checkMapStep refuses a step that conflicts with the company's term, prepared transactions, leases or the mapping's users. x is
// the mapping before the step. A step that matches no case has no such conflicts. The three cases of closing depend on their
// order: Discards is a special kind of MapClose.
func (c *Company) checkMapStep(m *message.Message, x *message.Mapping, s message.MapStep) *Result {
	off := c.off(x.Address)
	switch {
	case m.Value == message.MapExpire:
		return c.checkTerm(m) // a leader decides that a lease has expired, so it must still be the leader
	case m.Value == message.MapJoin && !x.Attended(): // without members, a prepared transaction may be about to free it
		return c.checkByteLocks(m, off, x.Size, forReading)
	case coherence.Discards(x, m.Value, s): // the heap of a job is closed without being saved, so its loans do not matter
		return nil
	case m.Value == message.MapClose && x.Attended():
		return c.mappingConflict(m.Op, x, Closing)
	case m.Value == message.MapClose:
		return c.checkLoans(m.Op, off, x.Size, message.NotLent)
	case m.Value == message.MapLend && s.End > s.First: // the units [First, End) are checked as a new lease would be: MAP2
		unit := uint64(x.UnitPages()) * message.PageSize
		write := s.Unit.Loan == message.LentToWrite
		from := uint64(s.First) * unit
		to := min(uint64(s.End)*unit, x.Size)
		if refused := c.checkByteLocks(m, off+from, to-from, purpose(write)); refused != nil {
			return refused
		}
		first, pages := pagesOf(off+from, to-from)
		return c.checkLeases(m.Op, first, pages, func(l leases.Lease) bool { return write || l.Exclusive })
	}
	return nil
}

// saveMapped stores pages that programs have written. It ignores bytes past the end of the allocation.
func (c *Company) saveMapped(x *message.Mapping, m *message.Message) Result {
	offset := m.MapRequest().Offset
	if offset >= x.Size {
		return *wrong("the memory at %s has no byte %d", x.Address, offset)
	}

	a := x.Address + message.Addr(offset)
	data := m.Data[:min(uint64(len(m.Data)), x.Size-offset)]
	first, end := x.UnitsOf(a, uint64(len(data)))
	for _, u := range x.Units[first:end] {
		if u.Loan != message.LentToWrite {
			return refuse(message.Fenced, "the pages at %s are not mapped for writing; nothing was changed", a)
		}
	}

	if err := c.pages.WriteAt(c.off(a), data); err != nil {
		return refuse(message.Internal, "%v", err) // the range is inside the allocation
	}
	c.maps.Put(coherence.Saved(x, first, end))
	r, _ := c.recordContaining(a)
	return Result{Address: a, Size: uint64(len(data)), Acks: r.acks}
}

// endMapping is called when a mapping has no member present. The first of these cases that applies decides what becomes of it:
//
//   - A member is awaited, and may return: the mapping stays.
//   - A program has unlinked it: the allocation is freed, and the mapping with it.
//   - It has pages that were never saved, or the attributes of a shared memory object (File): it stays, to remember them.
//   - Otherwise it is removed, and the allocation remains.
func (c *Company) endMapping(e *entry, x *message.Mapping) {
	if len(x.Awaited) > 0 {
		return
	}
	hasState := len(coherence.Unsaved(x)) > 0 || x.File != nil
	if hasState && x.Unlinked == "" {
		return
	}

	if x.Unlinked == "" {
		c.maps.Delete(x.Address)
	} else if c.freeze.token == 0 { // nothing may be freed while the company is frozen for a snapshot
		// Freeing the allocation also removes the mapping. A refusal is ignored: if a lease prevents the FREE, `maps` still lists
		// the mapping.
		c.free(e, &message.Message{Op: message.FREE, Address: x.Address})
	}
}

// readMaps serves MAPS. Its Value selects the query: the leader's term, the bytes of a mapping even if they are lent, or a list.
func (c *Company) readMaps(m *message.Message) *message.Message {
	a := (&Result{Index: c.index}).Answer(m)
	switch m.Value {
	case message.MapsTerm:
		a.Value = c.leader.term

	case message.MapsLoad:
		x := c.Mapping(m.Address)
		if x == nil || x.Token != m.Token || m.Size > message.MaxData {
			return m.Answer(message.Missing, m.Address.String()+" is not mapped with this token, or the requested size exceeds the message limit")
		}
		a.Data = make([]byte, m.Size)
		inMapping := min(m.Size, x.Size-uint64(m.Address-x.Address)) // the rest of the reply stays zero
		c.pages.ReadAt(c.off(m.Address), a.Data[:inMapping])

	default: // list the mappings from Address on; the reply's Value is where to continue
		all := []json.RawMessage{}
		size := 0
		c.maps.Each(m.Address, func(x *message.Mapping) bool {
			full := size > message.MaxData-maxMapping            // a mapping of the largest size would not fit
			hasFirst := m.Value == message.MapsFirst && size > 0 // MapsFirst asks for only one mapping
			if full || hasFirst {
				a.Value = uint64(x.Address)
				return false
			}
			all = append(all, message.JSON(x))
			size += len(all[len(all)-1]) + 1
			return true
		})
		a.Data = message.JSON(all)
	}
	return a
}

// orphanMaps marks the pages of all mappings as lost, because programs may have written any of them before the company was
// restored or recovered. Renew calls it. Each mapping gets token as its new Token, so steps that name the old one are refused.
func (c *Company) orphanMaps(token uint64) {
	for _, x := range c.Mappings() {
		c.maps.Put(coherence.Orphan(x, token))
	}
}

func (s *Snapshot) writeMaps(w *writer) {
	w.num(uint64(s.maps.Len()))
	s.maps.Each(0, func(x *message.Mapping) bool {
		w.text(string(message.JSON(x)))
		return w.err == nil
	})
}

func (c *Company) loadMaps(r *reader) {
	last := message.Addr(0)
	for range r.num(message.MaxWeight*message.MaxMappings, "number of mappings") {
		x := new(message.Mapping)
		text := r.text(maxMapping, "mapping")
		if r.err == nil {
			canonical := json.Unmarshal([]byte(text), x) == nil && string(message.JSON(x)) == text
			if !canonical || x.Address <= last {
				r.fail("a mapping is malformed or out of order")
			}
		}
		if r.err != nil {
			return
		}
		c.maps.Put(x)
		last = x.Address
	}
}

func (c *Company) verifyMaps() error {
	for _, x := range c.Mappings() {
		if err := coherence.Check(x); err != nil || !c.cfg.contains(x.Address) {
			return defect("the mapping at %s is outside the address range, or is invalid: %v", x.Address, err)
		}
		if r, ok := c.recordContaining(x.Address); !ok || c.addr(r.at) != x.Address || r.size != x.Size {
			return defect("MAP3: the mapping at %s has no allocation", x.Address)
		}
	}
	return nil
}
